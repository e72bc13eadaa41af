package broker

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// nodeFlow is the backpressure on all publishers of a node.
type nodeFlow struct {
	unconfirmed atomic.Int64   // bytes of all connections
	hasAlarm    atomic.Bool    // reasons is not empty
	diskAlarm   atomic.Bool    // only the streams that this node leads are blocked
	capacity    wait.Broadcast // unconfirmed fell below its limit, an alarm changed, or a leader moved during the disk alarm

	mu      sync.Mutex // guards reasons
	reasons []string   // why publishers are blocked, such as a lack of memory
}

func (n *nodeFlow) setAlarm(reason string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reasons = without(n.reasons, reason)
	if on {
		n.reasons = append(n.reasons, reason)
	}
	n.hasAlarm.Store(len(n.reasons) > 0)
}

// reason returns the reasons of the alarm.
func (n *nodeFlow) reason() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Join(n.reasons, ", ")
}

// stopsLeaders reports whether an alarm blocks the publishers of streams that this node leads.
func (n *nodeFlow) stopsLeaders() bool { return n.hasAlarm.Load() || n.diskAlarm.Load() }

// flow is the backpressure on one connection. The broker
// stops reading, and TCP slows the client down.
type flow struct {
	node        *nodeFlow
	config      *Config
	waiter      *wait.Waiter
	unconfirmed atomic.Int64  // bytes
	capacity    chan struct{} // gets a token when a batch is released or a publisher is closed while the connection is blocked
	waitsSince  atomic.Int64  // the uptime at which await has blocked, or 0
}

// batchBytes is the memory charged for an unconfirmed batch.
func batchBytes(b *replication.Batch) int64 {
	const (
		perBatch  = 512   // the batch, its sink and its places in queues
		perEntry  = 8 + 4 // id and end
		perFilter = 24    // a slice
	)
	bytes := perBatch + len(b.Data) + perEntry*len(b.IDs)
	for _, filter := range b.Filters {
		bytes += perFilter + len(filter)
	}
	return int64(bytes)
}

// add counts a batch as unconfirmed.
func (f *flow) add(b *replication.Batch) { f.addBytes(batchBytes(b)) }

func (f *flow) addBytes(size int64) {
	f.unconfirmed.Add(size)
	f.node.unconfirmed.Add(size)
	f.config.Memory.Add(size)
}

// release undoes add, and frees the batch.
func (f *flow) release(b *replication.Batch) {
	f.answered(b)
	f.told(b)
}

// answered stops counting a batch against the node, because the leader has answered it. It returns the batch's
// bytes. They wait for the client to read the confirm from now on, and must not stop other connections.
func (f *flow) answered(b *replication.Batch) int64 {
	size := batchBytes(b)
	f.freeOnNode(size)
	return size
}

func (f *flow) freeOnNode(size int64) {
	f.config.Memory.Add(-size)
	most := f.config.UnconfirmedBytesNode
	if left := f.node.unconfirmed.Add(-size); left < most && left+size >= most {
		f.node.capacity.Announce()
	}
}

// dropData frees the messages of an answered batch, and returns their bytes.
func (f *flow) dropData(b *replication.Batch) int64 {
	size := int64(len(b.Data))
	b.Data = nil
	f.freeOnConnection(size)
	return size
}

// told stops counting an answered batch against the connection, and frees it. Call it when the
// client is told the outcome.
func (f *flow) told(b *replication.Batch) {
	size := batchBytes(b)
	route.FreeBatch(b)
	f.freeOnConnection(size)
}

func (f *flow) freeOnConnection(size int64) {
	f.unconfirmed.Add(-size)
	if f.waiter.Blocked.Load() {
		wait.Signal(f.capacity)
	}
}

// CountUnconfirmed counts memory that unconfirmed batches need beside their own, until release is called.
// Any goroutine may call both.
func (c *Client) CountUnconfirmed(bytes int64) (release func()) {
	c.flow.addBytes(bytes)
	return func() {
		c.flow.freeOnNode(bytes)
		c.flow.freeOnConnection(bytes)
	}
}

// Connections without unconfirmed bytes may exceed the node's limit by 1/sparePart. Busy connections
// fill the limit again at once, so a quiet one would otherwise seldom get to publish.
const sparePart = 8

// belowLimits reports whether the connection may add about this many unconfirmed bytes.
func (f *flow) belowLimits(bytes int) bool {
	own := f.unconfirmed.Load()
	all := f.node.unconfirmed.Load()
	most := f.config.UnconfirmedBytesNode
	return own < f.config.UnconfirmedBytes && all < most || own == 0 && all+int64(bytes) <= most+most/sparePart
}

// hasCapacity reports whether the limits and alarms allow p to publish so many bytes now. A closed publisher always
// passes, because its batch fails at once. Blocking it would stop the reading of the connection, on which the client
// may be asking for the new leader.
func (f *flow) hasCapacity(p *publisher, bytes int) bool {
	return f.belowLimits(bytes) && !f.node.hasAlarm.Load() && (!f.node.diskAlarm.Load() || !p.leaderIsLocal) || p.closed.Load()
}

// awaitCapacity blocks while the connection or the node has too many unconfirmed bytes, or an alarm is on.
func (f *flow) awaitCapacity(p *publisher, bytes int) error {
	return f.await(func() bool { return f.hasCapacity(p, bytes) })
}

func (f *flow) await(hasCapacity func() bool) error {
	if hasCapacity() {
		return nil
	}
	f.waiter.Block()
	defer f.waiter.Unblock()
	f.waitsSince.Store(int64(uptime()))
	defer f.waitsSince.Store(0)
	for {
		changed := f.node.capacity.Next()
		if hasCapacity() {
			return nil
		}
		select {
		case <-f.capacity:
		case <-changed:
		case <-f.waiter.Stopping:
			return wait.ErrStopping
		case <-f.waiter.Closed:
			return wait.ErrClosed
		}
	}
}

// awaitConfirms waits a moment for the outstanding batches, so that the client need not resend them.
func (f *flow) awaitConfirms(limit time.Duration) {
	f.waiter.Blocked.Store(true) // so that release signals f.capacity
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for f.unconfirmed.Load() > 0 {
		select {
		case <-f.capacity:
		case <-timeout.C:
			return
		case <-f.waiter.Closed:
			return
		}
	}
}

// Held returns, in order, the streams that have a publisher on a connection which backpressure has
// blocked for some time. The cause may be another stream. Held waits for no disk.
func (b *Broker) Held(atLeast time.Duration) (streams []chunk.Incarnation) {
	if b.stats.blocked.Load() == 0 {
		return nil
	}
	for c, s := range b.openSessions() {
		if since := time.Duration(c.flow.waitsSince.Load()); since != 0 && uptime()-since >= atLeast {
			streams = append(streams, s.Publishing()...)
		}
	}
	slices.Sort(streams)
	return slices.Compact(streams)
}

// Publishing implements Session.
func (s *session) Publishing() []chunk.Incarnation { return s.uses.publishing() }

func (us *streamUses) publishing() (streams []chunk.Incarnation) {
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, p := range us.publishers {
		streams = append(streams, p.use.stream.Incarnation)
	}
	return streams
}
