package segstore

import (
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// twoDisks has streams/ on a disk of its own.
type twoDisks struct{ vfs.OS }

func onSecondDisk(name string) bool { return strings.Contains(name+"/", "/"+segfile.StreamsDir+"/") }

func (d twoDisks) Rename(from, to string) error {
	if onSecondDisk(from) != onSecondDisk(to) {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: syscall.EXDEV}
	}
	return d.OS.Rename(from, to)
}

func (twoDisks) FreeSpace(dir string) (uint64, error) {
	if onSecondDisk(dir) {
		return 2 << 30, nil
	}
	return 1 << 30, nil
}

// The store leaves lost+found alone, and keeps a second quarantine that a purge covers too.
func TestStore_streamsOnAnotherDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	stray := segfile.DirName("orders", testIncarnation) + ".old"
	for _, name := range []string{"lost+found", stray} {
		must(t, os.MkdirAll(path.Join(dir, segfile.StreamsDir, name), 0o700))
	}
	quarantined := path.Join(dir, segfile.StreamsDir, segfile.QuarantineDir, segfile.StreamsDir+"~"+stray+".0")
	for _, purges := range []bool{false, true} {
		s, err := NewStore(Options{Dir: dir, FS: twoDisks{}})
		must(t, err)
		if free, err := s.FreeSpace(); free != 2<<30 {
			t.Errorf("%d bytes are free for streams: %v", free, err)
		}
		if purges {
			must(t, s.quarantine.purge([]chunk.Incarnation{testIncarnation}))
		}
		must(t, s.Close())
		if _, err := os.Stat(quarantined); os.IsNotExist(err) != purges {
			t.Errorf("with a purge %v: %v", purges, err)
		}
	}
	_, err := os.Stat(path.Join(dir, segfile.StreamsDir, "lost+found"))
	must(t, err)
}
