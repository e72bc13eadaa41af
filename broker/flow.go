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
	n.reasons = slices.DeleteFunc(n.reasons, func(other string) bool { return other == reason })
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

// Flow is the backpressure on one connection. The broker stops reading, and TCP slows the client down. It also counts the
// connection's messages for Stats. Only the goroutine of Session.Run may wait; any may call the other methods.
//
// A batch is counted in three steps, so that a client which does not read its confirms stops only itself:
//
//	Add ── against the node and the connection ─→ Answered ── against the connection ─→ Told
type Flow struct {
	node        *nodeFlow
	stats       *counters
	config      *Config
	waiter      *wait.Waiter
	unconfirmed atomic.Int64  // bytes
	capacity    chan struct{} // gets a token when a batch is released or a publisher is closed while the connection is blocked
	waitsSince  atomic.Int64  // the uptime at which Await has blocked, or 0
}

func (b *Broker) newFlow(waiter *wait.Waiter) Flow {
	return Flow{node: &b.flow, stats: &b.stats, config: &b.config, waiter: waiter, capacity: make(chan struct{}, 1)}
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

// Add counts a batch as unconfirmed. It has more records than entries if some are sub-batches.
func (f *Flow) Add(b *replication.Batch, records int) {
	f.addBytes(batchBytes(b))
	f.stats.published.Add(uint64(records))
	f.stats.publishedBytes.Add(uint64(len(b.Data)))
}

func (f *Flow) addBytes(size int64) {
	f.unconfirmed.Add(size)
	f.node.unconfirmed.Add(size)
	f.config.Memory.Add(size)
}

// Finish is Answered and Told for a session that keeps no batch until its client has the outcome.
func (f *Flow) Finish(b *replication.Batch, confirmed bool) {
	if confirmed {
		f.CountConfirmed(b, Uptime())
	} else {
		f.CountRefused(len(b.IDs))
	}
	f.Answered(b, false)
	f.Told(b)
}

// Answered stops counting a batch against the node, because the leader has answered it. With dropData it frees the
// batch's messages. It returns the bytes that remain.
func (f *Flow) Answered(b *replication.Batch, dropData bool) int {
	size := batchBytes(b)
	f.freeOnNode(size)
	if dropData {
		size -= int64(len(b.Data))
		f.freeOnConnection(int64(len(b.Data)))
		b.Data = nil
	}
	return int(size)
}

func (f *Flow) freeOnNode(size int64) {
	f.config.Memory.Add(-size)
	most := f.config.UnconfirmedBytesNode
	if left := f.node.unconfirmed.Add(-size); left < most && left+size >= most {
		f.node.capacity.Announce()
	}
}

// Told stops counting an answered batch against the connection, and frees it. Call it when the client is told the outcome,
// or never will be.
func (f *Flow) Told(b *replication.Batch) {
	size := batchBytes(b)
	route.FreeBatch(b)
	f.freeOnConnection(size)
}

// CountConfirmed counts a batch that gets its confirm now. The caller reads Uptime, because once is enough for many batches.
func (f *Flow) CountConfirmed(b *replication.Batch, now time.Duration) {
	f.stats.confirmed.Add(uint64(len(b.IDs)))
	f.stats.confirmTimes.observe(now-b.Received, len(b.IDs))
}

// CountRefused counts entries that get an error instead of a confirm.
func (f *Flow) CountRefused(entries int) { f.stats.errored.Add(uint64(entries)) }

func (f *Flow) freeOnConnection(size int64) {
	f.unconfirmed.Add(-size)
	if f.waiter.Blocked.Load() {
		wait.Signal(f.capacity)
	}
}

// CountUnconfirmed counts memory that unconfirmed batches need beside their own, until release is called.
func (f *Flow) CountUnconfirmed(bytes int64) (release func()) {
	f.addBytes(bytes)
	return func() {
		f.freeOnNode(bytes)
		f.freeOnConnection(bytes)
	}
}

// Connections without unconfirmed bytes may exceed the node's limit by 1/sparePart. Busy connections
// fill the limit again at once, so a quiet one would otherwise seldom get to publish.
const sparePart = 8

// BelowLimits reports whether the connection may add about this many unconfirmed bytes.
func (f *Flow) BelowLimits(bytes int) bool {
	own := f.unconfirmed.Load()
	all := f.node.unconfirmed.Load()
	most := f.config.UnconfirmedBytesNode
	return own < f.config.UnconfirmedBytes && all < most || own == 0 && all+int64(bytes) <= most+most/sparePart
}

// Alarms reports whether an alarm stops all publishers, and whether one stops those of the streams that this node leads.
func (f *Flow) Alarms() (all, ledHere bool) { return f.node.hasAlarm.Load(), f.node.diskAlarm.Load() }

// Wake makes a blocked Await ask again.
func (f *Flow) Wake() { wait.Signal(f.capacity) }

// Await blocks until hasCapacity is true. It asks again whenever the result of BelowLimits or Alarms may have changed.
func (f *Flow) Await(hasCapacity func() bool) error {
	if hasCapacity() {
		return nil
	}
	f.waiter.Block()
	defer f.waiter.Unblock()
	f.waitsSince.Store(int64(Uptime()))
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

// AwaitConfirms waits a moment for the outstanding batches, so that the client need not resend them. Call it only as the connection ends.
func (f *Flow) AwaitConfirms(limit time.Duration) {
	f.waiter.Blocked.Store(true) // so that Told signals f.capacity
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
	for c, s := range b.Sessions() {
		if since := time.Duration(c.flow.waitsSince.Load()); since != 0 && Uptime()-since >= atLeast {
			streams = append(streams, s.Publishing()...)
		}
	}
	slices.Sort(streams)
	return slices.Compact(streams)
}
