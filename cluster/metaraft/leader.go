package metaraft

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/replication/protocol"
)

// Leads tells whether this node believes that it leads the metadata.
func (r *Raft) Leads() bool { return r.Instance().State() == raft.Leader }

// Leader returns the leader of the metadata, as far as this node knows.
func (r *Raft) Leader() (protocol.NodeID, bool) {
	_, id := r.Instance().LeaderWithID()
	return protocol.NodeID(id), id != ""
}

// WhileLeading starts the tasks each time that this node becomes the leader, and cancels them
// when it loses leadership. A task starts once View shows all earlier entries. WhileLeading
// returns when the node stops.
func (r *Raft) WhileLeading(tasks ...func(context.Context)) {
	var running sync.WaitGroup
	end := func() {}
	for {
		select {
		case leads := <-r.leadership:
			r.setHeartbeat(leads)
			end()
			running.Wait()
			if !leads {
				continue
			}
			ctx, cancel := context.WithCancel(r.life)
			end = cancel
			running.Go(func() { r.announceCommits(ctx) })
			running.Go(func() {
				if r.AwaitLeading(ctx) == nil {
					r.trackFollowers(ctx)
					for _, task := range tasks {
						running.Go(func() { task(ctx) })
					}
				}
			})
		case <-r.life.Done():
			end()
			running.Wait()
			return
		}
	}
}

// setHeartbeat switches between Timeout and LeaderTimeout.
func (r *Raft) setHeartbeat(leads bool) {
	r.inUse.RLock()
	defer r.inUse.RUnlock()
	if r.store.Alone() {
		return // a single voter sends no heartbeats
	}
	c := r.Instance().ReloadableConfig()
	c.HeartbeatTimeout = Timeout
	c.ElectionTimeout = Timeout
	if leads {
		c.HeartbeatTimeout = LeaderTimeout
		c.ElectionTimeout = LeaderTimeout
	}
	if err := r.Instance().ReloadConfig(c); err != nil {
		r.config.Log.Error("raft's heartbeat timeout could not be changed", "leads", leads, "error", err)
	}
}

// Barrier waits until all earlier entries are applied. It fails unless this node leads.
func (r *Raft) Barrier(ctx context.Context) error {
	return r.With(ctx, func(i *raft.Raft) error { return i.Barrier(0).Error() })
}

// AwaitLeading waits until this node leads and has applied all earlier entries.
func (r *Raft) AwaitLeading(ctx context.Context) error {
	for {
		err := r.Barrier(ctx)
		if !IsRetriable(err) {
			return err
		}
		if err := r.Pause(ctx, RetryPause, err); err != nil {
			return err
		}
	}
}

// AnnounceCommit makes the followers learn soon of all that the leader has applied, and returns
// that index. Raft sends the commit index only with the next entry, and a caller on a follower
// waits there to see its change. So the leader appends a barrier, one at a time.
func (r *Raft) AnnounceCommit() uint64 {
	index := r.Applied()
	r.announce.reach(index)
	return index
}

func (r *Raft) announceCommits(ctx context.Context) {
	for ctx.Err() == nil && r.announce.await(ctx, r.announced+1) == nil {
		r.announced = r.announce.at()
		_ = r.Barrier(ctx) // if it fails, the followers learn it after commitTimeout
	}
}
