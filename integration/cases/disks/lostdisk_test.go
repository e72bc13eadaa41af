//go:build cases

package disks

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// These tests remove or replace the files of a running node.

// lostDisk is a node with one publisher, which sends one message at a time and counts the confirms.
type lostDisk struct {
	*rig.NumberedNode
	pub       *client.Publisher
	confirmed atomic.Int64
}

func newLostDisk(t *testing.T, dir string, args ...string) *lostDisk {
	t.Helper()
	d := &lostDisk{NumberedNode: &rig.NumberedNode{T: t, Node: harness.StartIn(t, dir, args...), Next: map[string]int{}}}
	d.Connect()
	d.Create("orders")
	d.Publish("orders", 100)
	var err error
	d.pub, err = d.Conn.DeclarePublisher(d.Context(), client.PublisherConfig{
		Stream: "orders", Confirmed: func(ids []uint64) { d.confirmed.Add(int64(len(ids))) },
	})
	harness.Must(t, err)
	return d
}

// send publishes a message without waiting for its confirm.
func (d *lostDisk) send() {
	_, err := d.pub.Publish(rig.NumberedMessage(d.Next["orders"]))
	if err == nil {
		err = d.pub.Flush()
	}
	if err == nil {
		d.Next["orders"]++
	}
}

// wantFailed waits until all of the node's reports say that its disk has failed, and name the
// cause.
func (d *lostDisk) wantFailed(words string) {
	d.T.Helper()
	begin := time.Now()
	rig.Eventually(d.T, "the node is not ready", func() bool {
		answer := d.Node.Request("GET", "/readyz", nil)
		return answer.Status == 503 && strings.Contains(answer.Body, words)
	})
	d.T.Logf("FIGURE lost disk: not ready after %d ms; goal 2000 ms", time.Since(begin).Milliseconds())
	var s admin.Status
	harness.Must(d.T, d.Node.Call("GET", "/api/v1/status", nil, &s))
	if !strings.Contains(s.Disk.Failed, words) {
		d.T.Errorf("status says of the disk: %q, want %q", s.Disk.Failed, words)
	}
	wantMetric(d.NumberedNode, "millrace_disk_failed", 1)
	for _, args := range [][]string{{"status"}, {"check", "disk"}, {"check", "cluster"}} {
		if outcome := d.Node.Run(d.T, args...); outcome.Code == 0 || !strings.Contains(outcome.Text(), words) {
			d.T.Errorf("want a failure with %q: %v", words, outcome)
		}
	}
	if !d.logged("the disk has failed", words) {
		d.T.Error("the log does not say that the disk has failed")
	}
}

// logged tells whether the node's log has all of these words.
func (d *lostDisk) logged(words ...string) bool {
	log := d.Node.Log()
	return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(log, w) })
}

// wantWell waits until the node says that all is well.
func (d *lostDisk) wantWell() {
	d.T.Helper()
	rig.Eventually(d.T, "the node is ready", func() bool {
		return d.Node.Request("GET", "/readyz", nil).Status == 200
	})
	wantMetric(d.NumberedNode, "millrace_disk_failed", 0)
}

// loss is a way to take files from a running node.
type loss struct {
	lose func(d *lostDisk)
	back func(d *lostDisk) // nil: they are lost for good
	says string
}

// removed removes what a pattern finds in the data directory.
func removed(pattern string) func(*lostDisk) {
	return func(d *lostDisk) {
		d.T.Helper()
		found, err := filepath.Glob(filepath.Join(d.Node.DataDir, pattern))
		if err != nil || len(found) == 0 {
			d.T.Fatalf("nothing is at %s: %v", pattern, err)
		}
		for _, name := range found {
			harness.Must(d.T, os.RemoveAll(name))
		}
	}
}

// moved moves one thing in the data directory, or all of it (""), away and back.
func moved(pattern, says string) loss {
	var from, to string
	return loss{
		lose: func(d *lostDisk) {
			d.T.Helper()
			found, err := filepath.Glob(filepath.Join(d.Node.DataDir, pattern))
			if err != nil || len(found) != 1 {
				d.T.Fatalf("at %s are %v: %v", pattern, found, err)
			}
			from = found[0]
			to = d.Node.DataDir + ".away"
			harness.Must(d.T, os.Rename(from, to))
		},
		back: func(d *lostDisk) { harness.Must(d.T, os.Rename(to, from)) },
		says: says,
	}
}

