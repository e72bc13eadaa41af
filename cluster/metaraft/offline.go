package metaraft

import (
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// ForceAlone makes node the only voter in a stopped node's store. Every entry in the store
// then counts as committed. The same snapshot gives streams their offset gaps, so no crash can separate the two.
func ForceAlone(s *raftstore.Store, node protocol.NodeID, gaps map[chunk.Incarnation]chunk.Holes) error {
	m, failed := offlineMachine()
	_, transport := raft.NewInmemTransport(raft.ServerAddress(node))
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(node)
	config.Logger = hclog.NewNullLogger()
	if err := raft.RecoverCluster(config, recoveringMachine{m, gaps}, s.Logs, s.FailStop, s.Snapshots, transport, onlyVoter(node)); err != nil {
		return fmt.Errorf("recover metadata: %w", errors.Join(err, *failed))
	}
	return nil
}

// recoveringMachine adds offset gaps to a machine's snapshot.
type recoveringMachine struct {
	*machine
	gaps map[chunk.Incarnation]chunk.Holes
}

func (m recoveringMachine) Snapshot() (_ raft.FSMSnapshot, err error) {
	if m.state, err = m.state.WithGaps(m.gaps); err != nil {
		return nil, err
	}
	return m.machine.Snapshot()
}

// offlineMachine returns a machine without subscribers, and a pointer to the error with which it fails.
func offlineMachine() (*machine, *error) {
	failed := new(error)
	return &machine{view: newView(), failed: func(err error) { *failed = err }, state: catalog.New()}, failed
}

// Replay returns the catalog after all entries in a store, committed or not.
func Replay(s *raftstore.Store) (*catalog.State, error) {
	m, failed := offlineMachine()
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("list catalog snapshots: %w", err)
	}
	first := uint64(1)
	if len(snapshots) > 0 {
		_, source, err := s.Snapshots.Open(snapshots[0].ID)
		if err == nil {
			err = m.Restore(source)
		}
		if err != nil {
			return nil, fmt.Errorf("read catalog snapshot: %w", err)
		}
		first = snapshots[0].Index + 1
	}
	last, err := s.Logs.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read raft log: %w", err)
	}
	for index := first; index <= last; index++ {
		var entry raft.Log
		if err := s.Logs.GetLog(index, &entry); err != nil {
			return nil, fmt.Errorf("read raft log at index %d: %w", index, err)
		}
		m.Apply(&entry)
	}
	return m.state, *failed
}

// StoredServers returns raft's latest configuration in a store, committed or not.
func StoredServers(s *raftstore.Store) ([]raft.Server, error) {
	m, _ := offlineMachine()
	_, transport := raft.NewInmemTransport("reader")
	config := raft.DefaultConfig()
	config.LocalID = "reader"
	config.Logger = hclog.NewNullLogger()
	config.NoSnapshotRestoreOnStart = true
	stored, err := raft.GetConfiguration(config, m, s.Logs, raft.NewInmemStore(), s.Snapshots, transport)
	if err != nil {
		return nil, fmt.Errorf("read raft's voters: %w", err)
	}
	return stored.Servers, nil
}
