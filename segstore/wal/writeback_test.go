package wal

import (
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// Other calls wait for a slow write-back, and don't repeat it. They must not stop virtual time meanwhile.
func TestRelease_holdsUpOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		syncer := vfs.NewSyncer(1)
		defer syncer.Close()
		l, err := Open(Options{FS: vfstest.NewMem(), Syncer: syncer, DataDir: "data", FileBytes: loadFileBytes,
			WriteBack: func(chunk.Incarnation, iter.Seq2[*Record, error]) error {
				time.Sleep(time.Second)
				return nil
			}})
		if err == nil {
			err = l.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		l.Append(new(data(1, "message")), func(error) {})

		begin := time.Now()
		release := func() error { return l.Release(1) }
		var calls sync.WaitGroup
		for i, call := range []func() error{release, release, l.Start} {
			calls.Go(func() {
				err := call()
				if took := time.Since(begin); err != nil || took.Truncate(time.Second) != time.Second {
					t.Errorf("call %d returned %v after %s, want success after one write-back", i, err, took)
				}
			})
			synctest.Wait()
		}
		calls.Wait()
	})
}
