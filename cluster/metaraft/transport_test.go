package metaraft

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A follower refuses appends when its disk fails. The leader must keep sending.
func TestTransport_survivesRefusedAppends(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listen := func() *raft.NetworkTransport {
		transport, err := raft.NewTCPTransportWithConfig("127.0.0.1:0", nil, &raft.NetworkTransportConfig{
			MaxPool: connectionsPerNode, Timeout: rpcTimeout, MaxRPCsInFlight: appendsInFlight, Logger: hclog.NewNullLogger(),
		})
		must(err)
		t.Cleanup(func() { _ = transport.Close() })
		return transport
	}
	sender, follower := listen(), listen()
	config, store := raft.DefaultConfig(), raft.NewInmemStore()
	config.LocalID = "n1"
	config.Logger = hclog.NewNullLogger()
	config.HeartbeatTimeout = 50 * time.Millisecond
	config.LeaderLeaseTimeout = 50 * time.Millisecond
	leader, err := raft.NewRaft(config, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), sender)
	must(err)
	defer leader.Shutdown()
	must(leader.BootstrapCluster(raft.Configuration{Servers: []raft.Server{
		{ID: "n1", Address: sender.LocalAddr()}, {ID: "n2", Address: follower.LocalAddr(), Suffrage: raft.Nonvoter},
	}}).Error())

	deadline := time.After(30 * time.Second)
	for appends := 0; appends < 200; {
		select {
		case call := <-follower.Consumer():
			request := call.Command.(*raft.AppendEntriesRequest)
			if len(request.Entries) > 0 {
				appends++
			}
			// The follower accepts enough for a pipeline to start. Then it refuses while more entries wait.
			refuses := appends%4 == 0
			for i := 0; refuses && i < 5; i++ {
				must(leader.Apply(nil, 0).Error())
			}
			call.Respond(&raft.AppendEntriesResponse{Term: request.Term, LastLog: request.PrevLogEntry, Success: !refuses, NoRetryBackoff: true}, nil)
			if len(request.Entries) == 0 {
				must(leader.Apply(nil, 0).Error())
			}
		case <-deadline:
			t.Fatalf("the leader has stopped sending entries after %d appends", appends)
		}
	}
}

func TestAppendInParts(t *testing.T) {
	for name, row := range map[string]struct {
		sizes   []int
		refused int // the part that the follower refuses, counted from 1
		want    string
	}{
		"a heartbeat":   {nil, 0, "[after 10/1: 0, commit 99]"},
		"small entries": {[]int{1, 2, 3}, 0, "[after 10/1: 3, commit 99]"},
		"large entries": {[]int{3 << 20, 1 << 19, 1 << 19, 1}, 0, "[after 10/1: 1, commit 11 after 11/2: 2, commit 13 after 13/4: 1, commit 99]"},
		"a refusal":     {[]int{1 << 20, 1 << 20, 1 << 20}, 2, "[after 10/1: 1, commit 11 after 11/2: 1, commit 12]"},
	} {
		args := &raft.AppendEntriesRequest{PrevLogEntry: 10, PrevLogTerm: 1, LeaderCommitIndex: 99}
		for i, size := range row.sizes {
			args.Entries = append(args.Entries, &raft.Log{Index: uint64(11 + i), Term: uint64(2 + i), Data: make([]byte, size)})
		}
		var resp raft.AppendEntriesResponse
		var parts []string
		err := appendInParts(args, &resp, func(part *raft.AppendEntriesRequest) error {
			parts = append(parts, fmt.Sprintf("after %d/%d: %d, commit %d", part.PrevLogEntry, part.PrevLogTerm, len(part.Entries), part.LeaderCommitIndex))
			resp.Success = len(parts) != row.refused
			return nil
		})
		if got := fmt.Sprint(parts); err != nil || got != row.want || resp.Success != (row.refused == 0) {
			t.Errorf("%s: %s, success %v, %v; want %s", name, got, resp.Success, err, row.want)
		}
	}
}
