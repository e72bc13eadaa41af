package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Both ways to ask the kernel see an evicted part of a real file, and neither brings it back.
func TestCached_seesAnEviction(t *testing.T) {
	const part = 4 << 20 // larger than the kernel's largest folio
	file, err := os.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.Write(make([]byte, 3*part)); err != nil {
		t.Fatal(err)
	}
	if err := file.Sync(); err != nil {
		t.Fatal(err)
	}
	fd := file.Fd()
	if err := unix.Fadvise(int(fd), part, part, unix.FADV_DONTNEED); err != nil {
		t.Fatal(err)
	}
	if mappedAsCached(fd, part, part) {
		t.Skip("this file system keeps its pages")
	}
	counts := countedAsCached(fd, 0, 1) // false without cachestat
	for _, c := range []struct {
		name   string
		off, n int64
		want   bool
	}{
		{"before", 0, part, true},
		{"across a page's end", 4095, 2, true},
		{"the first evicted byte", part - 10, 11, false},
		{"the last evicted byte", 2*part - 1, 10, false},
		{"around", 0, 3 * part, false},
		{"after", 2 * part, part, true},
		{"inside, after all these questions", part, 1, false},
	} {
		if got := countedAsCached(fd, c.off, c.n); got != (c.want && counts) {
			t.Errorf("%s: countedAsCached is %t", c.name, got)
		}
		if got := mappedAsCached(fd, c.off, c.n); got != c.want {
			t.Errorf("%s: mappedAsCached is %t", c.name, got)
		}
	}
}
