package election

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Resignation says that a replica has stopped leading an epoch.
type Resignation struct {
	Stream chunk.Incarnation `json:"stream"`
	Epoch  chunk.Epoch       `json:"epoch"`
	// Successor is set if the leader handed the stream over. That node holds all chunks.
	Successor protocol.NodeID `json:"heir,omitempty"`
}

// Resignations sends this node's resignations to the active coordinator, in batches.
type Resignations struct {
	raft *metaraft.Raft
	send func(context.Context, []Resignation) error
	wake metaraft.Signal

	mu      sync.Mutex // guards waiting
	waiting map[chunk.Incarnation]Resignation
}

// NewResignations also lets c receive the resignations of all nodes while it is active.
func NewResignations(c *Coordinator) *Resignations {
	return &Resignations{
		raft: c.raft, send: metaraft.RegisterAction(c.raft, metaraft.MethodOver, c.resigned),
		wake: metaraft.NewSignal(), waiting: map[chunk.Incarnation]Resignation{},
	}
}

func (c *Coordinator) resigned(_ context.Context, list []Resignation) error {
	active := c.post(func(p *planner.Planner, view *catalog.State) {
		for _, x := range list {
			p.Resigned(view, x.Stream, x.Epoch, x.Successor)
		}
	})
	if !active {
		return metaraft.ErrNotLeader
	}
	return nil
}

// Add queues a resignation and does not block. Only the newest one of each stream is kept.
func (r *Resignations) Add(x Resignation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old, ok := r.waiting[x.Stream]; !ok || x.Epoch > old.Epoch || x.Epoch == old.Epoch && x.Successor != "" {
		r.waiting[x.Stream] = x
	}
	r.wake.Notify()
}

// take empties the queue. It drops resignations from epochs that the catalog has already ended.
func (r *Resignations) take() []Resignation {
	r.mu.Lock()
	list := slices.Collect(maps.Values(r.waiting))
	clear(r.waiting)
	r.mu.Unlock()
	return slices.DeleteFunc(list, func(x Resignation) bool {
		s, ok := r.raft.View().Incarnation(x.Stream)
		return !ok || s.Epoch > x.Epoch
	})
}

// Run sends and retries until ctx ends or the metadata fails.
func (r *Resignations) Run(ctx context.Context) {
	for r.wake.Wait(ctx) {
		list := r.take()
		if len(list) == 0 {
			continue
		}
		call, cancel := context.WithTimeout(ctx, metaraft.CallTimeout)
		err := r.send(call, list)
		cancel()
		if err == nil {
			continue
		}
		for _, x := range list {
			r.Add(x)
		}
		if r.raft.Pause(ctx, metaraft.RetryPause, err) != nil {
			return
		}
	}
}
