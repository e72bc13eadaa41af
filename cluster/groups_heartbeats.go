package cluster

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

// NoteHeartbeat tells the metadata's leader that a member of a Kafka group lives, and whether it has been told to join
// again. It does not block, so an election delays no client.
func (c *Cluster) NoteHeartbeat(member catalog.KafkaMemberRef, rebalancing bool) {
	h := c.heartbeats
	h.unsent.add(heartbeat{Member: member, Rebalancing: rebalancing, Node: h.node})
	h.wake.Notify()
}

const (
	// heartbeatsPause follows each batch, so a node sends a few requests a second, however many members it serves.
	heartbeatsPause = 200 * time.Millisecond
	// heartbeatsTimeout gives a frozen leader up well within the shortest session timeout.
	heartbeatsTimeout = time.Second
	// heartbeatsMax keeps a request with the longest names below a megabyte.
	heartbeatsMax = 1_000
)

// heartbeats carries the heartbeats of Kafka's consumers from any node to the metadata's leader, which removes the
// members that time out. A heartbeat is not written to the log.
type heartbeats struct {
	node protocol.NodeID
	raft *metaraft.Raft
	up   func(protocol.NodeID) bool
	log  hclog.Logger
	send func(context.Context, []heartbeat) error
	wake metaraft.Signal // for forward

	unsent, received heartbeatSet
}

func newHeartbeats(node protocol.NodeID, raft *metaraft.Raft, up func(protocol.NodeID) bool, log hclog.Logger) *heartbeats {
	h := &heartbeats{node: node, raft: raft, up: up, log: log, wake: metaraft.NewSignal()}
	h.send = metaraft.RegisterAction(raft, metaraft.MethodHeartbeats, h.receive)
	return h
}

// heartbeat is an element of the request of MethodHeartbeats.
type heartbeat struct {
	Member      catalog.KafkaMemberRef `json:"member"`
	Rebalancing bool                   `json:"rebalancing,omitempty"`
	Node        protocol.NodeID        `json:"node"` // that got it from the client
}

// heartbeatSet has the last heartbeat of each member. It is safe for concurrent use.
type heartbeatSet struct {
	mu   sync.Mutex
	last map[catalog.KafkaMemberRef]heartbeat
}

func (s *heartbeatSet) add(beat heartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[catalog.KafkaMemberRef]heartbeat{}
	}
	s.last[beat.Member] = beat
}

// restore puts heartbeats back, unless newer ones have come.
func (s *heartbeatSet) restore(taken []heartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[catalog.KafkaMemberRef]heartbeat{}
	for _, beat := range taken {
		all[beat.Member] = beat
	}
	maps.Copy(all, s.last)
	s.last = all
}

func (s *heartbeatSet) take() (all []heartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, beat := range s.last {
		all = append(all, beat)
	}
	s.last = nil
	return all
}

// forward sends a failed batch again, because a client may send only one heartbeat for each session timeout.
func (h *heartbeats) forward(ctx context.Context) {
	for ctx.Err() == nil && h.wake.Wait(ctx) {
		for all := h.unsent.take(); len(all) > 0; {
			n := min(len(all), heartbeatsMax)
			attempt, cancel := context.WithTimeout(ctx, heartbeatsTimeout)
			err := h.send(attempt, all[:n])
			cancel()
			if err != nil {
				h.unsent.restore(all)
				h.wake.Notify()
				break
			}
			all = all[n:]
		}
		wait.Sleep(ctx, heartbeatsPause)
	}
}

// receive runs on the leader. Only the catalog's members count, which bounds the set.
func (h *heartbeats) receive(_ context.Context, beats []heartbeat) error {
	view := h.raft.View()
	for _, beat := range beats {
		if _, known := view.KafkaMember(beat.Member); known {
			h.received.add(beat)
		}
	}
	return nil
}

// expire runs on the leader, and removes the members that have timed out.
func (h *heartbeats) expire(ctx context.Context) {
	var timers sessionTimers
	for last := time.Now(); wait.Sleep(ctx, sessionsCheckEvery); {
		elapsed := time.Since(last)
		last = time.Now()
		for _, expired := range timers.tick(h.raft.View(), elapsed, h.received.take(), h.up) {
			if len(expired.members) > 0 {
				h.remove(ctx, expired)
			} else if expired.endsJoins {
				h.endJoins(ctx, expired.group)
			}
		}
	}
}

// remove leaves a failure to the next check.
func (h *heartbeats) remove(ctx context.Context, expired expiredMembers) {
	command := &catalog.LeaveKafkaGroup{VHost: expired.group.VHost, Group: expired.group.Name}
	for _, m := range expired.members {
		command.Members = append(command.Members, catalog.KafkaGeneration{ID: m.ID, Generation: m.Generation})
	}
	result, _ := h.raft.Propose(ctx, command)
	for i, outcome := range result.Outcomes {
		if m := expired.members[i]; outcome.Refusal == nil {
			h.log.Info("a Kafka consumer has timed out, and is removed from its group", "vhost", command.VHost, "group", command.Group,
				"member", m.ID, "client", m.ClientID, "host", m.Host, "timeout", m.timeout)
		}
	}
}

// endJoins leaves a failure to the next check too.
func (h *heartbeats) endJoins(ctx context.Context, g *catalog.KafkaGroup) {
	result, err := h.raft.Propose(ctx, &catalog.EndLedJoins{VHost: g.VHost, Group: g.Name, Generation: g.Led.Generation})
	if err == nil && result.Err() == nil {
		h.log.Info("a Kafka group's rebalance goes on without the static members that are away", "vhost", g.VHost, "group", g.Name)
	}
}
