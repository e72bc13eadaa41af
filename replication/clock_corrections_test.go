package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// Messages that were stamped by a clock that is behind stay for their max-age, although the power
// fails and the clock is corrected meanwhile. A damaged file of corrections keeps them too.
func TestRetention_correctionsOutlastAPowerLoss(t *testing.T) {
	for name, content := range map[string]string{"whole": "", "damaged": "rotten"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem := vfstest.NewMem()
				f := newFixture(t, mem, "/data", func(f *fixture) {
					f.config.Clocks = func() retention.Clocks {
						c := clocksOf(-thirtyDays)()
						c.Members = 3
						return c
					}
					f.stream.Settings.RetainAge = time.Hour
					f.stream.Settings.Log.MaxAge = time.Hour
				})
				f.lead(1)
				f.publish(f.declare(""), numbered(1, 10, 100)...)
				synctest.Wait()
				left := mem.Crash(vfstest.Policy{Writes: vfstest.KeepNone, Names: vfstest.KeepNone}, func(int) int { return 0 })
				f.stop()
				if content != "" {
					f.must(vfs.WriteFileSynced(left, "/data/CLOCK", []byte(content), 0o600))
				}
				var reported atomic.Bool
				f.config.Clocks = clocksOf(0, 0)
				f.config.CorrectionsFailed = func(err error) { reported.Store(errors.Is(err, retention.ErrCorrections)) }
				f = f.on(left)
				defer f.stop()
				f.lead(2)
				time.Sleep(59 * time.Minute)
				if n := len(f.records()); n != 10 || reported.Load() != (content != "") {
					t.Fatalf("%d records after 59 minutes; damage reported: %v", n, reported.Load())
				}
				time.Sleep(3 * time.Minute)
				synctest.Wait()
				if _, err := f.store.Corrections(); err != nil || len(f.records()) != 0 {
					t.Fatalf("%d records after 62 minutes; the file: %v", len(f.records()), err)
				}
			})
		})
	}
}

// Once a node has stopped, its owner may delete the directory or start another node in it.
func TestClose_waitsForAWriteOfTheCorrections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewFaulty(vfstest.NewMem())
		hang := make(chan struct{})
		disk.Add(vfstest.Rule{Ops: vfstest.OpWrite, Path: "CLOCK*", Fault: vfstest.Fault{Hang: hang}})
		f := newFixture(t, disk, "/data")
		f.node.time.file.save(retention.UnknownCorrections())
		synctest.Wait()
		if err := f.node.Close(f.context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Close returns %v while the write hangs", err)
		}
		select {
		case <-f.node.Stopped():
			t.Error("the node counts as stopped during the write")
		default:
		}
		close(hang)
		<-f.node.Stopped()
		if list, err := f.store.Corrections(); err != nil || len(list) == 0 {
			t.Errorf("the stopped node has left %v, %v", list, err)
		}
	})
}
