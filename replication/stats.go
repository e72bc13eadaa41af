package replication

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/tracking"
)

// Role says what a replica does now.
type Role uint8

// The roles.
const (
	// RoleFollowing is any running replica that does not lead.
	RoleFollowing Role = iota
	// RoleElected is a leader whose first chunk, the barrier, is not committed yet.
	RoleElected
	RoleLeading
	// RoleStopped is a replica that accepts nothing. Stats.Err has the reason.
	RoleStopped
)

func (r Role) String() string {
	return [...]string{"following", "elected", "leading", "stopped"}[r]
}

// Stats are a replica's statistics. Counters start with the node.
type Stats struct {
	Role  Role
	Epoch chunk.Epoch // the epoch that the replica leads, or 0
	Err   error       // why the replica last stopped, or what went wrong since
	Runs  uint64

	Commit     chunk.LSN
	Next       chunk.Offset // the offset after the last committed record
	Messages   uint64       // committed records that the log or tiered storage holds
	Gaps       chunk.Holes  // offset ranges that are skipped because a lost copy may have used them
	Published  uint64       // entries that were stored
	Bytes      uint64       // data bytes of those entries
	Confirmed  uint64       // entries confirmed, including duplicates
	Duplicate  uint64       // entries that were stored already
	Refused    uint64       // entries refused for lack of a majority or of memory
	Chunks     uint64       // user chunks
	Controls   uint64       // chunks without messages
	Rolls      uint64
	Syncs      uint64
	Iterations uint64
	Stores     uint64 // offsets stored by clients
	Retained   uint64 // times that the log start was moved
	Scans      uint64 // times that NoteScans moved a consumer

	StaleEvicted        uint64 // stored offsets that this replica evicted after their grace period
	PublishersForgotten uint64 // by ForgetIdlePublishers

	// First is where the stream begins. Only tiered storage has the messages from there up to the
	// start of the local log. HistoryBytes is estimated by subtracting the log's size from the
	// bucket's totals, so it can be too low while some local messages are not uploaded yet.
	First                         chunk.Offset
	HistoryMessages, HistoryBytes uint64

	// Followers is set only on the leader.
	Followers []Follower
	// Starved means that publishers are stopped because too many followers' disks are low.
	Starved bool
	// QueuedBytes were published and are not in the log.
	QueuedBytes int64
	Publishers  int // sessions with a reference
	// PendingOffsets are stored and not in the log; they reach it within
	// WindowMilliseconds.
	PendingOffsets     int
	WindowMilliseconds int64
	Tracking           tracking.Stats
	Log                segstore.Stats
}

// Follower is a leader's view of another replica.
type Follower struct {
	Node protocol.NodeID
	// Linked means that the follower receives chunks. Behind counts the chunks that are not
	// known to be durable there, which is all chunks if it is not linked.
	Linked bool
	Behind uint64
}

// counters are the source of Stats. The replica's event loop and client sessions update
// them.
type counters struct {
	published, bytes, confirmed, duplicates, refused                      atomic.Uint64
	chunks, controls, rolls, syncs, iterations, runs, malformed, retained atomic.Uint64
	scans, staleEvicted, publishersForgotten                              atomic.Uint64

	start atomic.Pointer[foundStart]

	mu        sync.Mutex // guards the fields below
	role      Role
	epoch     chunk.Epoch
	err       error
	pending   int
	outlook   tracking.Outlook // zero while there is no pacer
	tracking  tracking.Stats
	followers []Follower
	tail      chunk.LSN // the leader's, from which followers count Behind
}

// setFollowers records how far each follower lags.
func (c *counters) setFollowers(p *protocol.Replica) {
	leader, leads := p.Leading()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.followers = c.followers[:0]
	if !leads {
		return
	}
	tail := p.Tail().LSN
	c.tail = tail
	peers := leader.Peers()
	for i := range peers {
		f := &peers[i]
		c.followers = append(c.followers, Follower{f.Node(), f.Streaming(), uint64(tail - min(f.Acked(), tail))})
	}
}

func (c *counters) appended(h *chunk.Header) {
	if h.Type != chunk.User {
		c.controls.Add(1)
		return
	}
	c.chunks.Add(1)
	c.published.Add(uint64(h.Entries))
	c.bytes.Add(uint64(h.DataLength))
}

func (c *counters) setRole(role Role, epoch chunk.Epoch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.role = role
	c.epoch = epoch
}

// begin records an opening of the log and any damage that recovery found.
func (c *counters) begin(found segstore.Recovery) {
	c.runs.Add(1)
	c.setRole(RoleFollowing, 0)
	var damage []error
	for _, d := range found.Damage {
		damage = append(damage, d)
	}
	if err := errors.Join(damage...); err != nil {
		c.fail(err)
	}
}

// fail records an error for operators.
func (c *counters) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
}

// setTracking records the tracking stats, which now include all values taken from the stores.
func (c *counters) setTracking(stats tracking.Stats, pending *tracking.Pending, pacer *tracking.Pacer, from *stores) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tracking = stats
	c.pending = pending.Len()
	from.counted()
	c.outlook = tracking.Outlook{}
	if pacer != nil {
		c.outlook = pacer.Outlook()
	}
}

func (c *counters) largeMetadataBytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tracking.LargeMetadataBytes
}

// stop records why the replica has stopped.
func (c *counters) stop(err error) {
	c.fail(err)
	c.setRole(RoleStopped, 0)
}

