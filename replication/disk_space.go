package replication

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// DiskConfig configures how a node monitors its disk. The zero value turns monitoring off.
type DiskConfig struct {
	Rule disks.AlarmRule
	// Every is the time between two measurements. The default is 1 s.
	Every time.Duration
	// Changed is called with each new level, by one goroutine at a time.
	Changed func(DiskStatus)
	// Failed, if set, makes each measurement also check the node's files. It is called with
	// the reason when the disk fails, and with nil when the disk recovers. final means that
	// no replica can run until the node restarts. One goroutine calls it at a time.
	Failed func(why error, final bool)
	// Reclaim, if set, removes dispensable files until the wanted bytes are free. It runs
	// before a measurement counts as low, and it may block.
	Reclaim func(wanted uint64)
}

// DiskStatus is the result of the last measurement.
type DiskStatus struct {
	Level       disks.Level
	Since       time.Time // when the level was reached
	Free, Total uint64    // bytes
	Limits      disks.Limits
	Err         error // if set, the measurement failed and Free is from an earlier one
}

const diskEveryDefault = time.Second

// diskWatch measures free space at an interval. When space is low, it first runs retention
// on all replicas, and stops publishers only if that does not help. Below the floor
// (disks.Limits.Floor) no message is written. To notice the floor between two measurements,
// it counts the bytes written.
type diskWatch struct {
	node    *Node
	rule    disks.AlarmRule
	every   time.Duration
	changed func(DiskStatus)
	reclaim func(uint64)
	watched bool

	// freeSpace is the number of bytes left above the floor. exhausted is set once a replica has
	// found none.
	freeSpace atomic.Int64
	// offsetCommitSpace is the number of bytes left above half of the floor. See offsetCommitsSlowlyEvery.
	offsetCommitSpace atomic.Int64
	exhausted         atomic.Bool

	checking sync.Mutex // held by the goroutine that measures

	mu     sync.Mutex // guards the fields below
	status DiskStatus
	round  diskRound
	closed bool
	stop   func() bool // stops the timer
}

// diskRound is one run of retention over all replicas for a low disk.
type diskRound struct {
	began   time.Time // zero if no round has run since the disk became low
	waiting int       // replicas that have not run retention yet
}

func newDiskWatch(n *Node, c DiskConfig) *diskWatch {
	n.failures = &diskFailures{node: n, report: c.Failed, stalled: map[chunk.Incarnation]*stalledReplica{}}
	d := &diskWatch{node: n, rule: c.Rule, every: c.Every, changed: c.Changed, reclaim: c.Reclaim}
	if d.every <= 0 {
		d.every = diskEveryDefault
	}
	d.watched = c.Rule.FreeMin > 0 || c.Rule.FreeMinPercent > 0
	if d.watched {
		d.status.Since = n.config.Clock.Now()
		d.freeSpace.Store(1) // allows writes until the first measurement
		d.offsetCommitSpace.Store(math.MaxInt64)
	}
	return d
}

// Disk returns the status of the node's disk, or false if free space is not monitored.
func (n *Node) Disk() (status DiskStatus, ok bool) {
	d := n.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.status, d.watched
}

// full reports whether the disk is at its floor. If so, all replicas are woken when there
// is space again.
func (d *diskWatch) full() bool {
	if !d.watched || d.freeSpace.Load() > 0 {
		return false
	}
	if !d.exhausted.Swap(true) {
		d.arm(0) // freeSpace is only an estimate, so measure now
	}
	return true
}

// fits reports whether the disk stays above its floor if that many more bytes are written.
func (d *diskWatch) fits(bytes int) bool { return !d.watched || d.freeSpace.Load() > int64(bytes) }

// slowsOffsetCommits reports whether half of the space below the floor is gone too.
func (d *diskWatch) slowsOffsetCommits() bool { return d.watched && d.offsetCommitSpace.Load() <= 0 }

// wrote subtracts a chunk's length from freeSpace and offsetCommitSpace.
func (d *diskWatch) wrote(bytes int) {
	if d.watched {
		d.freeSpace.Add(-int64(bytes))
		d.offsetCommitSpace.Add(-int64(bytes))
	}
}

// enabled reports whether there is anything to check.
func (d *diskWatch) enabled() bool { return d.watched || d.node.failures.report != nil }

// check verifies the files, measures free space and acts on the result.
func (d *diskWatch) check() {
	d.checking.Lock()
	defer d.checking.Unlock()
	if d.node.failures.report != nil {
		d.node.failures.check(d.node.config.Clock.Now())
	}
	if !d.watched {
		d.arm(d.every)
		return
	}
	free, total, err := d.measure()
	now := d.node.config.Clock.Now()

	d.mu.Lock()
	if d.closed { // the node closed while the measurement was hanging
		d.mu.Unlock()
		return
	}
	before := d.status.Level
	d.status.Err = err
	begin := false
	if err == nil {
		d.status.Free = free
		d.status.Total = total
		d.status.Limits = d.rule.Limits(total)
		begin = d.updateLevel(now)
	}
	status := d.status
	d.mu.Unlock()

	if err == nil {
		d.refill(&status)
	}
	if status.Level != before && d.changed != nil {
		d.changed(status)
	}
	d.arm(d.every)
	if begin {
		d.retain() // after arm, because it may bring the next measurement forward
	}
}

