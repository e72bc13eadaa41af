//go:build unix

package objects_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
)

// Nodes with different user ids share a folder through its group. No other user gains access.
func TestFolder_sharedByAGroup(t *testing.T) {
	t.Parallel()
	group := os.Getgid()
	if os.Getuid() == 0 {
		group = 4242
	}
	for mode, want := range map[fs.FileMode]fs.FileMode{0o755: 0o700, 0o770: 0o770, 0o777: 0o770} {
		root := t.TempDir()
		must(t, os.Chown(root, -1, group))
		must(t, os.Chmod(root, mode))
		must(t, os.Mkdir(filepath.Join(root, "old"), 0o700))
		must(t, objectstest.Open(t, objects.Config{URL: "file://" + root}).Put(t.Context(), "old/new/key", nil))
		for name, want := range map[string]fs.FileMode{".uploads": want, "old": want, "old/new": want, "old/new/key": want &^ 0o111} {
			info, err := os.Stat(filepath.Join(root, name))
			must(t, err)
			got := int(info.Sys().(*syscall.Stat_t).Gid)
			if foreign := want&0o070 != 0 && got != group; foreign || info.Mode().Perm() != want {
				t.Errorf("in a folder of mode %v, %s has mode %v and group %d", mode, name, info.Mode(), got)
			}
		}
	}
}

// Only root may read lost+found, so a list must not enter it.
func TestFolder_skipsLostAndFound(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	must(t, os.Mkdir(filepath.Join(root, "lost+found"), 0o700))
	must(t, os.WriteFile(filepath.Join(root, "lost+found", "#12"), nil, 0o600))
	if got, err := keys(t.Context(), objectstest.Open(t, objects.Config{URL: "file://" + root}), "", "", 0); err != nil || len(got) > 0 {
		t.Errorf("the list has %q, %v", got, err)
	}
}
