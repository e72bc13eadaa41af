package vfs

import (
	"testing"
	"time"
)

// virtualDisk returns how long a sync takes that begins now.
type virtualDisk func(now time.Duration) time.Duration

const fastSync = 150 * microsecond

func fastDisk(time.Duration) time.Duration { return fastSync }

// slicedDisk allows so many syncs in each time slice. A further one stalls until the next slice.
func slicedDisk(allowed int, slice time.Duration) virtualDisk {
	used := map[time.Duration]int{}
	return func(now time.Duration) time.Duration {
		begin := now
		if used[now.Truncate(slice)] == allowed {
			begin = now.Truncate(slice) + slice
		}
		used[begin.Truncate(slice)]++
		return begin - now + fastSync
	}
}

// constantLoad sends 10,000 requests a second through a Spacer, in virtual time.
type constantLoad struct {
	spacer       Spacer
	now, arrival time.Duration
	waiting      []time.Duration // the arrivals that no sync covers yet
}

type loadResult struct {
	spacing   time.Duration // on average
	lateShare float64       // of the requests, which waited over 10 ms
	stalls    int
}

func (l *constantLoad) pass(d time.Duration) {
	l.now += d
	for ; l.arrival <= l.now; l.arrival += 100 * microsecond {
		l.spacer.Arrived(l.arrival, true)
		l.waiting = append(l.waiting, l.arrival)
	}
}

func (l *constantLoad) run(span time.Duration, disk virtualDisk) (r loadResult) {
	var syncs, requests, late int
	for end := l.now + span; l.now < end; syncs++ {
		l.pass(l.spacer.Wait(l.now))
		l.spacer.Appended(l.now)
		l.spacer.SyncBegan(l.now)
		took := disk(l.now)
		if took > fastSync {
			r.stalls++
		}
		for _, arrival := range l.waiting {
			requests++
			if l.now+took-arrival > 10*time.Millisecond {
				late++
			}
		}
		l.waiting = l.waiting[:0]
		l.pass(took)
		l.spacer.Synced(l.now, took)
	}
	r.spacing = span / time.Duration(syncs)
	r.lateShare = float64(late) / float64(requests)
	return r
}

// wantSpacing runs a second on a disk that answers at once.
func (l *constantLoad) wantSpacing(t *testing.T, want time.Duration) {
	t.Helper()
	if got := l.run(time.Second, fastDisk).spacing; (got - want).Abs() > want/100 {
		t.Errorf("at %v, syncs are %v apart, want %v", l.now.Round(time.Second), got, want)
	}
}

func TestSpacer_keepsStallsInSlicesOutOfTheP99(t *testing.T) {
	for _, slice := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, time.Second} {
		for _, perSecond := range []int{750, 1000, 1500, 2000} {
			disk := slicedDisk(perSecond/int(time.Second/slice), slice)
			var l constantLoad
			l.run(10*time.Second, disk) // the first stalls show the limit
			if r := l.run(3*time.Minute, disk); r.lateShare >= 0.01 {
				t.Errorf("%d syncs a second in slices of %v: %.1f %% of the requests were late", perSecond, slice, 100*r.lateShare)
			}
		}
	}
}

// A client that creates streams awaits each answer, and so teaches the spacer not to wait. How much of that pause is left
// when the load begins is chance.
func TestSpacer_keepsStallsOutOfTheP99AfterAPause(t *testing.T) {
	for left := 0; left <= pauseMax; left += pauseMax / 8 {
		l := constantLoad{spacer: Spacer{pause: pauseMax, skip: left}}
		if r := l.run(25*time.Second, slicedDisk(150, 100*time.Millisecond)); r.lateShare >= 0.01 {
			t.Errorf("after a pause of %d chunks, %d syncs stalled, and %.1f %% of the requests were late", left, r.stalls, 100*r.lateShare)
		}
	}
}

func TestSpacer_renewsItsHoldAfterOneStall(t *testing.T) {
	var l constantLoad
	disk := slicedDisk(1000, time.Second)
	l.run(30*time.Second, disk)
	if r := l.run(3*time.Minute, disk); r.stalls > 3 {
		t.Errorf("%d stalls in three minutes, want one a minute", r.stalls)
	}
}

func TestSpacer_forgetsASingleStall(t *testing.T) {
	for name, c := range map[string]struct{ sync, lasts time.Duration }{
		"one slow sync":           {sync: 50 * time.Millisecond, lasts: 50 * time.Millisecond},
		"a hung disk":             {sync: 10 * time.Second, lasts: 10 * time.Second},
		"ten slow syncs in a row": {sync: 20 * time.Millisecond, lasts: 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			var l constantLoad
			for range 5 { // stalls that are far apart don't add up
				l.run(5*time.Second, fastDisk)
				l.run(c.lasts, func(time.Duration) time.Duration { return c.sync })
				l.run(calmAfter, fastDisk)
				l.wantSpacing(t, spacingFast)
			}
		})
	}
}

func TestSpacer_speedsUpAMinuteAfterTheLastStall(t *testing.T) {
	var l constantLoad
	l.run(10*time.Second, slicedDisk(1000, time.Second))
	l.run(45*time.Second, fastDisk)
	l.wantSpacing(t, spacingSlow)
	l.run(15*time.Second, fastDisk)
	l.wantSpacing(t, spacingFast)
}

func TestSpacer_delaysNoLonePublisherDuringAHold(t *testing.T) {
	var l constantLoad
	l.run(10*time.Second, slicedDisk(1000, time.Second))
	l.wantSpacing(t, spacingSlow)
	if r := runFlow(&l.spacer, 12*time.Second, flow{every: 10 * microsecond, burst: 1, window: 1}); r.waits > 0 || r.syncs < 60_000 {
		t.Errorf("%d of %d chunks waited", r.waits, r.syncs)
	}
}

func TestSpacer_ignoresStallsOfRareSyncs(t *testing.T) {
	var s Spacer
	for now := time.Second; now < 10*time.Second; now += 1500 * time.Millisecond {
		s.Synced(now, 30*time.Millisecond)
		s.Synced(now+calmAfter, fastSync)
		if s.spacing() != spacingFast {
			t.Fatalf("at %v, the spacing is %v", now+calmAfter, s.spacing())
		}
	}
}
