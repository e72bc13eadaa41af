package integration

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
)

// A data directory that goes wrong below a running node.

// lostDisk is a node with one publisher, which has one message confirmed after the
// other, and keeps count.
type lostDisk struct {
	*retained
	pub       *client.Publisher
	confirmed atomic.Int64
}

func newLostDisk(t *testing.T, dir string, args ...string) *lostDisk {
	t.Helper()
	d := &lostDisk{retained: &retained{t: t, node: harness.StartIn(t, dir, args...), next: map[string]int{}}}
	d.connect()
	d.create("orders")
	d.publish("orders", 100)
	var err error
	d.pub, err = d.conn.DeclarePublisher(d.context(), client.PublisherConfig{
		Stream: "orders", Confirmed: func(ids []uint64) { d.confirmed.Add(int64(len(ids))) },
	})
	d.must(err)
	return d
}

// send publishes a message without waiting for its confirm.
func (d *lostDisk) send() {
	_, err := d.pub.Publish(message(d.next["orders"]))
	if err == nil {
		err = d.pub.Flush()
	}
	if err == nil {
		d.next["orders"]++
	}
}

// wantFailed waits until the node says everywhere that its disk has failed, with
// words that name what is wrong.
func (d *lostDisk) wantFailed(words string) {
	d.t.Helper()
	begin := time.Now()
	eventually(d.t, "the node is not ready", func() bool {
		status, body, err := d.node.Ask("GET", "/readyz")
		return err == nil && status == 503 && strings.Contains(string(body), words)
	})
	d.t.Logf("FIGURE lost disk: not ready after %d ms; goal 2000 ms", time.Since(begin).Milliseconds())
	var s admin.Status
	d.must(d.node.Call("GET", "/api/v1/status", nil, &s))
	if !strings.Contains(s.Disk.Failed, words) {
		d.t.Errorf("status says of the disk: %q, want %q", s.Disk.Failed, words)
	}
	d.wantMetric("millrace_disk_failed", 1)
	for _, args := range [][]string{{"status"}, {"check", "disk"}, {"check", "cluster"}} {
		if code, said := command(d.t, d.node, args...); code == 0 || !strings.Contains(said, words) {
			d.t.Errorf("millrace %v: exit %d: %s", args, code, said)
		}
	}
	if !d.logged("the disk has failed", words) {
		d.t.Error("the log does not say that the disk has failed")
	}
}

// logged tells whether the node's log has all of these words.
func (d *lostDisk) logged(words ...string) bool {
	log := d.node.Log()
	return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(log, w) })
}

// wantWell waits until the node says that all is well.
func (d *lostDisk) wantWell() {
	d.t.Helper()
	eventually(d.t, "the node is ready", func() bool {
		status, _, err := d.node.Ask("GET", "/readyz")
		return err == nil && status == 200
	})
	d.wantMetric("millrace_disk_failed", 0)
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
		d.t.Helper()
		found, err := filepath.Glob(filepath.Join(d.node.DataDir, pattern))
		if err != nil || len(found) == 0 {
			d.t.Fatalf("nothing is at %s: %v", pattern, err)
		}
		for _, name := range found {
			d.must(os.RemoveAll(name))
		}
	}
}

// moved moves one thing in the data directory, or all of it (""), away and back.
func moved(pattern, says string) loss {
	var from, to string
	return loss{
		lose: func(d *lostDisk) {
			d.t.Helper()
			found, err := filepath.Glob(filepath.Join(d.node.DataDir, pattern))
			if err != nil || len(found) != 1 {
				d.t.Fatalf("at %s are %v: %v", pattern, found, err)
			}
			from, to = found[0], d.node.DataDir+".away"
			d.must(os.Rename(from, to))
		},
		back: func(d *lostDisk) { d.must(os.Rename(to, from)) },
		says: says,
	}
}

// covered has another disk lie over the data directory.
func covered() loss {
	return loss{
		lose: func(d *lostDisk) {
			if out, err := exec.Command("mount", "-t", "tmpfs", "tmpfs", d.node.DataDir).CombinedOutput(); err != nil {
				d.t.Skipf("mounting takes root: %v: %s", err, out)
			}
			d.t.Cleanup(func() { _ = exec.Command("umount", "-l", d.node.DataDir).Run() })
		},
		back: func(d *lostDisk) { d.must(exec.Command("umount", d.node.DataDir).Run()) },
		says: "data directory",
	}
}

// copied has an exact copy in the place of the data directory.
func copied() loss {
	away := moved("", "data directory")
	return loss{
		lose: func(d *lostDisk) {
			away.lose(d)
			d.must(exec.Command("cp", "-a", d.node.DataDir+".away", d.node.DataDir).Run())
		},
		back: func(d *lostDisk) {
			d.must(os.RemoveAll(d.node.DataDir))
			away.back(d)
		},
		says: away.says,
	}
}

// TestLostDisk: nothing is confirmed that is written to files which nobody would find
// any more, and the node says so everywhere. Where the files are put back, a start
// finds everything that was confirmed.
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
				t.Errorf("%d messages were confirmed without a file", n)
			}
			if c.back == nil {
				return
			}
			c.back(d)
			d.restart(func() { d.node.Stop() })
			d.wantWell()
			_, d.next["orders"] = d.stats("orders")
			if d.next["orders"] < 100 {
				t.Errorf("%d messages are there, 100 were confirmed", d.next["orders"])
			}
			d.read("orders", fromFirst)
			d.publish("orders", 10)
		})
	}
}

// TestLostDisk_mends: what a running node can write anew from memory it does, and
// publishers notice nothing.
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
			d.publish("orders", 3*unitMessages)
			eventually(t, "what the next start needs is there", func() bool {
				for _, file := range []string{"journal/JOURNAL", "node.json"} {
					if _, err := os.Stat(filepath.Join(d.node.DataDir, file)); err != nil {
						return false
					}
				}
				return true
			})
			d.restart(d.node.Kill)
			d.read("orders", fromFirst)
			d.publish("orders", 10)
		})
	}
}

// TestLostDisk_beginsAnew: a node that has lost all says at its next start that it
// begins without data, in its log and its status, and no longer after a further one.
func TestLostDisk_beginsAnew(t *testing.T) {
	t.Parallel()
	d := newLostDisk(t, filepath.Join(t.TempDir(), "data"))
	d.restart(func() { d.node.Stop() })
	wantEmpty := func(want bool) {
		t.Helper()
		code, said := command(d.t, d.node, "status")
		logged := strings.Contains(d.node.LogSinceStart(), "the node begins anew")
		if told := strings.Contains(said, "empty when the node started"); code != 0 || told != want || logged != want {
			t.Errorf("status: exit %d: %s; logged: %v", code, said, logged)
		}
	}
	wantEmpty(false)
	d.restart(func() {
		removed("*")(d)
		d.node.Stop()
	})
	wantEmpty(true)
}
