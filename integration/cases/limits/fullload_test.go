//go:build cases

package limits

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A full load must not look like a fault. Publishers send as fast as they can beside a busy loop,
// and retention deletes segments all the time. FULL_LOAD says for how long.
func TestFullLoad_movesNoLeaderAndRaisesNoAlarm(t *testing.T) {
	length, err := time.ParseDuration(os.Getenv("FULL_LOAD"))
	if err != nil {
		t.Skip("runs in make long STEP=full-load")
	}
	cluster := harness.StartCluster(t, 3)
	c := &rig.LoadedCluster{T: t, Cluster: cluster}
	c.CreateWith(map[string]string{"max-length-bytes": "500000000", "stream-max-segment-size-bytes": "50000000"})
	busy := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
	if err := busy.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = busy.Wait() })
	var loads []*harness.Command
	for i, s := range c.Streams {
		n := cluster.Nodes[i]
		c.Move(s, n)
		c.Level(s)
		loads = append(loads, harness.StartCommand(t, nil, "bench", "produce", s.Name, "--stream", n.Stream, "--size", "1024", "--time", length.String(), "--timeout", "1m"))
	}
	leaders := func() (text string) {
		for _, s := range c.Streams {
			now := c.Stats(cluster.Nodes[0], s)
			text += fmt.Sprintf("%s: %s in epoch %d; ", s.Name, now.Leader, now.Epoch)
		}
		return text + fmt.Sprint("metadata: term ", rig.GetJSON[admin.Cluster](t, cluster.Nodes[0], "/api/v1/cluster").Term)
	}
	before, looks := leaders(), 0
	for end, tick := time.Now().Add(length), time.Tick(time.Second); (<-tick).Before(end); looks++ {
		n := cluster.Nodes[looks%len(cluster.Nodes)]
		if problems := rig.GetJSON[admin.Cluster](t, n, "/api/v1/cluster").Problems; len(problems) > 0 {
			t.Errorf("after %d s, %s reports %q", looks, n.Name, problems)
		}
	}
	var messages uint64
	for i, load := range loads {
		if code := load.Wait(2 * time.Minute); code != 0 {
			t.Errorf("a publisher ended with %d: %s", code, load.Err())
		}
		messages += c.Stats(cluster.Nodes[i], c.Streams[i]).NextOffset
	}
	if after := leaders(); after != before {
		t.Errorf("leaders moved\nfrom %s\n  to %s", before, after)
	}
	alarm := regexp.MustCompile(`(?m)^.*\[(WARN|ERROR)\].*(disk|alarm).*$`)
	for _, n := range cluster.Nodes {
		if line := alarm.FindString(n.Log()); line != "" {
			t.Errorf("%s logged: %s", n.Name, line)
		}
	}
	t.Logf("FIGURE full load: %d messages of 1 KiB in %v beside a busy loop, and %d looks at the status", messages, length, looks)
}
