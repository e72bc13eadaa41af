package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
)

// diskAlarm stops publishers while the disk is low or has failed. It keeps its own state,
// because the disk is watched before the broker opens.
type diskAlarm struct {
	mu     sync.Mutex // guards all below
	isLow  bool
	failed bool // the disk has failed
	broker *broker.Broker
}

// failureReason is the name of the broker's alarm for a failed disk.
const failureReason = "failed disk"

// set returns the previous state.
func (a *diskAlarm) set(on bool) (was bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was = a.isLow
	a.isLow = on
	if a.broker != nil {
		a.broker.SetDiskAlarm(on)
	}
	return was
}

func (a *diskAlarm) attach(b *broker.Broker) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.broker = b
	b.SetDiskAlarm(a.isLow)
	b.SetAlarm(failureReason, a.failed)
}

// fail stops publishers until the node restarts. It returns the broker, or nil before that
// is open.
func (a *diskAlarm) fail() *broker.Broker {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failed = true
	if a.broker != nil {
		a.broker.SetAlarm(failureReason, true)
	}
	return a.broker
}

// reclaim frees the space of deleted streams, once the metadata says which they are.
func (s *storage) reclaim(wanted uint64) {
	if k := s.keeper.Load(); k != nil && !s.evictsFirst() {
		k.Reclaim(wanted)
	}
}

// diskChanged passes a new disk level to the broker, the other nodes and the log.
func (s *storage) diskChanged(disk replication.DiskStatus) {
	stopped := s.alarm.set(disk.Level == disks.LevelAlarm)
	s.metadata.tell(func(c *cluster.Cluster) { c.SetLow(disk.Level == disks.LevelAlarm) })
	stats := []any{
		"free", humanize.IBytes(disk.Free), "alarm_below", humanize.IBytes(disk.Limits.Alarm), "low_below", humanize.IBytes(disk.Limits.Low),
		"settings", "disk.free_min, disk.free_min_percent, disk.low_water_percent",
	}
	switch {
	case disk.Level == disks.LevelAlarm:
		s.log.Error("disk alarm: publishers are stopped; consumers and deletions continue", stats...)
	case disk.Level == disks.LevelLow:
		s.log.Warn("the disk is getting low: retention runs now", stats...)
	case stopped:
		s.log.Info("disk alarm is over: publishers resume", stats...)
	default:
		s.log.Info("the disk has free space again", stats...)
	}
}

// freeSpaceCheckEvery is short beside the second between two measurements, so that it adds little delay.
const freeSpaceCheckEvery = 250 * time.Millisecond

// watchFreeSpace tells the other nodes whether the disk has enough free space for more replicas, until
// ctx ends.
func (s *storage) watchFreeSpace(ctx context.Context) {
	for was := false; wait.Sleep(ctx, freeSpaceCheckEvery); {
		disk, _ := s.replicas.Disk() // without limits it is all zero, which is not tight
		tight := disks.IsTight(disk.Free, disk.Total, disk.Limits.Low)
		if tight == was {
			continue
		}
		was = tight
		s.metadata.tell(func(c *cluster.Cluster) { c.SetTight(tight) })
		if tight {
			s.log.Info("the disk has too little free space for copies of more replicas", "free", humanize.IBytes(disk.Free))
		} else {
			s.log.Info("the disk has free space for copies of more replicas", "free", humanize.IBytes(disk.Free))
		}
	}
}

// peerDisks tells leaders which other nodes have a disk alarm. A leader asks about every
// voter in each turn, so the usual case without an alarm costs one atomic load.
type peerDisks struct {
	low atomic.Pointer[map[protocol.NodeID]bool] // nil: none
	up  func(protocol.NodeID) bool               // set before low
}

func (l *peerDisks) neighbour(node protocol.NodeID) replication.Neighbour {
	low := l.low.Load()
	switch {
	case low == nil:
		return replication.NeighbourWell
	case !l.up(node):
		return replication.NeighbourGone
	case (*low)[node]:
		return replication.NeighbourLow
	}
	return replication.NeighbourWell
}

// peerDisksChanged passes on the other nodes' disk alarms. It is called when the set of nodes with a disk
// alarm changes.
func (s *storage) peerDisksChanged() {
	s.metadata.tell(func(c *cluster.Cluster) {
		low := c.Low()
		delete(low, c.Node()) // the local alarm stops the publishers of all streams led here anyway
		if len(low) == 0 {
			s.peerDisks.low.Store(nil)
			s.log.Info("no other node's disk is low any more")
		} else {
			s.peerDisks.low.Store(&low)
			s.log.Warn("disks of other nodes are low: streams led here stop their publishers if no quorum has space",
				"nodes", slices.Sorted(maps.Keys(low)))
		}
		s.replicas.DisksChanged()
	})
}

// diskStatus describes the disk. It measures the free space if the watcher has no measurement.
func (s *storage) diskStatus() admin.Disk {
	disk, watched := s.replicas.Disk()
	d := admin.Disk{
		BeganEmpty: s.beganEmpty, Watched: watched, Level: disk.Level.String(), FreeBytes: disk.Free, TotalBytes: disk.Total,
		LowBelowBytes: disk.Limits.Low, AlarmBelowBytes: disk.Limits.Alarm, FloorBytes: disk.Limits.Floor,
		Failed: admin.ErrorText(s.replicas.DiskFailure()), Error: admin.ErrorText(disk.Err),
	}
	if !disk.Since.IsZero() {
		d.Since = new(disk.Since.UTC())
	}
	if watched && disk.Err == nil {
		return d
	}
	free, err := s.store.FreeSpace()
	if err == nil {
		d.FreeBytes = free
		d.TotalBytes, err = s.store.Capacity()
	}
	if err != nil {
		d.Error = err.Error()
	}
	return d
}
