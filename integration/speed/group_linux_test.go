package speed

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

var groupRounds = flag.Int("group-rounds", 0, "let TestGroupPause kill a node so many times")

const groupPartitions = 6

// TestGroupPause prints how long a consumer group pauses after kill -9, beside its publishers. Every other
// round kills the metadata's leader. A miss does not fail the test.
func TestGroupPause(t *testing.T) {
	if *groupRounds == 0 {
		t.Skip("make bench OF=group runs this test")
	}
	var ratios, consumers, publishers []float64
	for round := range *groupRounds {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			consumed, published := measureGroupPause(t, round%2 == 0)
			t.Logf("the group paused for %.2f s, and the publishers for %.2f s", consumed, published)
			consumers = append(consumers, consumed)
			publishers = append(publishers, published)
			ratios = append(ratios, consumed/(2*published+1))
		})
	}
	printRatio(t, "a group's pause after kill -9, to 2 × the publishers' plus 1 s", ratios, "≤", 1, fmt.Sprintf("%.2f and %.2f s", Median(consumers), Median(publishers)))
}

// measureGroupPause returns the longest pauses of any partition, in seconds.
func measureGroupPause(t *testing.T, killMetaLeader bool) (consumers, publishers float64) {
	c := harness.StartCluster(t, 3)
	consumed, confirmed := &pauses{last: map[string]time.Time{}}, &pauses{last: map[string]time.Time{}}
	g := rig.NewGroup(t, c, groupPartitions)
	g.Handle = func(m client.Message) { consumed.note(m.Stream) }
	g.Join("a", "b", "c")
	g.AwaitSettled()
	publisher := g.Open("publisher")
	ctx, cancel := context.WithCancel(t.Context())
	var publishing sync.WaitGroup
	defer publishing.Wait()
	defer cancel()
	for i := range groupPartitions {
		publishing.Go(func() {
			partition := fmt.Sprint("sales-", i)
			for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
				if publisher.Publish(ctx, partition, client.Message{Body: []byte("m")}) == nil {
					confirmed.note(partition)
				}
			}
		})
	}
	consumed.awaitAll(t, time.Now())
	victim := c.MetaLeader()
	if !killMetaLeader {
		victim = c.Others(victim)[0]
	}
	victim.Kill()
	end := time.Now().Add(4 * time.Second) // a later rebalance counts too
	return consumed.awaitAll(t, end), confirmed.awaitAll(t, end)
}

// pauses finds the longest time between two events of a partition.
type pauses struct {
	mu      sync.Mutex // guards the fields below
	last    map[string]time.Time
	longest time.Duration
}

func (p *pauses) note(partition string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last, ok := p.last[partition]; ok {
		p.longest = max(p.longest, time.Since(last))
	}
	p.last[partition] = time.Now()
}

// awaitAll waits until every partition has had an event after a time, and returns the longest pause so far.
func (p *pauses) awaitAll(t *testing.T, after time.Time) (seconds float64) {
	rig.Eventually(t, "all partitions flow", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		seconds = p.longest.Seconds()
		for _, last := range p.last {
			if last.Before(after) {
				return false
			}
		}
		return len(p.last) == groupPartitions
	})
	return seconds
}
