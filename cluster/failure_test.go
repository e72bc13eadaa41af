package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/raftstore"
)

// brokenStore fails every write with err while that is set.
type brokenStore struct {
	raft.LogStore
	err atomic.Pointer[error]
}

var errDisk = errors.New("input/output error")

func breakStore(c *Cluster, err error) *brokenStore {
	s := &brokenStore{LogStore: c.raft.Store().FailStop.LogStore}
	s.err.Store(&err)
	c.raft.Store().FailStop.LogStore = s // nothing is under way on an idle node
	return s
}

func (s *brokenStore) StoreLogs(logs []*raft.Log) error {
	if err := s.err.Load(); err != nil {
		return *err
	}
	return s.LogStore.StoreLogs(logs)
}

func (s *brokenStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// The node is told to stop, calls fail with the reason, reads go on.
func TestCluster_failedStoreStopsTheNode(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := open(t, t.TempDir(), newReplicas(newDisk(), 1))
		create(t, c, "s")
		breakStore(c, errDisk)
		err := c.CreateVHost(within(t), "", "v")
		if !errors.Is(err, metaraft.ErrFailed) || !errors.Is(err, errDisk) {
			t.Errorf("call: %v", err)
		}
		select {
		case <-c.Failed():
		case <-time.After(waitTimeout):
			t.Fatal("the node is not told to stop")
		}
		if err := c.Err(); !errors.Is(err, errDisk) || !strings.Contains(err.Error(), "store raft log") {
			t.Errorf("reason: %v", err)
		}
		if _, ok := c.View().Stream("/", "s"); !ok {
			t.Error("reads ended too")
		}
	})
}

// A command that this version does not know stops the node; nothing behind it
// is applied, and no snapshot is made of the state that lacks it.
func TestCluster_unknownCommandStopsTheNode(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		c := open(t, dir, newReplicas(newDisk(), 1))
		later := []byte(`{"v":1,"type":"stream.polish","at":1,"body":{}}`)
		if err := c.raft.Instance().Apply(later, time.Second).Error(); err != nil {
			t.Fatal(err)
		}
		<-c.Failed()
		if err := c.Err(); !errors.Is(err, catalog.ErrUnknownCommand) || !strings.Contains(err.Error(), "upgrade this node") {
			t.Errorf("reason: %v", err)
		}
		if err := c.CreateVHost(within(t), "", "v"); !errors.Is(err, metaraft.ErrFailed) {
			t.Errorf("call: %v", err)
		}
		if _, ok := c.View().VHost("v"); ok {
			t.Error("a command behind the unknown one was applied")
		}
		if err := c.raft.Instance().Snapshot().Error(); err == nil {
			t.Error("a snapshot without the unknown command")
		}
		c.Close()
		// The next start meets it again and says so.
		if c, err := Open(context.Background(), Config{Dir: dir, Node: "n1", Fencer: newReplicas(newDisk(), 1)}); !errors.Is(err, catalog.ErrUnknownCommand) {
			t.Errorf("the next start: %v", err)
			if err == nil {
				c.Close()
			}
		}
	})
}

// Raft on the same store with other timing: the view stays, nothing is told
// twice, calls go on. This is what precedes a second voter.
func TestReopen_keepsAll(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := open(t, t.TempDir(), newReplicas(newDisk(), 1))
		for i := range 5 {
			create(t, c, fmt.Sprintf("s%d", i))
		}
		told := 0
		seen := c.View().Version()
		cancel := c.Subscribe(func([]catalog.Change) {
			told++
			if v := c.View().Version(); v < seen {
				t.Errorf("the view went back from %d to %d", seen, v)
			} else {
				seen = v
			}
		})
		view := c.View()
		if err := c.raft.Reopen(); err != nil {
			t.Fatal(err)
		}
		if c.View() != view {
			t.Error("the view moved")
		}
		create(t, c, "after")
		if err := c.DeleteStream(within(t), "/", "s0", ForGood); err != nil {
			t.Fatal(err)
		}
		cancel()
		if n := c.View().StreamCount(); n != 5 || told < 2 {
			t.Errorf("%d streams, told %d times", n, told)
		}
		if s, _ := c.View().Stream("/", "s1"); s.Epoch != 1 {
			t.Errorf("a reopening of the metadata cost stream s1 its epoch: %d", s.Epoch)
		}
	})
}

// TestEnter_saysThatTheDiskIsFull: a start that waits for space on the node's own
// disk does not blame the others.
func TestEnter_saysThatTheDiskIsFull(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := open(t, t.TempDir(), newReplicas(newDisk(), 1))
		if lacks := c.local.WaitsFor(); strings.Contains(lacks, "disk") {
			t.Errorf("with space: %q", lacks)
		}
		s := breakStore(c, &fs.PathError{Op: "write", Path: raftstore.File, Err: syscall.ENOSPC})
		created := make(chan error, 1)
		go func() { created <- c.CreateVHost(within(t), "", "v") }()
		until(t, "the node waits for space", func() bool { return strings.Contains(c.local.WaitsFor(), "space on this node's disk") })
		s.err.Store(nil)
		if err := <-created; err != nil {
			t.Errorf("with space again: %v", err)
		}
	})
}
