//go:build cases

package bucket

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

var (
	hugeLocalLimit  = []string{"--bucket-local-max-age", "6h"}
	defaultSegments = []string{"stream-max-segment-size-bytes", "500000000"}
)

// Three nodes take ten times the smallest disk, which belongs to a follower. No disk runs low, so no
// publisher is stopped, and a deleted stream is not purged.
func TestEviction_unequalDisks(t *testing.T) {
	t.Parallel()
	const smallest, batch = 32 * rig.MiB, 1000
	var dirs []string
	for _, size := range []int{4 * smallest, 2 * smallest, smallest} {
		dirs = append(dirs, filepath.Join(rig.SmallDisk(t, fmt.Sprint(size)), "data"))
	}
	config := folderStore(t)
	flags := slices.Concat(hugeLocalLimit, []string{"--disk-free-min", "4MiB", "--disk-free-min-percent", "0", "--bucket-interval", "200ms"})
	c := harness.StartClusterIn(t, dirs, saverFlags(config, flags...)...)
	s := saverOf(t, c.Nodes[0], config)
	for _, stream := range []string{"orders", "small", "deleted"} {
		s.create(stream, append(defaultSegments, "queue-leader-locator", "client-local")...)
		s.Publish(stream, 300)
	}
	s.run(0, "stream delete deleted --yes")
	for s.Next["orders"]*rig.MessageBytes < 10*smallest {
		for range 3 {
			s.Publish("orders", batch)
		}
		s.awaitSaved("orders") // so the store sustains the rate
		for _, n := range c.Nodes {
			if strings.Contains(n.Log(), "disk alarm") {
				t.Fatalf("%s has a disk alarm after %d messages", n.Name, s.Next["orders"])
			}
		}
	}
	harness.Must(t, readWhole(t.Context(), rig.Dial(t, c.Nodes[2]), "orders", 0, s.Next["orders"]))
	if evicted := s.Describe("small").History.Messages; evicted > 0 {
		t.Errorf("%d messages of the small stream have left the disks", evicted)
	}
	s.run(0, "stream undelete deleted")
}

// lowSaver has a saved stream of 10 MB in one unit. Its last message is too little for a part.
func lowSaver(t *testing.T, store testStore, flags ...string) (*saver, *rig.LowDisk) {
	d := rig.NewLowDisk(t, saverFlags(store.Config, flags...)...)
	s := saverOf(t, d.Node, store.Config)
	s.create("orders", defaultSegments...)
	s.Publish("orders", 10_000)
	s.awaitSaved("orders")
	s.Publish("orders", 1)
	s.awaitSaved("orders")
	return s, d
}

// An alarm during an outage ends by itself, although no further message can begin a new unit.
func TestEviction_endsAnAlarm(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	store := testStore{Config: server.Config, server: server}
	s, d := lowSaver(t, store, hugeLocalLimit...)
	start := store.stop(t)
	d.Leave(rig.AlarmBelow - rig.MiB)
	alarm := rig.AwaitProblem(t, s.Node, "disk_alarm")
	alarm.Names("bucket status")
	s.wantWhole(s.Node, "orders", 0)
	start()
	alarm.Ends()
	s.Restart(s.Node.Kill)
	s.wantWhole(s.Node, "orders", 0)
	if last := s.Read("orders", wire.OffsetSpec{Type: wire.OffsetLast}); last != 10_000 {
		t.Errorf("V10: the last chunk begins at %d", last)
	}
	s.Publish("orders", 1)
	s.awaitSaved("orders")
	s.run(0, "bucket verify --read")
}

// Another program fills the disk at once. Saved messages go, and a deleted stream stays.
func TestEviction_comesBeforeAPurge(t *testing.T) {
	t.Parallel()
	s, d := lowSaver(t, testStore{Config: folderStore(t)}, append(hugeLocalLimit, "--bucket-interval", "2s")...)
	s.create("deleted")
	s.Publish("deleted", 10)
	s.run(0, "stream delete deleted --yes")
	d.Leave(rig.LowBelow - rig.MiB)
	s.awaitSomeHistory("orders")
	s.run(0, "stream undelete deleted")
}

// Without a local limit, the bucket is only a backup.
func TestEviction_needsALocalLimit(t *testing.T) {
	t.Parallel()
	s, d := lowSaver(t, testStore{Config: folderStore(t)})
	d.Leave(rig.AlarmBelow - rig.MiB)
	rig.AwaitProblem(t, s.Node, "disk_alarm").Names("stream retention")
	time.Sleep(time.Second) // two intervals
	if evicted := s.Describe("orders").History.Messages; evicted > 0 {
		t.Errorf("%d messages have left the disk", evicted)
	}
}
