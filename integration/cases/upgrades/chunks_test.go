//go:build cases

package upgrades

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/wire"
)

// publishSubBatches sends four sub-batches of two messages in one frame. Each body is its offset.
func publishSubBatches(t *testing.T, n *harness.Node, first int) {
	t.Helper()
	conn := rig.Dial(t, n)
	defer conn.Close()
	p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "s", Reference: "p"})
	for i := first; err == nil && i < first+8; i += 2 {
		err = p.SendSubBatch(uint64(i+2), chunk.CompressionGzip, []byte(strconv.Itoa(i)), []byte(strconv.Itoa(i+1)))
	}
	if err != nil || p.Drain(t.Context()) != nil {
		t.Fatalf("publish: %v", err)
	}
}

// wantChunks reads a stream, and checks its messages and how many each chunk has.
func wantChunks(t *testing.T, n *harness.Node, stream string, want ...int) {
	t.Helper()
	conn := rig.Dial(t, n)
	defer conn.Close()
	sizes := make(chan int, 100)
	rig.Retry(t, rig.UsableWithin, func() error {
		_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{Stream: stream, Offset: wire.FromOffset(0), StoredChunks: true, Deliver: func(d *client.Delivery) {
			for r, err := range d.Records() {
				if err != nil || string(r.Message) != r.Offset.String() {
					t.Errorf("V2: offset %d holds %q: %v", r.Offset, r.Message, err)
				}
			}
			sizes <- int(d.Header.Records)
		}})
		return err
	})
	var got []int
	for range want {
		select {
		case size := <-sizes:
			got = append(got, size)
		case <-time.After(rig.UsableWithin):
			t.Fatalf("V10: %s has chunks of %v, want %v", n.Name, got, want)
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("M3: %s has chunks of %v, want %v", n.Name, got, want)
	}
}

// A node of release 0.2 never gets a chunk that it can't read, from a publisher or from a file.
func TestUpgrade_extendedChunksWaitForTheLastNode(t *testing.T) {
	t.Parallel()
	release, folder := harness.Release02, t.TempDir()
	c := release.StartCluster(t, 3, "MILLRACE_LEADERS__BALANCE=off")
	leader, last := c.Nodes[0], c.Nodes[2]
	upgrade := func(n *harness.Node) {
		n.Stop()
		if n.TryUpgrade() != nil {
			t.Fatal(n.LogSinceStart())
		}
	}
	byRelease := func(says string, args ...string) {
		t.Helper()
		command := exec.Command(release.Binary(t), append(args, "--addr", leader.HTTP)...)
		command.Env = []string{"MILLRACE_PROFILE=none"}
		if out, _ := command.CombinedOutput(); !strings.Contains(string(out), says) {
			t.Errorf("%v of release 0.2: want %q, got %s", args, says, out)
		}
	}
	upgrade(c.Nodes[1])
	upgrade(leader)
	rig.WantCommand(t, leader, "stream create s", 0, "")
	if got := c.Leader("s"); got != leader {
		rig.WantCommand(t, leader, "replica transfer s "+leader.Name, 0, "")
	}
	publishSubBatches(t, leader, 0)
	wantChunks(t, last, "s", 2, 2, 2, 2)
	const importGaps = "stream import ../../../backup/archive/testdata/v2.stream holes"
	rig.WantCommand(t, leader, importGaps, 4, `"n3" runs 0.2`)
	rig.WantCommand(t, leader, "stream describe holes", 3, "")
	rig.WantCommand(t, leader, "stream create later --initial-offset 5", 4, `"n3" runs 0.2`)
	rig.WantCommand(t, leader, "stream create s --initial-offset 5", 4, "with the same arguments")

	upgrade(last)
	rig.Eventually(t, "the leader raises its format", func() bool { return formatOf(t, leader) == journal.Newest.Version })
	publishSubBatches(t, leader, 8)
	wantChunks(t, last, "s", 2, 2, 2, 2, 8)
	rig.WantData(t, leader, "R3", importGaps, "imported 7 messages")

	now, old := filepath.Join(folder, "now"), filepath.Join(folder, "old")
	rig.WantData(t, leader, "R3", "stream export s "+now, "exported 16 messages")
	rig.WantData(t, leader, "R3", "stream import "+now+" now", "imported 16 messages")
	wantChunks(t, last, "now", 2, 2, 2, 2, 8)
	byRelease("the format has version 2", "stream", "import", now, "refused")
	byRelease("the format has version 2", "stream", "export", "holes", old+"-holes")
	byRelease("exported 16 messages", "stream", "export", "s", old)
	byRelease("imported 16 messages", "stream", "import", old, "old")
	wantChunks(t, last, "old", 2, 2, 2, 2, 2, 2, 2, 2)
}
