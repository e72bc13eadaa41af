package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// faulty puts a fixture on a disk that can be made to hang.
func faulty(f *fixture) { f.fs = vfstest.NewFaulty(f.fs) }

// hang blocks operations on a fixture's segments until the returned function is called.
func (f *fixture) hang(ops vfstest.Op) (release func()) {
	released := make(chan struct{})
	f.fs.(*vfstest.Faulty).Add(vfstest.Rule{Ops: ops, Path: "*.seg", Fault: vfstest.Fault{Hang: released}})
	release = sync.OnceFunc(func() { close(released) })
	f.t.Cleanup(release)
	return release
}

// Confirms follow the two followers, however long the leader's own sync takes (G5).
func TestSlowDisk_underTheLeader(t *testing.T) {
	c := newCluster(t, faulty)
	l := c.lead(1, "n1", "n2", "n3")
	p := l.declare("")
	release := l.hang(vfstest.OpSync)
	for i := range uint64(5) {
		l.publish(p, numbered(i, 1, 10)...)
	}
	release()
	c.agree(l, "n2", "n3")
}

// Both wait until the followers have the whole log, which the other's next chunk ends.
func TestSlowDisk_starvesNeitherMessagesNorCommits(t *testing.T) {
	c := newCluster(t, faulty)
	l := c.lead(1, "n1", "n2", "n3")
	p := l.declare("")
	release := l.hang(vfstest.OpSync)
	var stops atomic.Bool
	var groups sync.WaitGroup
	for g := range 20 {
		groups.Go(func() {
			for offset := chunk.Offset(1); !stops.Load(); offset++ {
				if err := <-l.beginOffsetCommit(fmt.Sprint(g), offset, ""); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range uint64(20) {
		l.publish(p, numbered(i, 1, 10)...)
	}
	stops.Store(true)
	groups.Wait()
	release()
	c.agree(l, "n2", "n3")
}

// Close may give up on an iteration that hangs. Stopped then tells when the store may be closed.
func TestClose_whileAnIterationHangs(t *testing.T) {
	var times vfs.Watch
	disk := vfstest.NewFaulty(vfstest.NewMem())
	f := newFixture(t, times.FS(disk), "data")
	f.lead(1)
	f.publish(f.declare(""), numbered(0, 1, 10)...)
	f.fs = disk
	release := f.hang(vfstest.OpWrite)
	f.replica.Publish(batchOf(f.declare(""), newCollector(), numbered(1, 1, 10)...))
	until(t, "the write hangs", func() bool {
		waiting, _, _ := times.Read()
		return waiting > overtakenAfter
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := f.node.Close(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Close returns %v", err)
	}
	select {
	case <-f.node.Stopped():
		t.Error("the node counts as stopped during an iteration")
	default:
	}
	release()
	<-f.node.Stopped()
	f.must(f.store.Close())
}
