package peers

import (
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/cli/bench"
)

// A survivalCase stores offsets on a stream whose messages stay well below its limit of 5 MB. So
// only stored offsets can push a message out.
type survivalCase struct {
	name                               string
	references, storeRate, publishRate int
}

var survivalCases = []survivalCase{
	{"no offsets stored", 0, 0, 0},
	{"20 consumers, 200 stores/s", 20, 200, 0},
	{"20 consumers, 2,000 stores/s", 20, 2000, 0},
	{"1,000 consumers, 20,000 stores/s", 1000, 20_000, 0},
	{"the same, and 10 messages/s", 1000, 20_000, 10},
}

func (c survivalCase) figure() figure { return figure{c.name, " %"} }

func (c survivalCase) load() bench.TrackingLoad {
	publish := lasting(single, scaled(50*time.Second))
	publish.Rate, publish.Producers = c.publishRate, min(c.publishRate, 1)
	return bench.TrackingLoad{References: c.references, Connections: 4, StoreRate: c.storeRate, QueryEvery: 1000, Fill: 10_000, Publish: publish}
}

func survivalLines() (lines []line) {
	for _, c := range survivalCases {
		lines = append(lines, line{c.figure(), rabbit1, exactly(100)})
	}
	return lines
}

// survival counts messages and measures no time. So it runs all cases on both brokers at once, in
// a single round.
func survival(t *testing.T, run *run, into *result) {
	var mu sync.Mutex // guards the figures
	var cases []func()
	for _, s := range into.subjects() {
		r := run.newRound(t, s)
		defer r.limitTime(scaled(time.Minute) + time.Minute)()
		into.rounds[s] = []figures{r.figures}
		for _, c := range survivalCases {
			runner := r.newRunner(1, map[string]string{"max-length-bytes": "5000000", "stream-max-segment-size-bytes": "500000"})
			runner.Server = &bench.Process{} // watches nothing
			cases = append(cases, func() {
				result, err := runner.Tracking(r.ctx, c.load())
				if err != nil {
					t.Errorf("%s, %s: %v", s.name, c.name, err)
					return
				}
				t.Logf("%s, %s: %d stores, %d of %d messages left", s.name, c.name, result.Stores, result.Readable, result.Published)
				mu.Lock()
				defer mu.Unlock()
				r.figures[c.figure()] = 100 * float64(result.Readable) / float64(result.Published)
			})
		}
	}
	var running sync.WaitGroup
	for _, c := range cases {
		running.Go(c)
	}
	running.Wait()
}
