package goclient

import (
	"cmp"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/goclient/differential"
	"github.com/millrace/millrace/integration/harness"
)

// allSeeds are enough to meet every intended difference.
const allSeeds = "1..300"

// Random programs get the same answers from both brokers, except for the intended differences.
// SEEDS=7 or SEEDS=1..5000 runs other programs.
func TestDifferential(t *testing.T) {
	const programsAtOnce, failuresMax, timeMax = 6, 5, 15 * time.Minute
	seeds, begin := cmp.Or(os.Getenv("SEEDS"), allSeeds), time.Now()
	var first, last uint64
	if n, err := fmt.Sscanf(seeds, "%d..%d", &first, &last); n == 0 {
		t.Fatalf("SEEDS is %q: %v", seeds, err)
	}
	rabbitmq, millrace := startBothBrokers(t)
	var (
		mutex    sync.Mutex
		next     = first
		results  []differential.Result
		failures int
		workers  sync.WaitGroup
	)
	take := func() (seed uint64, ok bool) {
		mutex.Lock()
		defer mutex.Unlock()
		next++
		return next - 1, next-1 <= max(first, last) && failures < failuresMax
	}
	for range programsAtOnce {
		workers.Go(func() {
			for seed, ok := take(); ok; seed, ok = take() {
				result, err := differential.Compare(t.Context(), seed, rabbitmq, millrace)
				mutex.Lock()
				results = append(results, result)
				if err != nil {
					failures++
					t.Errorf("%v\nTo repeat it: SEEDS=%d make long STEP=differential", err, seed)
				}
				mutex.Unlock()
			}
		})
	}
	workers.Wait()

	total, took := differential.Sum(results), time.Since(begin).Round(time.Second)
	t.Logf("FIGURE differential: %d programs in %s, %d failed; %d steps, %d of them refused; %d deliveries; %d programs ended early at an intended difference",
		len(results), took, failures, total.Steps, total.Refused, total.Messages, total.Early)
	if seeds != allSeeds || failures > 0 {
		return
	}
	for _, topic := range differential.Topics() {
		t.Logf("%5d times: %s", total.Met[topic], topic)
		if total.Met[topic] == 0 {
			t.Errorf("no program shows the intended difference %q: delete its row, or generate it", topic)
		}
	}
	if took > timeMax || total.Early > len(results)/5 {
		t.Error("the programs took too long, or too many ended early")
	}
}

func startBothBrokers(t *testing.T) (rabbitmq, millrace differential.Broker) {
	streamAddress := "127.0.0.1:" + freePort()
	r, n := startRabbit(t, "stream.listeners.tcp.1 = "+streamAddress, "log.console.level = critical"), harness.Start(t, "--amqp-addr", "localhost:0", "--log-level", "error")
	rabbitmq = differential.Broker{AMQP: r.amqp, Stream: streamAddress, Management: r.Endpoint}
	millrace = differential.Broker{AMQP: n.AMQP, Stream: n.Stream, Management: n.Management}
	must(0, cmp.Or(rabbitmq.Prepare(t.Context()), millrace.Prepare(t.Context())))
	return rabbitmq, millrace
}
