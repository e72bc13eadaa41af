package replication

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// A follower catches up from a disk that stalls. The leader confirms meanwhile, and feeds the
// follower once the disk answers.
func TestCluster_catchUpDelaysNoConfirm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(f *fixture) {
			f.fs = vfstest.NewCold(f.fs)
			f.cache = 256 << 10
		})
		c.link("n3", false)
		l := c.lead(1, "n1", "n2")
		p := l.declare("")
		for id := range uint64(100) {
			l.publish(p, message{id: id + 1, body: strings.Repeat("x", 30_000)})
		}
		disk := l.fs.(*vfstest.Cold)
		disk.Empty()
		resume := disk.Stall()
		defer resume()
		c.link("n3", true)
		synctest.Wait()
		l.publish(p, message{id: 101, body: "live"})
		if tail := c.nodes["n3"].replica.Stats().Log.Tail; tail.LSN > 0 {
			t.Fatalf("the follower has got %s without the disk", tail)
		}
		resume()
		c.agree(l, "n1", "n2", "n3")
	})
}

// Retention deletes the chunks for which a follower's read waits. A gap would tell the follower that
// they held no messages. It must restart its log at the leader's start.
func TestCluster_overtakenReadIsNoGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(f *fixture) {
			f.fs = vfstest.NewCold(f.fs)
			f.cache = 256 << 10
			f.stream.Settings.Log.SegmentBytes = 256 << 10
		})
		c.link("n3", false)
		l := c.lead(1, "n1", "n2")
		p := l.declare("")
		for id := range uint64(40) {
			l.publish(p, message{id: id + 1, body: strings.Repeat("x", 30_000)})
		}
		c.mu.Lock()
		c.drops = func(m *protocol.Message) bool {
			if m.Kind == protocol.MsgChunk && m.Compacted != nil {
				t.Errorf("the leader has sent a gap before chunk %d", m.Chunk.LSN)
			}
			return false
		}
		c.mu.Unlock()
		disk := l.fs.(*vfstest.Cold)
		disk.Empty()
		resume := disk.Stall()
		defer resume()
		c.link("n3", true)
		synctest.Wait()

		settings := l.stream.Settings
		settings.RetainBytes = 512 << 10
		l.replica.SetSettings(settings)
		synctest.Wait()
		resume()
		time.Sleep(time.Minute) // the leader begins another session
		if kept := len(l.records()); kept == 40 {
			t.Fatal("retention has deleted nothing")
		}
		c.agree(l, "n3")
	})
}
