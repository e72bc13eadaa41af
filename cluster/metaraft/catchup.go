package metaraft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

// recheckVoterAfter is how long CatchUp waits for a voter's last command before it asks again. That command may never
// be committed, and a new leader then removes it from the voter's log.
const recheckVoterAfter = time.Second

// CatchUp waits until View shows all that was committed before the call. Unlike Current, it writes nothing and needs
// no leader, so it works while the disks of all voters are full.
//
// A committed command is in the logs of a majority, so every majority has a voter that holds it. CatchUp asks the
// voters for their last commands, and waits until View has reached those of a majority. Raft's VerifyLeader would not do.
// It runs on raft's main goroutine, which a full disk blocks, and after a restart no leader is elected without a write.
//
// This node may know an outdated set of voters. The change of that set is itself in a majority of the old voters' logs,
// so the wait brings it here, and the new voters are then asked too.
func (r *Raft) CatchUp(ctx context.Context) error {
	for {
		voters := r.Voters()
		if len(voters) > 1 && r.View().Agreed() < catalog.Release011 { // some may not know MethodLastCommand
			return r.Current(ctx)
		}
		if err := r.reachMajority(ctx, voters); err != nil || slices.Equal(voters, r.Voters()) {
			return err
		}
	}
}

// reachMajority waits until View shows the last commands of most voters.
func (r *Raft) reachMajority(ctx context.Context, voters []protocol.NodeID) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reached := make(chan struct{}, len(voters))
	for _, voter := range voters {
		go func() {
			for again := true; again; again = wait.Sleep(ctx, askAgainAfter) {
				if r.reach(ctx, voter) == nil {
					reached <- struct{}{}
					return
				}
			}
		}()
	}
	for range len(voters)/2 + 1 {
		select {
		case <-reached:
		case <-ctx.Done():
			return fmt.Errorf("%w: this node has not caught up with a quorum: %w", ErrUnavailable, ctx.Err())
		}
	}
	return nil
}

func (r *Raft) reach(ctx context.Context, voter protocol.NodeID) error {
	index, err := r.lastCommandOf(ctx, voter)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recheckVoterAfter)
	defer cancel()
	return r.AwaitApplied(ctx, index)
}

// lastCommand returns the index of the last command or change of voters in this node's log, committed or not.
// Applied counts only those, and not the barriers that may follow them.
func (r *Raft) lastCommand() (uint64, error) {
	if !r.IsOpen() {
		return 0, ErrUnavailable
	}
	committed := r.Instance().CommitIndex()
	for index := r.Instance().LastIndex(); index > max(r.Applied(), r.onlyBarriersUntil.at()); index-- {
		var entry raft.Log
		switch err := r.store.Logs.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound): // it was truncated, or is in a snapshot that View shows
		case err != nil:
			return 0, fmt.Errorf("read raft log entry %d: %w", index, err)
		case entry.Type == raft.LogCommand, entry.Type == raft.LogConfiguration:
			return index, nil
		}
	}
	r.onlyBarriersUntil.reach(committed)
	return r.Applied(), nil
}

// Servers returns raft's configuration, which it knows from memory.
func (r *Raft) Servers() []raft.Server {
	return r.Instance().GetConfiguration().Configuration().Servers
}

// Voters lists the voters among Servers.
func (r *Raft) Voters() []protocol.NodeID { return VotersOf(r.Servers()) }

// VotersOf lists the voters of a configuration.
func VotersOf(servers []raft.Server) (voters []protocol.NodeID) {
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, protocol.NodeID(s.ID))
		}
	}
	return voters
}
