package peers

import (
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// survival stores offsets on a stream whose messages fill a fifth of its limit of 1 MB. So only
// stored offsets can push a message out. It counts messages and measures no time, so all rounds of
// both brokers run at once.
func survival(t *testing.T, run *run, into *result) {
	l := bench.TrackingLoad{References: 1000, Connections: 4, StoreRate: 20_000, QueryEvery: 1000, Fill: 2000, Publish: lasting(single, scaled(12*time.Second))}
	l.Publish.Producers = 0
	var plays []func()
	for _, s := range into.subjects() {
		r := run.newRound(t, s)
		defer r.limitTime(l.Publish.Time + time.Minute)()
		for range *rounds {
			measured := measurements{}
			into.rounds[s] = append(into.rounds[s], measured)
			runner := r.newRunner(1, map[string]string{"max-length-bytes": "1000000", "stream-max-segment-size-bytes": "100000"})
			runner.Server = &bench.Process{} // watches nothing
			plays = append(plays, func() {
				result, err := runner.Tracking(r.ctx, l)
				if err != nil {
					t.Errorf("%s: %v", s.name, err)
					return
				}
				t.Logf("%s: %d stores, %d of %d messages left", s.name, result.Stores, result.Readable, result.Published)
				measured[rate] = result.StoresPerSecond
				measured[messagesLeft] = 100 * float64(result.Readable) / float64(result.Published)
			})
		}
	}
	var running sync.WaitGroup
	for _, play := range plays {
		running.Go(play)
	}
	running.Wait()
}
