package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

// ChangeGroups queues changes of this node's consumer group members. It does not block. answered is
// called for each change once View shows it or it is refused. A failed join is answered with the
// error. Every other change is retried until it is applied or the node stops.
func (c *Cluster) ChangeGroups(changes []catalog.GroupChange, answered func(change int, err error)) {
	g := c.groups
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, change := range changes {
		g.waiting = append(g.waiting, groupChange{change, func(err error) { answered(i, err) }})
	}
	g.wake.Notify()
}

// ActivateGroup chooses a group's active member again, without waiting for members that were told
// to stop and have not answered.
func (c *Cluster) ActivateGroup(ctx context.Context, group catalog.GroupRef) error {
	return c.raft.Do(ctx, &catalog.ActivateGroup{Group: group})
}

const (
	// groupChangesMax bounds one command.
	groupChangesMax = 4_096
	// groupsCheckEvery is how often the members' nodes are checked when no event triggers a check.
	groupsCheckEvery = time.Second
)

// groups sends the changes of consumer groups in batches, so that thousands of members need few
// commands. It keeps their order, because a member may leave and join again.
type groups struct {
	raft            *metaraft.Raft
	disks           func() map[protocol.NodeID]disks.State
	presence        *identity.Presence
	timeout         time.Duration
	log             hclog.Logger
	wake            metaraft.Signal // for run
	presenceChanged metaraft.Signal // for watchNodes

	mu sync.Mutex // guards waiting
	// waiting is bounded by the subscriptions: each has at most one change here, and its leave.
	waiting []groupChange
}

type groupChange struct {
	catalog.GroupChange
	answered func(error)
}

func (g *groups) take() []groupChange {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := min(len(g.waiting), groupChangesMax)
	batch := g.waiting[:n:n]
	g.waiting = g.waiting[n:]
	if len(g.waiting) == 0 {
		g.waiting = nil
	}
	return batch
}

func (g *groups) run(ctx context.Context) {
	for g.wake.Wait(ctx) {
		for batch := g.take(); len(batch) > 0; batch = g.take() {
			if !g.propose(ctx, batch) {
				return
			}
		}
	}
}

// propose applies a batch. It returns false if the node stops or the metadata has failed.
func (g *groups) propose(ctx context.Context, batch []groupChange) bool {
	body := &catalog.ChangeGroups{Changes: make([]catalog.GroupChange, len(batch))}
	for i := range batch {
		body.Changes[i] = batch[i].GroupChange
	}
	// There is no deadline. Propose retries under one request id while the outcome is unknown, so
	// the batch is applied once and before the next one.
	result, err := g.raft.Propose(ctx, body)
	switch {
	case err == nil:
		for i := range batch {
			batch[i].answered(result.Outcomes[i].Err())
		}
		return true
	case ctx.Err() != nil || g.raft.Err() != nil:
		return false
	}
	g.log.Warn("changes of consumer groups were not taken", "changes", len(batch), "error", err)
	var retry []groupChange
	for _, change := range batch {
		if change.Do == catalog.Join {
			change.answered(err)
		} else {
			retry = append(retry, change)
		}
	}
	g.mu.Lock()
	g.waiting = append(retry, g.waiting...)
	g.mu.Unlock()
	return g.raft.Pause(ctx, retryPause, err) == nil
}

// watchNodes runs on the raft leader, and tells the groups about nodes that have gone or returned.
// A new leader counts each absence from zero, but reinstates no member before its node is linked.
func (g *groups) watchNodes(ctx context.Context) {
	since := map[protocol.NodeID]time.Time{}
	for tick := time.Tick(groupsCheckEvery); ; {
		for _, body := range catalog.GroupSteps(g.raft.View(), g.away(since), g.timeout.Milliseconds()) {
			if err := g.raft.Do(ctx, body); err != nil && ctx.Err() == nil {
				g.log.Warn("consumer groups could not be told of a node", "error", err)
			}
		}
		select {
		case <-g.presenceChanged:
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// away returns how long each node has been gone. The group timeout does not apply to a node that has
// withdrawn because its disk hangs: it has closed its consumers' connections.
func (g *groups) away(since map[protocol.NodeID]time.Time) catalog.Away {
	away := g.presence.Away(since, time.Now())
	for node, state := range g.disks() {
		if gone, is := away[node]; is && gone != catalog.Unseen && state.Is(disks.Withdrawn) {
			away[node] = max(gone, g.timeout.Milliseconds())
		}
	}
	return away
}
