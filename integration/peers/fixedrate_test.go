package peers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/speed"
)

// slowestShown is how many seconds a round lists with their background work.
const slowestShown = 6

// fixedRate publishes single messages at a fixed rate to its streams in turn, and times every confirm.
type fixedRate struct {
	streams         int // 0 means as many as -streams says
	size, perSecond int
	span            time.Duration
	// beside, if set, is background work that the round must meet.
	beside *job
}

// aMinute takes Millrace through five checkpoints.
func aMinute(streams int, beside *job) load {
	return fixedRate{streams: streams, size: 3000, perSecond: 1000, span: time.Minute, beside: beside}.load()
}

// load has the slower watcher of freezes, because the wake-ups of the fast one use up a small machine's CPU quota.
func (s fixedRate) load() load { return load{round: s.round, cold: true, many: true} }

// A confirmingDriver reports each confirm with the number of its message. Message i goes to stream i % len(streams).
type confirmingDriver interface {
	manyStreamsDriver
	sendersInTurn(r *round, streams []string, confirmed func(i int)) (send func(stream int, body []byte) error, drain func() error)
}

func (s fixedRate) round(r *round) {
	if s.streams == 0 {
		s.streams = *streamCount
	}
	l := traffic(s.streams, s.size, 1, single.Window)
	warmUp, measured := paced(l, s.perSecond, time.Second), paced(l, r.rate(s.perSecond), scaled(s.span))
	driver := r.driver.(confirmingDriver)
	var streams []string
	if s.beside != nil {
		streams = s.beside.prepare(r)
	} else {
		streams = driver.create(r, s.streams)
	}
	flushDisk(r.t)
	due, confirmedAt := make([]int64, measured.Messages), make([]int64, measured.Messages)
	confirms := make(chan struct{}, len(due))
	send, drain := driver.sendersInTurn(r, streams, func(i int) {
		i -= int(warmUp.Messages)
		if i >= 0 {
			confirmedAt[i] = time.Now().UnixNano()
			confirms <- struct{}{}
		}
	})
	check(r.t, pace(r.ctx, warmUp, func(i int, body []byte) error { return send(i%s.streams, body) }))
	check(r.t, drain())
	stopWatching := r.watchJobs(s.beside)
	r.measure(func() (bench.Result, error) {
		err := pace(r.ctx, measured, func(i int, body []byte) error {
			due[i] = dueTime(body)
			return send(i%s.streams, body)
		})
		return bench.Result{Messages: measured.Messages}, errors.Join(err, drain())
	})
	for range due {
		select {
		case <-confirms:
		case <-r.ctx.Done():
			r.t.Fatal("a confirm is missing")
		}
	}
	periods := stopWatching()
	periods.assign(due, confirmedAt)
	r.reportTail(periods, s.beside)
}

// medianOverStreams also times the disk's syncs, which the other brokers don't make.
func medianOverStreams(r *round) {
	fixedRate{streams: 200, size: 100, perSecond: 5000, span: defaultSpan}.round(r)
	r.measurements[lessSyncs] = r.measurements[confirmP50]
	if !r.subject.isOtherBroker() {
		appended := r.complete(diskDriver{}.endToEnd(r, paced(single, 1000, time.Second))())
		r.measurements[lessSyncs] -= 1.5 * appended.Confirm.P50
	}
}

// A period is about a second of a round.
type period struct {
	begin, end time.Time
	jobs       []string  // that ran in it on any node
	latencies  []float64 // of the messages that were due in it, in milliseconds
}

type periods []period

// assign takes times in Unix nanoseconds.
func (all periods) assign(due, confirmedAt []int64) {
	at := 0
	for i := range due {
		for at < len(all)-1 && due[i] >= all[at].end.UnixNano() {
			at++
		}
		all[at].latencies = append(all[at].latencies, float64(confirmedAt[i]-due[i])/1e6)
	}
}

func (all periods) latencies(counts func(period) bool) (list []float64) {
	for _, p := range all {
		if counts(p) {
			list = append(list, p.latencies...)
		}
	}
	return list
}

func (r *round) reportTail(all periods, beside *job) {
	whole := all.latencies(func(period) bool { return true })
	r.measurements[confirmP50] = speed.Median(whole)
	r.measurements[confirmP99] = speed.Quantile(whole, 0.99)
	r.measurements[confirmP999] = speed.Quantile(whole, 0.999)
	r.measurements[confirmMax] = slices.Max(whole)
	counts := func(p period) bool { return !r.subject.isTailBaseline || !slices.Contains(p.jobs, checkpointJob) }
	r.measurements[goalP999] = speed.Quantile(all.latencies(counts), 0.999)
	if steady := all.latencies(func(p period) bool { return counts(p) && !r.freezes.hasLongStall(p.begin, p.end) }); len(steady) > 0 {
		r.measurements[steadyP999] = speed.Quantile(steady, 0.999)
	}
	if beside != nil && !slices.ContainsFunc(all, func(p period) bool { return slices.Contains(p.jobs, beside.name) }) {
		r.t.Errorf("the round has met no %s", beside.name)
	}
	begin, text := all[0].begin, "the seconds with the slowest confirms:"
	all = slices.DeleteFunc(all, func(p period) bool { return len(p.latencies) == 0 })
	slices.SortFunc(all, func(a, b period) int { return cmp.Compare(slices.Max(b.latencies), slices.Max(a.latencies)) })
	for _, p := range all[:min(len(all), slowestShown)] {
		stalled := 1000 * r.freezes.stalledShare(p.begin, p.end) * p.end.Sub(p.begin).Seconds()
		text += fmt.Sprintf("\nat %2.0f s: %6.1f ms; machine stalled %4.1f ms; %s", p.begin.Sub(begin).Seconds(), slices.Max(p.latencies), stalled, strings.Join(p.jobs, ", "))
	}
	r.t.Log(text)
}

func TestPeriods_holdTheMessagesThatWereDueInThem(t *testing.T) {
	all := periods{{end: time.UnixMilli(10)}, {end: time.UnixMilli(20), jobs: []string{checkpointJob}}, {end: time.UnixMilli(30)}}
	all.assign([]int64{9e6, 10e6, 25e6}, []int64{11e6, 40e6, 28e6})
	if calm := all.latencies(func(p period) bool { return p.jobs == nil }); !slices.Equal(calm, []float64{2, 3}) {
		t.Errorf("the latencies between checkpoints are %v", calm)
	}
}
