package replication

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/tracking"
)

// Config configures a Node. Zero fields take their defaults. Every callback may be nil, and
// none may block.
type Config struct {
	// ID names this node to the others.
	ID protocol.NodeID
	// Store holds the logs. The Node does not close it.
	Store *segstore.Store
	// Transport reaches the other nodes. It may be nil on a single node.
	Transport Transport
	// Workers is the number of goroutines that run the iterations of the replicas' event loops.
	// The default is GOMAXPROCS.
	Workers int
	// Scheduler runs the iterations in place of Workers.
	Scheduler Scheduler
	// Clock defaults to the system clock.
	Clock Clock
	// Duplicates decides between two sessions with the same publisher name.
	Duplicates Duplicates
	// Limits bound what a replica queues for others.
	Limits protocol.Limits
	// RetainEvery is the interval of retention. The default is 10 s.
	RetainEvery time.Duration
	// TombstonePatience is how long a follower or a feed may stand still before the tombstones that it has yet to copy
	// may expire. The default is a minute.
	TombstonePatience time.Duration
	// CurrentSettings answers with a stream's settings as a quorum of the metadata has them after the call. A leader
	// asks before it deletes messages. If it is nil, the replica's own settings count as current.
	CurrentSettings func(stream chunk.Incarnation, answer func(Settings, error))
	// Disk configures the monitoring of the disk.
	Disk DiskConfig
	// Clocks returns the known clocks of the cluster's members.
	Clocks func() retention.Clocks
	// TimeChanged is called when clocks jump or disagree, for the operator's log.
	TimeChanged func(change retention.TimeChange, by time.Duration)
	// CorrectionsFailed is called when the records of timestamps that were too low
	// (retention.Corrections) can't be read or written.
	CorrectionsFailed func(error)
	// Neighbour returns the state of another node. Call DisksChanged when its answer
	// changes.
	Neighbour func(protocol.NodeID) Neighbour
	// CompactBytesPerSecond limits how fast compaction reads, unless deltas come faster. The default is 20 MB. A
	// negative value turns compaction off.
	CompactBytesPerSecond int64
	// CleanerTableBytes bounds the cleaner's table of keys. The default is segstore.TableBytesDefault.
	CleanerTableBytes int64
	// Propose passes a replica's proposal to the metadata.
	Propose func(chunk.Incarnation, protocol.Proposal)
	// Yield is called when a leader that is no longer a voter has handed its whole log to successor. The
	// successor should be elected next (rules D3, D4 in replication/PROTOCOL.md).
	Yield func(stream chunk.Incarnation, epoch chunk.Epoch, heir protocol.NodeID)
	// RunID returns a new, unique ID for a run: the life of a replica from one opening of its
	// log to the next. The default uses crypto/rand.
	RunID func() protocol.RunID
	// Lost is called when a replica's run has ended. If it was the leader, the stream needs
	// an election.
	Lost func(chunk.Incarnation, error)
	// Begun is called when a replica has started a new run after Lost or Refill.
	Begun func(chunk.Incarnation)
	// Refill is called when a follower has emptied its log, because it has missed a tombstone.
	Refill func(chunk.Incarnation)
	// Missing is called when a replica cannot restart because its files are gone. The
	// caller should Drop it and let the metadata decide what follows.
	Missing func(chunk.Incarnation)
	// History returns the messages in tiered storage that precede a stream's log. It is called
	// once for each replica.
	History func(chunk.Incarnation) History
	// Evicted is called when a stream has evicted references because it has too many, at
	// most once a minute for each stream.
	Evicted func(chunk.Incarnation, tracking.Stats)
	// EstablishedEvicted is called for each name that a leader evicts for a new one, if tracking.Victim.Established holds.
	EstablishedEvicted func(chunk.Incarnation, tracking.Victim)
	// StaleEvicted is called for each stored offset that a leader evicts after Settings.Grace. expired
	// counts the messages that its consumer has missed.
	StaleEvicted func(stream chunk.Incarnation, reference string, expired uint64)
	// Notices takes the reports of the kinds LateIDs and OffsetEvicted. It may be nil.
	Notices *notices.List
	// LateID is called when a publisher enters that list.
	LateID func(stream chunk.Incarnation, publisherName string, id uint64)
	// PollUsage asks all nodes which consumer names of a stream are in use, and must answer later. If it
	// is nil, no name is in use.
	PollUsage func(stream chunk.Incarnation, answer func(Usage))
}

const retainEveryDefault = 10 * time.Second

