package vfs_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// Both writers add records to a log that they have not written. Some writes fail, and the page cache
// keeps nothing. No power loss at any moment changes a synced byte.
func TestLastPage_neverHarmsSyncedBytes(t *testing.T) {
	t.Parallel()
	const size = 100_000
	var appender vfs.Appender
	var overwriter vfs.Overwriter
	for name, writer := range map[string]struct {
		fileBytes int // at the start
		write     func(f vfs.File, b []byte, at int64) error
	}{
		"Appender": {100, func(f vfs.File, b []byte, at int64) error {
			_, err := appender.Write(f, [][]byte{b[:len(b)/3], b[len(b)/3:]}, at)
			if err != nil {
				_ = f.Truncate(at) // only writes fail here
			}
			return err
		}},
		"Overwriter": {size, func(f vfs.File, b []byte, at int64) error { return overwriter.Write(f, b, at, size) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			mem, random := vfstest.NewMem(), rand.NewChaCha8([32]byte{})
			faulty := vfstest.NewFaulty(mem)
			cold := vfstest.NewCold(faulty)
			old := bytes.Repeat([]byte("o"), writer.fileBytes)
			if err := vfs.WriteFileSynced(mem, "/log", old, 0o600); err != nil {
				t.Fatal(err)
			}
			f, err := cold.OpenFile("/log", os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			synced, seed := old[:100:100], uint64(0)
			crash := func(vfstest.Op, string) {
				for range 8 {
					seed++
					after := mem.Crash(vfstest.Policy{Writes: vfstest.KeepAny, Tears: vfstest.TearAny, Grown: true}, vfstest.Seeded(seed))
					if got, _ := vfs.ReadFile(after, "/log"); !bytes.HasPrefix(got, synced) {
						t.Fatalf("%s: seed %d changes one of %d synced bytes", name, seed, len(synced))
					}
				}
			}
			mem.Observe(crash)
			for i, length := range []int{10, 1, 700, 3284, 1, 4096, 5, 9000, 1, 600, 600, 3000, 4095, 2} {
				record := make([]byte, length)
				for _, fails := range []bool{true, false} {
					_, _ = random.Read(record) // never fails
					if fails && i%3 != 2 {
						continue
					}
					if fails {
						faulty.Add(vfstest.Rule{Ops: vfstest.OpWrite, Times: 1, Fault: vfstest.Fault{Err: syscall.ENOSPC, Short: 600}})
					}
					cold.Empty()
					time.Sleep(vfs.WrittenFor)
					if err := writer.write(f, record, int64(len(synced))); (err != nil) != fails {
						t.Fatalf("%s: record %d: %v", name, i, err)
					}
				}
				if err := f.Datasync(); err != nil {
					t.Fatal(err)
				}
				synced = append(synced, record...)
				if got, _ := f.Size(); got != int64(max(len(synced), writer.fileBytes)) {
					t.Fatalf("%s: the file has %d bytes, and the log %d", name, got, len(synced))
				}
			}
			crash(0, "")
		})
	}
}
