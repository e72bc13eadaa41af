//go:build cases

package limits

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	// starvedSeconds is how long each way of starving goes on by default.
	starvedSeconds = 60
	// movesMax is how often the leader of any one stream may move meanwhile.
	movesMax = 2
	// lookInterval is the time between two looks at all leaders.
	lookInterval = 200 * time.Millisecond
)

// moves counts the leader changes of each stream, as one node reports them.
type moves struct {
	c      *thousandTest
	count  map[string]int
	last   map[string]string
	cancel chan struct{}
	ended  chan error
}

func (c *thousandTest) watch(by *harness.Node) *moves {
	c.t.Helper()
	m := &moves{c: c, count: map[string]int{}, last: map[string]string{}, cancel: make(chan struct{}), ended: make(chan error, 1)}
	conn := c.dial(by)
	go func() {
		defer conn.Abort()
		look := time.NewTicker(lookInterval)
		defer look.Stop()
		for {
			led, err := c.ask(conn)
			if err != nil {
				m.ended <- err
				return
			}
			for name, leader := range led {
				if before := m.last[name]; leader != "" && before != "" && leader != before {
					m.count[name]++
				}
				if leader != "" {
					m.last[name] = leader
				}
			}
			select {
			case <-look.C:
			case <-m.cancel:
				m.ended <- nil
				return
			}
		}
	}()
	return m
}

// end returns how many streams have moved, and the most moves of any one stream.
func (m *moves) end() (moved, most int) {
	m.c.t.Helper()
	close(m.cancel)
	if err := <-m.ended; err != nil {
		m.c.t.Fatal(err)
	}
	for _, n := range m.count {
		moved++
		most = max(most, n)
	}
	return moved, most
}

// The metadata's leader gets hardly any CPU time. It is slow at first, and then hangs and returns
// again and again. No stream's leader may keep moving, and publishers continue.
func TestThousand_starved(t *testing.T) {
	c, streams := newThousandTest(t)
	c.create(streams)
	traffic := &rig.LoadedCluster{T: t, Cluster: c.cluster}
	by := c.ledBy()
	for _, n := range c.cluster.Nodes { // one that it leads
		i := slices.IndexFunc(c.names, func(name string) bool { return by[name] == n.Name })
		name := c.names[i]
		traffic.Streams = append(traffic.Streams, &rig.LoadedStream{Name: name, Ledger: harness.NewLedger()})
	}
	traffic.Start()
	long := time.Duration(rig.EnvNumber(t, "STARVED", starvedSeconds)) * time.Second
	for _, way := range []struct {
		name       string
		runs, hang time.Duration
	}{
		{"has 5 % of a processor", 5 * time.Millisecond, 95 * time.Millisecond},
		{"hangs for 2 s and runs for 2 s in turn", 2 * time.Second, 2 * time.Second},
	} {
		victim := c.cluster.MetaLeader()
		led := c.leaders()[victim.Name]
		watched := c.watch(c.cluster.Others(victim)[0])
		traffic.LongestConfirmWait()
		for end := time.Now().Add(long); time.Now().Before(end); {
			for _, s := range traffic.Streams { // it may answer before it hears that it leads no more
				s.Traffic.Cut(time.Now())
			}
			victim.Pause()
			time.Sleep(way.hang)
			victim.Continue()
			time.Sleep(way.runs)
		}
		moved, most := watched.end()
		confirmWait := traffic.LongestConfirmWait()
		t.Logf("FIGURE thousand: a node that led %d of %d streams and the metadata %s for %v: the leaders of %d streams moved, each %d times at most, goal %d", led, streams, way.name, long, moved, most, movesMax)
		c.goal("longest time without a confirm meanwhile", confirmWait, rig.ConfirmWaitMax)
		if most > movesMax {
			t.Errorf("a leader moved %d times while a node %s", most, way.name)
		}
		traffic.Flows()
		c.until("all replicas count again", time.Minute, func() bool {
			now := c.status()
			return now.Seen && now.UnderReplicated == 0 && now.WithoutLeader == 0
		})
		for _, s := range traffic.Streams {
			s.Traffic.Healed()
		}
	}
	traffic.Stop()
	if err := c.cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}
