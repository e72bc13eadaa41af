//go:build !race

// The race detector makes sync.Pool drop items, so allocations can't be counted under it.

package vfs_test

import (
	"path"
	"runtime"
	"testing"

	"github.com/millrace/millrace/segstore/vfs"
)

func TestOS_writingAndSyncingAllocateNothing(t *testing.T) {
	f := create(t, vfs.OS{}, path.Join(t.TempDir(), "a"), "")
	s := vfs.NewSyncer(2)
	bufs := [][]byte{make([]byte, 100), make([]byte, 1000)}
	synced := make(chan error, 1)
	done := func(err error) { synced <- err }
	allocs := testing.AllocsPerRun(200, func() {
		_, err := f.WriteVAt(bufs, 0)
		must(t, err)
		s.Submit(f, done)
		must(t, <-synced)
	})
	must(t, s.Close())
	if allocs > 1 { // a pool may be emptied now and then
		t.Fatalf("%v allocations for a write and its sync", allocs)
	}
}

func TestOS_findingAFileAllocatesNothing(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("other systems copy the name to the heap")
	}
	f := create(t, vfs.OS{}, path.Join(t.TempDir(), "a"), "")
	if allocs := testing.AllocsPerRun(200, func() { must(t, f.Found()) }); allocs > 0 {
		t.Fatalf("%v allocations", allocs)
	}
}
