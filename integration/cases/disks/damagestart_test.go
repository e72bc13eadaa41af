//go:build cases

package disks

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A node starts on a full disk. It either serves what it has, or says that it waits for space and
// starts when there is some. Confirmed messages stay unchanged in both cases.
func TestDamage_noSpaceAtStart(t *testing.T) {
	t.Parallel()
	disk := rig.SmallDisk(t, "24m")
	n := harness.StartIn(t, filepath.Join(disk, "data"), "--disk-free-min", "0")
	f := &fullDisk{t: t, node: n, disk: disk}
	r := newDamagedStream(t, n, "orders")
	r.publish(20, 1000)
	for _, how := range []string{"stopped", "killed"} {
		if how == "killed" {
			n.Kill()
		} else {
			r.stop()
		}
		before := contents(t, r.files(".seg"))
		f.fill()
		waits := n.Log()
		done := make(chan error, 1)
		go func() { done <- n.TryRestart() }()
		rig.Eventually(t, "the node starts or waits", func() bool { return len(done) == 1 || strings.Contains(n.Log()[len(waits):], "waits for space") })
		if len(done) == 0 {
			f.release()
		}
		if err := <-done; err != nil {
			t.Fatalf("%s: start: %v", how, err)
		}
		r.wantAll()
		n.Kill()
		for file, was := range before {
			if now, err := os.ReadFile(file); err != nil || !bytes.HasPrefix(now, was) && !bytes.HasPrefix(was, now) {
				t.Errorf("%s%s: %s was changed: %v", rig.IfAnswered("V20", err), how, filepath.Base(file), err)
			}
		}
		_ = os.Remove(f.ballast()) // unless that is done
		n.Restart()
		r.wantAll()
		r.publish(2, 100)
	}
	r.wantAll()
}

// A new node's directory has no space. The node leaves no partial state, and starts normally when
// space is free.
func TestDamage_noSpaceToBegin(t *testing.T) {
	t.Parallel()
	disk := rig.SmallDisk(t, "24m")
	f := &fullDisk{t: t, disk: disk}
	n := harness.StartIn(t, filepath.Join(t.TempDir(), "data"), "--disk-free-min", "0")
	n.Kill()
	n.DataDir = filepath.Join(disk, "data")
	f.fill()
	if err := n.TryRestart(); err == nil || n.ExitCode() != rig.ExitFailed || !strings.Contains(n.LogSinceStart(), "no space left on device") {
		t.Errorf("start: %v", err)
	}
	f.release()
	n.Restart()
	r := newDamagedStream(t, n, "orders")
	r.publish(2, 100)
	r.wantAll()
}

func contents(t *testing.T, files []string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(fmt.Errorf("keep what is there: %w", err))
		}
		all[file] = b
	}
	return all
}

// The default minimum of free space is larger than this whole disk.
func TestSmallDisk_startsWithoutAlarm(t *testing.T) {
	t.Parallel()
	n := harness.StartIn(t, rig.SmallDisk(t, "200m"), "MILLRACE_DISK__FREE_MIN=")
	n.Run(t, "check", "disk").Want(0)
}
