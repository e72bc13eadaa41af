//go:build cases

package disks

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// hindrance keeps a running node from creating or writing files. It removes none.
type hindrance struct {
	begin, end func(d *lostDisk)
	says       string
}

// readOnly mounts the data directory over itself, read-only.
func readOnly() hindrance {
	mount := func(d *lostDisk, args ...string) {
		if out, err := exec.Command("mount", append(args, d.Node.DataDir)...).CombinedOutput(); err != nil {
			d.T.Fatalf("mount %v: %v: %s", args, err, out)
		}
	}
	return hindrance{
		begin: func(d *lostDisk) {
			mount(d, "--bind", d.Node.DataDir)
			d.T.Cleanup(func() { _ = exec.Command("umount", "-l", d.Node.DataDir).Run() })
			mount(d, "-o", "remount,bind,ro")
		},
		end:  func(d *lostDisk) { mount(d, "-o", "remount,bind,rw") },
		says: "read-only file system",
	}
}

// noDescriptors keeps the node from opening more files.
func noDescriptors() hindrance {
	var was unix.Rlimit
	return hindrance{
		begin: func(d *lostDisk) {
			harness.Must(d.T, unix.Prlimit(d.Node.PID(), unix.RLIMIT_NOFILE, nil, &was))
			// With a limit of 0, a descriptor that the node closes later can't be used again either.
			harness.Must(d.T, unix.Prlimit(d.Node.PID(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 0, Max: was.Max}, nil))
		},
		end:  func(d *lostDisk) { harness.Must(d.T, unix.Prlimit(d.Node.PID(), unix.RLIMIT_NOFILE, &was, nil)) },
		says: "too many open files",
	}
}

// noInodes fills a disk with empty files.
func noInodes() hindrance {
	ballast := func(d *lostDisk) string { return filepath.Join(filepath.Dir(d.Node.DataDir), "ballast") }
	return hindrance{
		begin: func(d *lostDisk) {
			harness.Must(d.T, os.Mkdir(ballast(d), 0o700))
			for i := 0; ; i++ {
				f, err := os.Create(filepath.Join(ballast(d), fmt.Sprint(i)))
				if err != nil {
					return
				}
				harness.Must(d.T, f.Close())
			}
		},
		end:  func(d *lostDisk) { harness.Must(d.T, os.RemoveAll(ballast(d))) },
		says: "no space left on device",
	}
}

// A node that can't create its files confirms nothing that it can't keep. It says why, and recovers
// by itself when the fault ends.
func TestBrokenDisk(t *testing.T) {
	t.Parallel()
	for name, h := range map[string]hindrance{
		"read-only": readOnly(), "no descriptors": noDescriptors(), "no inodes": noInodes(),
	} {
		t.Run(name, func(t *testing.T) {
			if name == "no inodes" {
				harness.LongCase(t)
			}
			t.Parallel()
			d := newLostDisk(t, filepath.Join(rig.SmallDisk(t, "64m,nr_inodes=200"), "data"), "--disk-free-min", "0")
			h.begin(d)
			for range 2 * rig.UnitMessages { // a new file is needed
				d.send()
			}
			h.seen(d)
			h.end(d)
			d.wantWell()
			d.Conn.Abort()
			d.Connect()
			_, next := d.Stats("orders")
			if least := 100 + int(d.confirmed.Load()); next < least {
				t.Errorf("V1: %d messages are there, %d were confirmed", next, least)
			}
			pub, err := d.Conn.DeclarePublisher(d.Context(), client.PublisherConfig{Stream: "orders"})
			harness.Must(t, err)
			_, err = pub.Publish(rig.NumberedMessage(next))
			harness.Must(t, err)
			harness.Must(t, pub.Drain(d.Context()))
		})
	}
}

// seen waits until the node logs that its disk has failed. The test can't ask, because the node has
// no descriptor for a connection.
func (h hindrance) seen(d *lostDisk) {
	d.T.Helper()
	if h.says != "too many open files" {
		d.wantFailed(h.says)
		return
	}
	rig.Eventually(d.T, "the log says that the disk has failed", func() bool { return d.logged("the disk has failed", h.says) })
}