// measure describes the streams' disk. If the journal and the metadata are on another one that is low and closer
// to its alarm, it describes that.
func (d *diskWatch) measure() (free, total uint64, err error) {
	store := d.node.config.Store
	if free, err = store.FreeSpace(); err == nil {
		total, err = store.Capacity()
	}
	limits := d.rule.Limits(total)
	if err == nil && free < limits.Low && d.reclaim != nil {
		d.reclaim(limits.Low)
		free, err = store.FreeSpace()
	}
	if err != nil {
		return 0, 0, err
	}
	dirFree, dirTotal, err := store.DirSpace()
	dirLimits := d.rule.Limits(dirTotal)
	closer := int64(dirFree)-int64(dirLimits.Alarm) < int64(free)-int64(limits.Alarm)
	worse := closer || free >= limits.Low
	if dirFree < dirLimits.Low && worse {
		return dirFree, dirTotal, err
	}
	return free, total, err
}

// updateLevel computes the level and reports whether retention should run. The caller holds
// mu.
func (d *diskWatch) updateLevel(now time.Time) (begin bool) {
	s := &d.status
	// A round counts as finished after one interval, so that a hanging disk cannot delay
	// stopping the publishers.
	retained := !d.round.began.IsZero() && (d.round.waiting == 0 || now.Sub(d.round.began) >= d.every)
	level := s.Limits.Next(s.Level, s.Free, retained)
	if level != s.Level {
		s.Level = level
		s.Since = now
	}
	if level == disks.LevelOK {
		d.round.began = time.Time{}
		return false
	}
	// At the start there are no replicas yet, and no publishers.
	begin = d.node.hasReplicas() && (d.round.began.IsZero() || now.Sub(d.round.began) >= d.node.config.RetainEvery)
	if begin {
		d.round.began = now
	}
	return begin
}

// refill resets freeSpace from a measurement, and wakes replicas that wait for space.
func (d *diskWatch) refill(s *DiskStatus) {
	free := int64(min(s.Free, 1<<62))
	floor := int64(min(s.Limits.Floor, 1<<62))
	d.offsetCommitSpace.Store(free - floor/2)
	space := max(free-floor, 0)
	d.freeSpace.Store(space)
	if space > 0 && d.exhausted.Swap(false) {
		d.node.DisksChanged()
	}
}

// retain runs retention on every replica and starts compaction. The disk is measured again
// when all replicas have answered.
func (d *diskWatch) retain() {
	var list []*Replica
	d.node.EachReplica(func(r *Replica) { list = append(list, r) })
	d.mu.Lock()
	d.round.waiting = len(list) + 1
	d.mu.Unlock()
	for _, r := range list {
		r.Retention(RetentionQuery{Run: true, logOnly: true}, func(*RetentionReport, error) { d.retained() })
	}
	d.retained() // the extra count kept the round open until all replicas were asked
	d.node.compaction.arm(0)
}

// retained counts a replica that has run retention.
func (d *diskWatch) retained() {
	d.mu.Lock()
	d.round.waiting--
	last := d.round.waiting == 0
	d.mu.Unlock()
	if last {
		d.arm(0)
	}
}

// arm reschedules the next measurement.
func (d *diskWatch) arm(wait time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || !d.enabled() {
		return
	}
	if d.stop != nil {
		d.stop()
	}
	d.stop = d.node.config.Clock.AfterFunc(wait, d.check)
}

func (d *diskWatch) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	if d.stop != nil {
		d.stop()
	}
}

// Neighbour says whether another node can store messages.
type Neighbour uint8

const (
	NeighbourWell Neighbour = iota
	// NeighbourLow means that the node has stopped its publishers for lack of space.
	NeighbourLow
	// NeighbourGone means that the node is unreachable.
	NeighbourGone
)

// DisksChanged wakes all replicas, so that they check the free space of this node and of their
// peers again.
func (n *Node) DisksChanged() { n.EachReplica(func(r *Replica) { r.inbox.wake() }) }

// majorityLacksSpace reports whether some voter's disk is low and the healthy voters are no
// majority. Unreachable voters alone do not count as lack of space: the limit on uncommitted
// bytes bounds what the leader accepts then (rule B7 in replication/PROTOCOL.md).
func majorityLacksSpace(members []protocol.Member, self protocol.NodeID, is func(protocol.NodeID) Neighbour) bool {
	voters := 0
	well := 0
	low := 0
	for i := range members {
		if members[i].Learner {
			continue
		}
		voters++
		switch {
		case members[i].Node == self: // a low local disk stops the publishers of its leaders anyway
			well++
		case is(members[i].Node) == NeighbourLow:
			low++
		case is(members[i].Node) == NeighbourWell:
			well++
		}
	}
	return low > 0 && well < voters/2+1
}
