package vfs

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestStatInode_takesNamesOfAnyLength(t *testing.T) {
	dir := t.TempDir()
	var want unix.Stat_t
	if err := errors.Join(os.WriteFile(dir+"/a", nil, 0o600), unix.Stat(dir+"/a", &want)); err != nil {
		t.Fatal(err)
	}
	for slashes := 1; slashes < 2*stackNameBytes; slashes++ {
		prefix := dir + strings.Repeat("/", slashes)
		var got unix.Statx_t
		if err := statInode(prefix+"a", &got); err != nil || got.Ino != want.Ino {
			t.Fatalf("%d bytes: inode %d (%v), want %d", len(prefix)+1, got.Ino, err, want.Ino)
		}
		if err := statInode(prefix+"ab", &got); !errors.Is(err, unix.ENOENT) {
			t.Fatalf("%d bytes: a missing file gives %v", len(prefix)+2, err)
		}
	}
}
