package node

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
)

// cachePercent is the share of the space for replicas beyond which tiered storage evicts saved messages. The
// planner moves replicas away from 90 % on, and the disk is tight at 100 %, so eviction comes before both.
const cachePercent = 80

// evictWhileFull keeps the replicas within cachePercent until ctx ends.
func (s *storage) evictWhileFull(ctx context.Context) {
	for wait.Sleep(ctx, min(s.config.Bucket.Interval/4, time.Second)) {
		if bytes := s.excessBytes(); bytes > 0 {
			s.tiered.Load().Evict(ctx, bytes)
		}
	}
}

// excessBytes returns by how much the replicas exceed cachePercent. It measures the disk now, because an
// older measurement would evict for the same bytes twice.
func (s *storage) excessBytes() int64 {
	free, errFree := s.store.FreeSpace()
	total, errTotal := s.store.Capacity()
	if errFree != nil || errTotal != nil {
		return 0 // status reports it
	}
	low := s.config.Disk.Limits(total).Low
	if low == 0 {
		low = hosting.UnwatchedLow(total)
	}
	room := int64(free) - int64(disks.TightBelow(total, low))
	excess := func(held int64) int64 { return held - (held+room)/100*cachePercent }
	if excess(int64(total-free)) <= 0 { // even if all files were replicas
		return 0
	}
	var held int64
	s.replicas.EachReplica(func(r *replication.Replica) { held += r.Stats().Log.DiskBytes })
	return excess(held)
}

// evictsFirst reports whether the purge of deleted streams should wait for an eviction. It never waits at the
// price of a disk alarm.
func (s *storage) evictsFirst() bool {
	tiered := s.tiered.Load()
	if tiered == nil {
		return false
	}
	disk, _ := s.replicas.Disk()
	free, err := s.store.FreeSpace()
	return err == nil && free >= disk.Limits.Alarm && disk.Level != disks.LevelAlarm && tiered.CanEvict()
}
