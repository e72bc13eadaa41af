package segstore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// ScrubPeriodDefault is the time within which every byte is read once.
	ScrubPeriodDefault = 7 * 24 * time.Hour
	// scrubShare is the planned length of a round, in eighths of the period. The rest is a
	// reserve for data that is appended meanwhile.
	scrubShare = 6
	// scrubRateMin keeps the rounds of small nodes short, in bytes a second.
	scrubRateMin = 256 << 10
	// scrubBurst bounds what is read in one step, in bytes.
	scrubBurst = 1 << 20
	// scrubLook is the wait when no log is open. A node opens its logs after its store.
	scrubLook = time.Minute
)

// ScrubOptions set how a node looks for corrupt data.
type ScrubOptions struct {
	// Period is the time within which everything is read once: 7 days.
	Period time.Duration
	// Found is called for each damage that a scrub finds, from the goroutine that
	// steps it.
	Found func(l *Log, d *DamageError)
}

// Scrubber finds bit rot while another replica still has the data. It reads all open logs
// once a period, checks every CRC, and compares each sealed file with its summary. It marks
// a failing segment as damaged. The amount of data sets a round's rate. Logs that open
// during a round are read at its end.
//
// It owns no goroutine: Run is a loop around Step, which one goroutine calls.
type Scrubber struct {
	logs   func() []*Log // the open ones
	period time.Duration
	found  func(*Log, *DamageError)

	// Only the caller of Step uses these.
	queue  []logSegment
	joined map[*Log]bool // the logs of this round
	file   *fileCheck    // the one that is being read
	log    *Log          // of file
	tokens int64         // bytes that may be read now
	rate   int64         // bytes a second
	last   time.Time

	mu    sync.Mutex // guards stats
	stats ScrubStats
}

// logSegment is a segment and the log that holds it.
type logSegment struct {
	*segment
	log *Log
}

// ScrubStats tells how far a Scrubber is and what it has found since it was
// made.
type ScrubStats struct {
	// Rounds that were finished, and when the current or last one began.
	Rounds     uint64
	RoundBegan time.Time
	// RoundBytes is the size of this round, and RoundDone its progress. Data that was
	// deleted meanwhile counts as done.
	RoundBytes, RoundDone int64
	// Bytes is the total that all rounds have read.
	Bytes uint64
	// Damaged counts the corrupt files that a scrub has found, and Unread the files that it could not open.
	Damaged, Unread uint64
	// Last is the newest damage or error.
	Last error
}

// NewScrubber returns a scrubber of the store's logs. Its first round begins with
// the first step.
func (s *Store) NewScrubber(o ScrubOptions) *Scrubber {
	k := &Scrubber{logs: s.openLogs, period: o.Period, found: o.Found}
	if k.period <= 0 {
		k.period = ScrubPeriodDefault
	}
	return k
}

// Run scrubs until the context ends.
func (k *Scrubber) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			k.leave()
			return
		case <-timer.C:
		}
		timer.Reset(k.Step(time.Now()))
	}
}

// Stats returns the current stats.
func (k *Scrubber) Stats() ScrubStats {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stats
}

func (k *Scrubber) updateStats(change func(*ScrubStats)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.stats)
}

// Step reads what the rate allows since the last one, and returns when to call
// it again.
func (k *Scrubber) Step(now time.Time) time.Duration {
	if k.file == nil && len(k.queue) == 0 {
		if wait := k.begin(now); wait > 0 {
			return wait
		}
	}
	if passed := now.Sub(k.last); passed > 0 {
		k.tokens = min(k.tokens+int64(passed.Seconds()*float64(k.rate)), scrubBurst)
	}
	k.last = now
	for k.tokens > 0 {
		if k.file == nil && !k.next() {
			if k.addNewLogs() {
				continue
			}
			k.updateStats(func(s *ScrubStats) { s.Rounds++; s.RoundDone = s.RoundBytes })
			return k.begin(now)
		}
		n := int64(0)
		if !k.file.done {
			n = k.file.step()
		}
		k.tokens -= n
		k.updateStats(func(s *ScrubStats) { s.Bytes += uint64(n); s.RoundDone = min(s.RoundDone+n, s.RoundBytes) })
		if k.file.done {
			k.finish()
		}
	}
	return time.Duration(float64(1-k.tokens)/float64(k.rate)*float64(time.Second)) + time.Millisecond
}

// begin starts a round if one is due; else it returns the time until then.
func (k *Scrubber) begin(now time.Time) (wait time.Duration) {
	if began := k.Stats().RoundBegan; !began.IsZero() && now.Before(began.Add(k.period)) {
		return began.Add(k.period).Sub(now)
	}
	k.queue = k.queue[:0]
	k.joined = map[*Log]bool{}
	k.updateStats(func(s *ScrubStats) {
		s.RoundBytes = 0
		s.RoundDone = 0
	})
	if !k.addNewLogs() {
		return min(k.period, scrubLook)
	}
	k.rotate(now)
	k.last = now
	k.updateStats(func(s *ScrubStats) { s.RoundBegan = now })
	return 0
}

// addNewLogs adds the open logs that the round lacks, and reports whether that added a
// segment.
func (k *Scrubber) addNewLogs() bool {
	total := k.Stats().RoundBytes
	before := len(k.queue)
	for _, l := range k.logs() {
		lay := l.segments.layout.Load()
		if lay == nil || k.joined[l] {
			continue
		}
		k.joined[l] = true
		for _, s := range lay.segments {
			k.queue = append(k.queue, logSegment{s, l})
			total += s.synced.Load()
		}
	}
	k.rate = max(total*8/scrubShare/max(int64(k.period/time.Second), 1), scrubRateMin)
	k.updateStats(func(s *ScrubStats) { s.RoundBytes = total })
	return len(k.queue) > before
}

// rotate picks the round's first segment by the clock, as if rounds had been running without
// a pause. Otherwise a node that restarts often would never reach its last logs.
func (k *Scrubber) rotate(now time.Time) {
	span := k.period * scrubShare / 8
	part := float64(now.UnixNano()%int64(span)) / float64(span)
	at := int64(part * float64(k.Stats().RoundBytes))
	for i, s := range k.queue {
		at -= s.synced.Load()
		if at < 0 {
			k.queue = slices.Concat(k.queue[i:], k.queue[:i])
			return
		}
	}
}

// next opens the next file; false at the end of the round.
func (k *Scrubber) next() bool {
	for len(k.queue) > 0 {
		s := k.queue[0]
		k.queue = k.queue[1:]
		reported := s.summary.Load() != nil && s.knownDamage() != nil
		if s.gone.Load() || reported || s.damage.Load() != nil || s.log.progress.closed() {
			continue
		}
		f, err := s.log.Integrity.openFileCheck(s.segment)
		if err == nil {
			k.file = f
			k.log = s.log
			return true
		}
		if !s.gone.Load() {
			k.updateStats(func(st *ScrubStats) { st.Unread++; st.Last = fmt.Errorf("scrub %s: %w", s.path(), err) })
		}
	}
	return false
}

// finish closes the current file and reports its damage.
func (k *Scrubber) finish() {
	f := k.file
	l := k.log
	k.leave()
	d := f.damage()
	if d == nil {
		return
	}
	k.updateStats(func(st *ScrubStats) { st.Damaged++; st.Last = d })
	if k.found != nil {
		k.found(l, d)
	}
}

func (k *Scrubber) leave() {
	if k.file != nil {
		k.file.release()
		k.file = nil
		k.log = nil
	}
}
