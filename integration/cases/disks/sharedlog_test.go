//go:build cases

package disks

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// losePower gives each stream 100 messages in its segment, and chunks of ten more in the shared log
// alone. With zeros the files keep their lengths, as ext4 may do.
func losePower(t *testing.T, n *harness.Node, zeros bool, chunks int, names ...string) (streams []*damagedStream) {
	t.Helper()
	for _, name := range names {
		r := &damagedStream{t: t, node: n, stream: name}
		conn := rig.Dial(t, n)
		harness.Must(t, conn.Create(t.Context(), name, nil))
		conn.Close()
		r.publish(10, 1000)
		streams = append(streams, r)
	}
	streams[0].stop()
	synced := map[string][]byte{}
	for _, r := range streams {
		file := r.files(".seg")[0]
		synced[file] = rig.ReadFile(t, file)
	}
	n.Restart()
	for range chunks {
		for _, r := range streams {
			r.publish(1, 1000)
		}
	}
	streams[0].waitForMark()
	n.Kill()
	for file, was := range synced {
		written := len(rig.ReadFile(t, file))
		harness.Must(streams[0].t, os.Truncate(file, int64(len(was))))
		if zeros {
			harness.Must(streams[0].t, os.Truncate(file, int64(written)))
		}
	}
	return streams
}

// move runs mv, which also moves a folder to another disk.
func move(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("mv", from, to).CombinedOutput(); err != nil {
		t.Fatalf("mv: %v: %s", err, out)
	}
}

// wantHealthy waits until status has no problem, and checks that the streams are whole and work.
func wantHealthy(t *testing.T, n *harness.Node, streams ...*damagedStream) {
	t.Helper()
	rig.Retry(t, rig.UsableWithin, func() error {
		if status := n.Run(t, "status"); status.Code != 0 {
			return errors.New(status.String())
		}
		return nil
	})
	for _, r := range streams {
		r.publish(1, 100)
		r.wantAll()
	}
}

// After a power loss, the disk has no space for one stream's newest messages. Only that stream waits.
func TestSharedLog_streamWaitsForSpace(t *testing.T) {
	t.Parallel()
	disk := rig.SmallDisk(t, "64m")
	n := harness.StartIn(t, filepath.Join(disk, "data"), "--disk-free-min", "0")
	other := newDamagedStream(t, n, "other")
	other.publish(1, 100)
	orders := losePower(t, n, false, 20, "orders")[0]
	f := &fullDisk{t: t, node: n, disk: disk}
	f.fill()
	harness.Must(t, harness.Truncate(f.ballast(), 100<<10))
	n.Restart()
	stopped := rig.AwaitProblem(t, n, "replica_stopped")
	if !strings.Contains(stopped.Text, "orders") || !strings.Contains(stopped.Text, "bytes of free space") {
		t.Errorf("status says: %s", stopped.Text)
	}
	other.wantAll()
	f.release()
	wantHealthy(t, n, orders, other)
}

// After a power loss, the disk has no byte left. The start says to move a folder off the disk.
func TestSharedLog_streamWaitsForItsFolder(t *testing.T) {
	t.Parallel()
	disk := rig.SmallDisk(t, "16m")
	n := harness.StartIn(t, filepath.Join(disk, "data"), "--disk-free-min", "0")
	other := newDamagedStream(t, n, "other")
	other.publish(1, 100)
	orders := losePower(t, n, false, 5, "orders")[0]
	log := filepath.Join(n.DataDir, "journal/WAL.0") // this file's space would be enough for the start
	harness.Must(t, os.Truncate(log, int64(len(bytes.TrimRight(rig.ReadFile(t, log), "\x00"))+100)))
	f := &fullDisk{t: t, node: n, disk: disk}
	f.fill()
	if err := n.TryRestart(); err == nil || !strings.Contains(n.LogSinceStart(), "move a stream's folder off the disk") {
		t.Fatalf("the start gives %v:\n%s", err, n.LogSinceStart())
	}
	dir, away := orders.dir(), filepath.Join(t.TempDir(), "away")
	move(t, dir, away)
	n.Restart()
	missing := rig.AwaitProblem(t, n, "folder_missing")
	if !strings.Contains(missing.Text, "orders ("+dir+")") {
		t.Errorf("status says: %s", missing.Text)
	}
	other.wantAll()
	f.release()
	move(t, away, dir)
	missing.Ends()
	wantHealthy(t, n, orders, other)
}

// A replica with peers does not wait for its folder.
func TestSharedLog_replicaIsFilledAgain(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	r := newDamagedStream(t, c.Nodes[0], "orders")
	r.publish(1, 100)
	harness.Must(t, c.AwaitLevel("orders"))
	lost := *r
	lost.node = c.Others(c.Leader("orders"))[1]
	lost.stop()
	lost.node.Restart()
	r.publish(3, 100)
	harness.Must(t, c.AwaitLevel("orders"))
	lost.node.Kill()
	harness.Must(t, os.RemoveAll(lost.dir()))
	lost.node.Restart()
	if !strings.Contains(lost.node.LogSinceStart(), "these streams wait") {
		t.Fatal("the shared log had no record of the stream")
	}
	wantHealthy(t, r.node, r)
	harness.Must(t, c.AwaitLevel("orders"))
	if retainedDirs, _ := filepath.Glob(filepath.Join(lost.node.DataDir, "journal/waiting.*")); len(retainedDirs) > 0 {
		t.Errorf("old records are left in %v", retainedDirs)
	}
}