// covered mounts another disk over the data directory.
func covered() loss {
	return loss{
		lose: func(d *lostDisk) {
			if out, err := exec.Command("mount", "-t", "tmpfs", "tmpfs", d.Node.DataDir).CombinedOutput(); err != nil {
				d.T.Skipf("mounting takes root: %v: %s", err, out)
			}
			d.T.Cleanup(func() { _ = exec.Command("umount", "-l", d.Node.DataDir).Run() })
		},
		// The unmount is lazy, because the running node may be looking for its files there.
		back: func(d *lostDisk) { harness.Must(d.T, exec.Command("umount", "-l", d.Node.DataDir).Run()) },
		says: "data directory",
	}
}

// copied replaces the data directory with an exact copy.
func copied() loss {
	away := moved("", "data directory")
	return loss{
		lose: func(d *lostDisk) {
			away.lose(d)
			harness.Must(d.T, exec.Command("cp", "-a", d.Node.DataDir+".away", d.Node.DataDir).Run())
		},
		back: func(d *lostDisk) {
			harness.Must(d.T, os.RemoveAll(d.Node.DataDir))
			away.back(d)
		},
		says: away.says,
	}
}

// A node confirms no message that it wrote to a lost file, and all its reports name the failure. If
// the files are put back, the next start finds every confirmed message.
func TestLostDisk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]loss{
		"emptied":           {removed("*"), nil, "data directory"},
		"away":              moved("", "data directory"),
		"replaced":          copied(),
		"covered":           covered(),
		"metadata removed":  {removed("raft"), nil, "raft.db"},
		"metadata away":     moved("raft", "raft.db"),
		"streams removed":   {removed("streams"), nil, "stream orders"},
		"one stream's away": moved("streams/*", "stream orders"),
		"one file removed":  {removed("streams/*/*.seg"), nil, "stream orders"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newLostDisk(t, filepath.Join(t.TempDir(), "data"))
			c.lose(d)
			if c.says != "raft.db" { // messages go on until the node has looked
				d.send()
			}
			d.wantFailed(c.says)
			if n := d.confirmed.Load(); n > 0 {
				t.Errorf("I10: %d messages were confirmed without a file", n)
			}
			if c.back == nil {
				return
			}
			c.back(d)
			d.Restart(func() { d.Node.Stop() })
			d.wantWell()
			_, d.Next["orders"] = d.Stats("orders")
			if d.Next["orders"] < 100 {
				t.Errorf("V1: %d messages are there, 100 were confirmed", d.Next["orders"])
			}
			d.Read("orders", rig.FromFirst)
			d.Publish("orders", 10)
		})
	}
}

// A running node rewrites the lost files that it can rebuild from memory, and publishers notice
// nothing.
func TestLostDisk_mends(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*lostDisk){
		"journal":  removed("journal"),
		"identity": removed("node.json"),
		"MANIFEST": removed("streams/*/MANIFEST"),
		"the rest": removed("quarantine"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newLostDisk(t, filepath.Join(t.TempDir(), "data"))
			lose(d)
			d.Publish("orders", 3*rig.UnitMessages)
			rig.Eventually(t, "what the next start needs is there", func() bool {
				for _, file := range []string{"journal/JOURNAL", "node.json"} {
					if _, err := os.Stat(filepath.Join(d.Node.DataDir, file)); err != nil {
						return false
					}
				}
				return true
			})
			d.Restart(d.Node.Kill)
			d.Read("orders", rig.FromFirst)
			d.Publish("orders", 10)
		})
	}
}

// A node that has lost everything says in its log and its status that it starts without data. It no
// longer says so after the next restart.
func TestLostDisk_beginsAnew(t *testing.T) {
	t.Parallel()
	d := newLostDisk(t, filepath.Join(t.TempDir(), "data"))
	d.Restart(func() { d.Node.Stop() })
	wantEmpty := func(want bool) {
		t.Helper()
		status := d.Node.Run(t, "status")
		logged := strings.Contains(d.Node.LogSinceStart(), "the node begins anew")
		if told := strings.Contains(status.Text(), "the node started with an empty data directory"); status.Code != 0 || told != want || logged != want {
			t.Errorf("logged: %v; %v", logged, status)
		}
	}
	wantEmpty(false)
	d.Restart(func() {
		removed("*")(d)
		d.Node.Stop()
	})
	wantEmpty(true)
}
