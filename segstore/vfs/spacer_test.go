package vfs

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const microsecond = time.Microsecond

// flow describes a publisher that sends bursts of batches within a window.
type flow struct {
	every         time.Duration
	burst, window int
}

type flowResult struct {
	syncs, waits int
}

// runFlow plays a flow for ten seconds on a disk that syncs in 0.15 ms. Timers fire a
// millisecond after the last event, as they do in an idle process.
func runFlow(s *Spacer, from time.Duration, f flow) (r flowResult) {
	var open, syncing, unsent int // batches
	var syncEnd, timer time.Duration
	for now := from; now < from+10*time.Second; now += 10 * microsecond {
		iteration := now == timer
		if now%f.every == 0 {
			unsent = f.burst
		}
		if unsent > 0 && open+syncing < f.window {
			s.Arrived(now, open+syncing > 0)
			unsent--
			open++
			iteration = true
		}
		if now == syncEnd {
			syncing = 0
			iteration = true
		}
		switch {
		case !iteration || open == 0 || syncing > 0:
		case s.Wait(now) > 0:
			timer = now + time.Millisecond
		default:
			if timer != 0 {
				r.waits++
			}
			s.Appended(now)
			s.SyncBegan(now)
			r.syncs++
			syncing = open
			open = 0
			syncEnd = now + 150*microsecond
			timer = 0
		}
	}
	return r
}

func TestSpacer_spacesASteadyFlow(t *testing.T) {
	for _, every := range []time.Duration{10 * microsecond, 50 * microsecond, 100 * microsecond} {
		if r := runFlow(new(Spacer), 0, flow{every, 1, 10_000}); r.syncs > 20_000 || r.syncs < 19_000 {
			t.Errorf("a batch every %v: %d syncs in 10 s, want one every 0.5 ms", every, r.syncs)
		}
	}
}

func TestSpacer_avoidsUselessWaits(t *testing.T) {
	for name, c := range map[string]struct {
		flow
		waitsMax int
	}{
		"one unconfirmed batch":   {flow{10 * microsecond, 1, 1}, 0},
		"a slow flow":             {flow{time.Millisecond, 1, 10_000}, 0},
		"two unconfirmed batches": {flow{10 * microsecond, 1, 2}, 50},
		"ten unconfirmed batches": {flow{10 * microsecond, 1, 10}, 50},
		"rare bursts":             {flow{5 * time.Millisecond, 20, 10_000}, 10},
	} {
		if r := runFlow(new(Spacer), 0, c.flow); r.waits > c.waitsMax {
			t.Errorf("%s: %d of %d chunks waited, want at most %d", name, r.waits, r.syncs, c.waitsMax)
		}
	}
}

func TestSpacer_resumesAfterAPause(t *testing.T) {
	var s Spacer
	runFlow(&s, 0, flow{10 * microsecond, 1, 2})
	if r := runFlow(&s, 10*time.Second, flow{50 * microsecond, 1, 10_000}); r.syncs > 20_000+pauseMax {
		t.Errorf("%d syncs in 10 s, want one every 0.5 ms after the pause", r.syncs)
	}
}

// sharedFile takes 0.15 ms for a sync.
type sharedFile struct {
	File
	spacer Spacer
}

func (f *sharedFile) Spacer() *Spacer { return &f.spacer }
func (f *sharedFile) Found() error    { return nil }

func (f *sharedFile) Datasync() error {
	time.Sleep(150 * microsecond)
	return nil
}

func TestSyncer_spacesASteadyFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := NewSyncer(4), &sharedFile{}
		var open sync.WaitGroup
		for range 1000 {
			open.Add(1)
			begin := time.Now()
			s.Submit(f, func(error) {
				if took := time.Since(begin); took > spacingFast+150*microsecond {
					t.Errorf("a request took %v", took)
				}
				open.Done()
			})
			time.Sleep(100 * microsecond)
		}
		open.Wait()
		_ = s.Close()
		if syncs := s.Stats().Count; syncs > 340 {
			t.Errorf("%d syncs in 100 ms", syncs)
		}
	})
}

func TestSyncer_neverDelaysALoneWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f, begin := NewSyncer(4), &sharedFile{}, time.Now()
		for range 100 {
			_ = s.Sync(f)
			time.Sleep(50 * microsecond)
		}
		if took := time.Since(begin); took != 100*200*microsecond {
			t.Errorf("100 syncs took %v", took)
		}
	})
}

// limitedFile allows so many syncs in each 100 ms, as a control group does. A further one waits.
type limitedFile struct {
	sharedFile
	allowed, used int
	until         time.Time
}

func (f *limitedFile) Datasync() error {
	if f.used == f.allowed {
		time.Sleep(time.Until(f.until))
	}
	if now := time.Now(); !now.Before(f.until) {
		f.used = 0
		f.until = now.Add(100 * time.Millisecond)
	}
	f.used++
	return f.sharedFile.Datasync()
}

// waitsOf submits 10,000 requests a second for two seconds. It returns the median and the p99 of the
// waits in the last second.
func waitsOf(s *Syncer, f File) (median, p99 time.Duration) {
	waits := make([]time.Duration, 20_000)
	var open sync.WaitGroup
	for i := range waits {
		open.Add(1)
		begin := time.Now()
		s.Submit(f, func(error) {
			waits[i] = time.Since(begin)
			open.Done()
		})
		time.Sleep(100 * microsecond)
	}
	open.Wait()
	waits = slices.Sorted(slices.Values(waits[10_000:]))
	return waits[5000], waits[9900]
}

func TestSyncer_letsTheDiskSetTheSpacing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, f := NewSyncer(4), &limitedFile{}
		defer s.Close()
		for _, disk := range []struct {
			name              string
			allowed           int
			medianMax, p99Max time.Duration
		}{
			{"a fast disk", 1000, 400 * microsecond, 500 * microsecond},
			{"1,000 syncs a second", 100, 1000 * microsecond, 10 * time.Millisecond},
			{"the fast disk again", 1000, 400 * microsecond, 500 * microsecond},
		} {
			f.allowed = disk.allowed
			f.used = 0
			if median, p99 := waitsOf(s, f); median > disk.medianMax || p99 > disk.p99Max {
				t.Errorf("%s: the median wait is %v and the p99 is %v", disk.name, median, p99)
			}
		}
	})
}
