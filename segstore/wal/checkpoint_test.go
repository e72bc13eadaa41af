package wal

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

const (
	loadFileBytes   = 4 << 20
	loadRecordBytes = 16 << 10
	loadPause       = 10 * time.Millisecond
)

// A load appends six files' worth of records in virtual time. Every other one goes to the first stream.
type load struct {
	streams        int
	bytesPerSecond int
	// A write-back takes one sync, and the time for its bytes.
	sync               time.Duration
	diskBytesPerSecond int
}

type outcome struct {
	largestWriteBack int
	full             time.Duration // in total
}

// run plays the load. Unless early is set, only checkpoints write back.
func (c load) run(t *testing.T, early bool) (o outcome) {
	synctest.Test(t, func(t *testing.T) {
		syncer := vfs.NewSyncer(1)
		l, err := Open(Options{FS: vfstest.NewMem(), Syncer: syncer, DataDir: "data", FileBytes: loadFileBytes,
			WriteBack: func(_ chunk.Incarnation, records iter.Seq2[*Record, error]) error {
				bytes := 0
				for r := range records {
					bytes += len(r.Data)
				}
				o.largestWriteBack = max(o.largestWriteBack, bytes)
				time.Sleep(c.sync + time.Duration(bytes)*time.Second/time.Duration(c.diskBytesPerSecond))
				return nil
			}})
		if err == nil {
			err = l.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		if !early {
			l.busy.bytesMin = 4 * loadFileBytes
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { runCheckpoints(ctx, t, l) })
		interval := loadRecordBytes * time.Second / time.Duration(c.bytesPerSecond)
		r := Record{Kind: Bytes, Data: make([]byte, loadRecordBytes)}
		for i := range 6 * loadFileBytes / loadRecordBytes {
			r.Stream = chunk.Incarnation(1 + i%2*(i/2%c.streams))
			if !l.Append(&r, func(error) {}) {
				o.full += interval
			}
			time.Sleep(interval)
		}
		stop()
		running.Wait()
		_ = syncer.Close() // never fails
	})
	return o
}

func runCheckpoints(ctx context.Context, t *testing.T, l *Log) {
	for ctx.Err() == nil {
		switch progress, err := l.Checkpoint(); {
		case err != nil:
			t.Error(err)
			return
		case progress == Ahead:
			time.Sleep(loadPause)
		case progress == Idle:
			select {
			case <-l.Due():
			case <-ctx.Done():
			}
		}
	}
}

func TestCheckpoint_writesBackInSmallSteps(t *testing.T) {
	for _, streams := range []int{1, 4, 50} {
		c := load{streams: streams, bytesPerSecond: 3e6, sync: time.Millisecond, diskBytesPerSecond: 300e6}
		if o := c.run(t, true); o.largestWriteBack > 2*busyBytes || o.full > 0 {
			t.Errorf("%d streams: %+v", streams, o)
		}
	}
}

func TestCheckpoint_smallStepsLeaveTheLogFullNoLonger(t *testing.T) {
	var everFull bool
	for _, streams := range []int{1, 4, 100} {
		for _, c := range []load{
			{bytesPerSecond: 100e6, sync: time.Millisecond, diskBytesPerSecond: 300e6},
			{bytesPerSecond: 30e6, sync: 10 * time.Millisecond, diskBytesPerSecond: 50e6},
			{bytesPerSecond: 30e6, sync: 30 * time.Millisecond, diskBytesPerSecond: 20e6},
			{bytesPerSecond: 3e6, sync: time.Second, diskBytesPerSecond: 20e6},
		} {
			c.streams = streams
			t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
				with, without := c.run(t, true), c.run(t, false)
				everFull = everFull || without.full > 0
				t.Logf("full for %v; with checkpoints alone for %v", with.full, without.full)
				if with.full > without.full {
					t.Fail()
				}
			})
		}
	}
	if !everFull {
		t.Error("no load fills the log")
	}
}