// Node runs this node's replicas.
type Node struct {
	config  Config // with the defaults filled in
	started time.Time

	timers     timerSet
	offsets    offsetIndex
	compaction *compaction
	cleaner    *compaction
	time       *timeKeeper
	disk       *diskWatch
	failures   *diskFailures
	parked     atomic.Int64  // bytes of chunks that wait for space on the disk
	stopped    chan struct{} // see Stopped

	publisherGrowth atomic.Int64 // see PublisherMemoryGrowth

	mu       sync.RWMutex // guards the fields below
	replicas map[chunk.Incarnation]*Replica
	sorted   []*Replica // all of them by incarnation, or nil after a change; never changed in place
	linked   map[protocol.NodeID]bool
	closed   bool
	stop     func() bool // stops the retention timer
	sweepAt  time.Time   // when it fires
}

// NewNode returns a node without replicas.
func NewNode(c Config) *Node {
	if c.Notices == nil {
		c.Notices = new(notices.List)
	}
	if c.Workers <= 0 {
		c.Workers = runtime.GOMAXPROCS(0)
	}
	if c.Clock == nil {
		c.Clock = SystemClock{}
	}
	if c.TombstonePatience <= 0 {
		c.TombstonePatience = tombstonePatienceDefault
	}
	if c.RetainEvery <= 0 {
		c.RetainEvery = retainEveryDefault
	}
	if c.Scheduler == nil {
		c.Scheduler = newRunQueue(c.Workers)
	}
	if c.RunID == nil {
		c.RunID = randomRun
	}
	n := &Node{
		config: c, started: c.Clock.Now(), timers: timerSet{Clock: c.Clock},
		time:     newTimeKeeper(&c),
		replicas: map[chunk.Incarnation]*Replica{}, linked: map[protocol.NodeID]bool{}, stopped: make(chan struct{}),
	}
	n.sweepAt = n.started.Add(n.config.RetainEvery)
	n.stop = n.config.Clock.AfterFunc(n.config.RetainEvery, n.sweep)
	n.compaction = newCompaction(n, c.CompactBytesPerSecond, c.Store.NewCompactor)
	n.cleaner = newCompaction(n, 0, func(o segstore.CompactorOptions) *segstore.Compactor {
		return c.Store.NewCleaner(o, c.CleanerTableBytes)
	})
	n.disk = newDiskWatch(n, c.Disk)
	if n.disk.enabled() {
		n.disk.check()
	}
	return n
}

// firstEpoch is the epoch of a stream's first election. A new replica promises at once to
// refuse lower ones, which saves that election a sync. The promise excludes no leader, because
// no epoch is lower.
const firstEpoch chunk.Epoch = 1

// Open starts the replica of a stream, or returns the running one. It creates the log only
// if isNew, which only the metadata can know; otherwise a missing log is an error. Open may
// run for many streams at once, but not for a stream that is being opened or removed.
//
// Errors: segstore.ErrMissing, segstore.ErrVersion, ErrClosed, disk errors.
func (n *Node) Open(s Stream, isNew bool) (*Replica, error) {
	if isNew {
		err := n.config.Store.CreateWithPromise(s.Name, s.Incarnation, firstEpoch)
		if err != nil && !errors.Is(err, segstore.ErrExists) {
			return nil, err
		}
	}
	n.mu.Lock()
	switch {
	case n.closed:
		n.mu.Unlock()
		return nil, ErrClosed
	case n.replicas[s.Incarnation] != nil:
		defer n.mu.Unlock()
		return n.replicas[s.Incarnation], nil
	}
	n.mu.Unlock()
	// If two calls race here, the store refuses to open the log a second time.
	r := newReplica(n, s)
	if err := r.lifecycle.startRun(); err != nil {
		return nil, err
	}
	n.time.Found(r.core.run.log.LastTimestamp())
	n.mu.Lock()
	n.replicas[s.Incarnation] = r
	n.sorted = nil
	closed := n.closed
	n.mu.Unlock()
	r.inbox.open()
	if closed {
		return nil, errors.Join(ErrClosed, n.closeReplicas(context.Background()))
	}
	r.inbox.wake()
	return r, nil
}

// Replica returns the replica of a stream on this node.
func (n *Node) Replica(inc chunk.Incarnation) (*Replica, bool) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	r := n.replicas[inc]
	return r, r != nil
}

func (n *Node) hasReplicas() bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return len(n.replicas) > 0
}

