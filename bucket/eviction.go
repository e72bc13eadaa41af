package bucket

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// This file frees a disk by evicting messages that the bucket has. Only a leader moves the start of a log,
// so the node whose disk fills up chooses the units, and asks their leaders. A request names offsets, and
// can be repeated.

// evictTimeout keeps a silent leader from delaying the next requests to the others.
const evictTimeout = time.Second

// eviction asks a leader to drop the retention units that begin below an offset.
type eviction struct {
	Stream chunk.Incarnation `json:"stream"`
	Below  chunk.Offset      `json:"below"`
}

// Evict asks the leaders to free so many bytes of this node's disk. The caller repeats it until that has happened.
func (s *Service) Evict(ctx context.Context, bytes int64) {
	ctx, cancel := context.WithTimeout(ctx, evictTimeout)
	defer cancel()
	var group sync.WaitGroup
	for leader, evictions := range s.planEviction(bytes) {
		group.Go(func() { _, _ = admin.Post[struct{}](ctx, s.peers, leader, evictPath, "", evictions) })
	}
	group.Wait()
}

// CanEvict reports whether Evict would ask for anything.
func (s *Service) CanEvict() bool { return len(s.planEviction(1)) > 0 }

// Tiered reports whether the node has a local limit. Without one, the bucket is only a backup.
func (s *Service) Tiered() bool {
	c := &s.parts.Config.Bucket
	return c.LocalMaxAge > 0 || c.LocalMaxBytes > 0
}

// planEviction returns the requests for each leader.
func (s *Service) planEviction(bytes int64) map[string][]eviction {
	view := s.parts.Cluster.View()
	if !s.Tiered() {
		return nil
	}
	var streams []*catalog.Stream
	var logs []retention.Cached
	s.parts.Replicas.Running.EachReplica(func(r *replication.Replica) {
		stream, exists := view.Incarnation(r.Incarnation())
		if !exists || !stream.Led() || !s.parts.Cluster.Up(stream.Leader.Node) || stream.StaysOnDisk() || smallerThanParts(stream) {
			return
		}
		if log, ok := r.Cached(); ok {
			streams = append(streams, stream)
			logs = append(logs, log)
		}
	})
	byLeader := map[string][]eviction{}
	for i, below := range retention.PlanEviction(logs, bytes) {
		if leader := string(streams[i].Leader.Node); below > 0 {
			byLeader[leader] = append(byLeader[leader], eviction{streams[i].Incarnation, below})
		}
	}
	return byLeader
}

// smallerThanParts reports whether a stream's max-bytes needs finer steps than the bucket has. Retention deletes
// whole parts there, so an eviction could cost such a stream most of its messages.
func smallerThanParts(s *catalog.Stream) bool {
	limit, ok := s.InForce().MaxLength()
	return ok && retention.UnitBytes(saving.PartBytes, limit) < saving.PartBytes
}

func (s *Service) evictLed(_ *admin.Request, evictions []eviction) (any, error) {
	for _, e := range evictions {
		if replica, runs := s.parts.Replicas.Running.Replica(e.Stream); runs {
			replica.Evict(e.Below)
		}
	}
	return struct{}{}, nil
}