// Stats returns the current statistics.
func (r *Replica) Stats() Stats {
	c := &r.counters
	st := Stats{
		Runs: c.runs.Load(), Published: c.published.Load(), Bytes: c.bytes.Load(), Confirmed: c.confirmed.Load(),
		Duplicate: c.duplicates.Load(), Refused: c.refused.Load(), Chunks: c.chunks.Load(), Controls: c.controls.Load(),
		Rolls: c.rolls.Load(), Syncs: c.syncs.Load(), Iterations: c.iterations.Load(), QueuedBytes: r.assembly.queued.Load(), Publishers: r.publishers.count(),
		Stores: r.stores.stored(), Retained: c.retained.Load(), Scans: c.scans.Load(), StaleEvicted: c.staleEvicted.Load(),
		PublishersForgotten: c.publishersForgotten.Load(),
	}
	st.Commit, st.Next = r.committed.get()
	st.Gaps = *r.gaps.Load()
	st.Starved = r.assembly.starved.Load()
	c.mu.Lock()
	st.Role = c.role
	st.Epoch = c.epoch
	st.Err = c.err
	st.PendingOffsets = c.pending + r.stores.waiting()
	st.Tracking = c.tracking
	st.Followers = slices.Clone(c.followers)
	// The window shrinks even on an idle stream, whose event loop does not run to update it.
	st.WindowMilliseconds = c.outlook.Window(chunk.Timestamp(r.core.node.time.Monotonic(r.core.node.config.Clock.Now()).Milliseconds()))
	c.mu.Unlock()
	var past *retention.Past
	if log := r.log.Load(); log != nil {
		st.Log = log.Stats()
		past = r.core.pastOf(log, st.Gaps)
	}
	st.First = st.Log.First
	if past != nil {
		st.First = past.First.Offset
		st.Log.First = past.Last.Offset // it may have moved meanwhile
		st.HistoryMessages = past.Last.Messages - past.First.Messages
		st.HistoryBytes = past.Last.Bytes - past.First.Bytes
	}
	st.Messages = uint64(st.Next - min(st.Log.First, st.Next))
	if st.Log.GapOffsets > 0 {
		st.Messages = r.Count(st.Log.First, st.Next)
	}
	st.Messages += st.HistoryMessages
	return st
}

// ChangeToken differs whenever a stream's ends or stored offsets may have changed.
type ChangeToken struct {
	Commit         chunk.LSN
	First, GapsEnd chunk.Offset
	Stores, Scans  uint64
}

// ChangeToken costs far less than Stats, so it suits a frequent look at all streams.
func (r *Replica) ChangeToken() ChangeToken {
	v := ChangeToken{GapsEnd: r.gaps.Load().End(), Stores: r.stores.stored(), Scans: r.counters.scans.Load()}
	v.Commit, _ = r.committed.get()
	if log := r.log.Load(); log != nil {
		v.First = r.core.first(log)
	}
	return v
}

// Count returns the number of records from one offset up to another, including deleted ones. It may
// read from the disk if the stream has offset gaps. Where the log can't tell, because retention has
// deleted that part or a chunk can't be read, only Settings.Holes are left out.
func (r *Replica) Count(from, to chunk.Offset) uint64 {
	if from >= to {
		return 0
	}
	listed := *r.gaps.Load()
	for log := r.log.Load(); log != nil; {
		first := log.First()
		held, err := log.GapOffsets(from, to)
		if err != nil {
			break
		}
		if log.First() == first { // otherwise retention may have taken an offset gap meanwhile
			return uint64(to-from) - held - listed.Between(from, min(first, to))
		}
	}
	return uint64(to-from) - listed.Between(from, to)
}

// Segments describes the segments of the open log. Error: ErrUnavailable.
func (r *Replica) Segments() ([]segstore.DetailedSegmentStats, error) {
	log := r.log.Load()
	if log == nil {
		return nil, ErrUnavailable
	}
	return log.DetailedSegmentStats(), nil
}

// noWait is a context that has ended.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// TimestampAt is AwaitTimestampAt without waiting for the bucket.
func (r *Replica) TimestampAt(o chunk.Offset) (at chunk.Timestamp, until chunk.Offset, ok bool, err error) {
	return r.AwaitTimestampAt(noWait, o)
}

// AwaitTimestampAt returns when the record at an offset was written, the offset up to which records share
// that time, and whether the time is known. If ctx ends before the History has found the record, the result
// may be that of an older record, so until is not above o. Errors: ErrUnavailable, those of segstore.Log.TimestampAt.
func (r *Replica) AwaitTimestampAt(ctx context.Context, o chunk.Offset) (at chunk.Timestamp, until chunk.Offset, ok bool, err error) {
	log := r.log.Load()
	if log == nil {
		return 0, 0, false, ErrUnavailable
	}
	start := log.First()
	if o >= start || o < r.core.first(log) {
		return log.TimestampAt(o)
	}
	found, ok := r.core.history.Locate(ctx, o, start)
	if ok && found.Until <= o { // the messages of a restored stream are older than its creation
		if local, _, has, err := log.TimestampAt(start); has && err == nil {
			found.Time = min(found.Time, local)
		}
	}
	return found.Time, found.Until, ok, nil
}

// Sizes describes the whole stream under a limit on size. Neither it nor its result waits for the disk or the bucket.
func (r *Replica) Sizes(bytesMax, segmentBytes uint64) *retention.Sizes {
	unitBytes := uint64(retention.UnitBytes(int64(segmentBytes), int64(bytesMax)))
	s := &retention.Sizes{BytesMax: bytesMax, UnitBytes: unitBytes, Gaps: *r.gaps.Load()}
	log := r.log.Load()
	if log == nil {
		return s
	}
	for _, segment := range log.Segments() {
		s.Segments = append(s.Segments, segment.Summary)
	}
	s.Past = r.core.pastOf(log, s.Gaps)
	s.Locate = func(o chunk.Offset) (retention.Location, bool) { return r.core.history.Locate(noWait, o, log.First()) }
	return s
}