// EachReplica calls f for each replica of the node, in the order of incarnations.
func (n *Node) EachReplica(f func(*Replica)) {
	n.mu.Lock()
	if n.sorted == nil {
		for _, stream := range slices.Sorted(maps.Keys(n.replicas)) {
			n.sorted = append(n.sorted, n.replicas[stream])
		}
	}
	list := n.sorted
	n.mu.Unlock()
	for _, r := range list {
		f(r)
	}
}

func (n *Node) unlist(stream chunk.Incarnation) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.replicas, stream)
	n.sorted = nil
}

// Close flushes and closes all replicas and ends the workers. As far as the context allows,
// it first commits all that was accepted. If the context ends first, the store may still be in use;
// see Stopped.
func (n *Node) Close(ctx context.Context) error {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return nil
	}
	n.closed = true
	n.mu.Unlock()
	n.stop()
	n.disk.close()
	err := errors.Join(n.compaction.close(ctx), n.cleaner.close(ctx))
	err = errors.Join(err, n.closeReplicas(ctx))
	n.timers.Close()
	n.time.file.close()
	go func() {
		n.config.Scheduler.Close()
		<-n.compaction.ended
		<-n.cleaner.ended
		n.time.file.wait()
		close(n.stopped)
	}()
	select {
	case <-n.stopped:
	case <-ctx.Done(): // a hanging disk blocks a worker
		err = errors.Join(err, context.Cause(ctx))
	}
	return err
}

// Stopped is closed after Close, once no iteration, compaction or write of the clock corrections is running.
// The Store must stay open until then.
func (n *Node) Stopped() <-chan struct{} { return n.stopped }

func (n *Node) closeReplicas(ctx context.Context) error {
	var waiting []chan error
	n.EachReplica(func(r *Replica) {
		done := make(chan error, 1)
		if r.inbox.post(event{kind: eventClose, done: func(err error) { done <- err }}) {
			waiting = append(waiting, done)
		}
	})
	var errs []error
	for _, done := range waiting {
		select {
		case err := <-done:
			if !errors.Is(err, ErrClosed) { // ErrClosed means that it was being removed
				errs = append(errs, err)
			}
		case <-ctx.Done():
			return errors.Join(append(errs, context.Cause(ctx))...)
		}
	}
	return errors.Join(errs...)
}

// sweep closes the files of idle streams and runs retention on streams that have limits.
func (n *Node) sweep() {
	n.config.Store.CloseUnused()
	now := chunk.Timestamp(n.time.Monotonic(n.config.Clock.Now()).Milliseconds())
	n.EachReplica(func(r *Replica) {
		if r.retention.limited.Load() || r.usage.watched.Load() || r.pacing.usePollIsDue(now) {
			r.inbox.post(event{kind: eventRetain})
		}
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		n.sweepAt = n.config.Clock.Now().Add(n.config.RetainEvery)
		n.stop = n.config.Clock.AfterFunc(n.config.RetainEvery, n.sweep)
	}
}

// nextSweep returns the time of the next periodic retention.
func (n *Node) nextSweep() time.Time {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.sweepAt
}

// Time returns the cluster time.
func (n *Node) Time() time.Time { return time.UnixMilli(int64(n.time.Time(n.config.Clock.Now()))) }

// EstimatedTime is Time for a caller that must not wait. Time may first compare the members' clocks, which
// takes the locks of Config.Clocks.
func (n *Node) EstimatedTime() time.Time {
	return time.UnixMilli(int64(n.time.Estimate(n.config.Clock.Now())))
}

// Clock returns the clock and cluster time that this node reports to others.
func (n *Node) Clock() retention.OtherClock { return n.time.Announcement(n.config.Clock.Now()) }

// MostClocks returns the time that most members' clocks show, or false if too few
// clocks are known.
func (n *Node) MostClocks() (time.Time, bool) { return n.time.Majority(n.config.Clock.Now()) }

// tick converts a time to the protocol's clock, and timeOf converts back.
func (n *Node) tick(now time.Time) protocol.Tick {
	return protocol.Tick(now.Sub(n.started).Milliseconds())
}

func (n *Node) timeOf(t protocol.Tick) time.Time {
	return n.started.Add(time.Duration(t) * time.Millisecond)
}

func randomRun() protocol.RunID {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return protocol.RunID(binary.BigEndian.Uint64(id[:]))
}

// streamsWhere returns the streams whose replica on this node meets a condition, in order.
func (n *Node) streamsWhere(meets func(*Replica) bool) (streams []chunk.Incarnation) {
	n.EachReplica(func(r *Replica) {
		if meets(r) {
			streams = append(streams, r.Incarnation())
		}
	})
	return streams
}
