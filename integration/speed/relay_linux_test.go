package speed

import (
	"flag"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

var relayRounds = flag.Int("relay", 0, "run TestRelay with so many rounds")

const (
	replayBytes   = 256 << 20
	tailConsumers = 1000
	// lonePause separates lone messages, so that each finds the nodes idle.
	lonePause = 2 * time.Millisecond
)

var (
	largeBurst = burst{frames: 10, frameMessages: 1000, size: 100}
	loneBurst  = burst{frames: 1, frameMessages: 1, size: 100}
)

// TestRelay measures consumers on a node without a replica, and prints each ratio beside its goal.
// A ratio is the median of rounds in which both sides take turns. A miss does not fail the test.
func TestRelay(t *testing.T) {
	if *relayRounds == 0 {
		t.Skip("make bench OF=relay runs this test")
	}
	t.Run("local reading", func(t *testing.T) {
		keepFilesInMemory(t)
		measureLocalReading(t, "large", largeBurst, 100)
		measureLocalReading(t, "small", burst{frames: 1, frameMessages: 10, size: 100}, 9000)
	})
	c := harness.StartCluster(t, 4)
	leader := c.Nodes[0]
	for name, replicas := range map[string]string{"live": "3", "old": "1"} {
		check(t, dial(t, leader).Create(t.Context(), name, map[string]string{"queue-leader-locator": "client-local", "initial-cluster-size": replicas}))
	}
	r := relayBench{broker: brokerOf(t, c.Nodes), leader: leader}
	r.away = c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n.Lacks("live") })]
	r.follower = c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n != leader && n != r.away })]
	old := r.publisher(leader, "old")
	old.fill(largeBurst, replayBytes)
	r.oldMessages = old.messages
	r.measureReplay()
	r.measureTail()
	r.measureFetches()
	r.measureConfirms()
}

// TestDistantRelay replays through a relay with and without a round trip between the nodes. Both pass
// through the same proxy.
func TestDistantRelay(t *testing.T) {
	if *relayRounds == 0 {
		t.Skip("make bench OF=distant runs this test")
	}
	c, network := harness.StartPartitionable(t, 2)
	r := relayBench{broker: brokerOf(t, c.Nodes), leader: c.Nodes[0], away: c.Nodes[1]}
	check(t, dial(t, r.leader).Create(t.Context(), "old", map[string]string{"queue-leader-locator": "client-local", "initial-cluster-size": "1"}))
	old := r.publisher(r.leader, "old")
	old.fill(largeBurst, replayBytes)
	r.oldMessages = old.messages
	speed := func(roundTrip time.Duration) func() float64 {
		return func() float64 {
			network.Link.SetRoundTrip(roundTrip)
			time.Sleep(time.Second) // the relay forgets the previous round trip
			seconds, _ := r.replay(r.away)
			return replayBytes / 1e6 / seconds
		}
	}
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 10 * time.Millisecond} {
		far, near, ratios := inTurn(*relayRounds, speed(roundTrip), speed(0))
		printRatio(t, fmt.Sprintf("replay with %v between the nodes, to without", roundTrip), ratios, "≥", 0.5, fmt.Sprintf("%.0f and %.0f MB/s", Median(far), Median(near)))
	}
}

// printRatio prints the median of some ratios. The goal is a lower bound for ≥, and an upper one for ≤.
func printRatio(t *testing.T, what string, ratios []float64, relation string, goal float64, detail string) {
	ratio, verdict := Median(ratios), "met"
	if relation == "≥" && ratio < goal || relation == "≤" && ratio > goal {
		verdict = "MISSED"
	}
	test, _, _ := strings.Cut(strings.TrimPrefix(t.Name(), "Test"), "/")
	t.Logf("FIGURE %s: %s: %.2f (goal %s %.2f: %s); %s", strings.ToLower(test), what, ratio, relation, goal, verdict, detail)
}

// inTurn measures two sides, which take turns to go first. It returns a's results, b's, and a/b.
func inTurn(rounds int, a, b func() float64) (as, bs, ratios []float64) {
	for i := range rounds {
		if i%2 == 0 {
			as = append(as, a())
			bs = append(bs, b())
		} else {
			bs = append(bs, b())
			as = append(as, a())
		}
		ratios = append(ratios, as[i]/bs[i])
	}
	return as, bs, ratios
}

func measureLocalReading(t *testing.T, chunks string, with burst, bursts int) {
	reading := func(n *harness.Node) func() float64 {
		b := brokerOf(t, []*harness.Node{n})
		s := b.newStream("old")
		s.send(with, bursts)
		b.fillCache(largeBurst)
		return func() float64 { return float64(s.messages) / s.read().time }
	}
	nodes := []*harness.Node{harness.Start(t), harness.LastRelease.Start(t)}
	const subscriptionsMax = 255
	now, before, ratios := inTurn(min(15**relayRounds, subscriptionsMax), reading(nodes[0]), reading(nodes[1]))
	printRatio(t, "local reading of "+chunks+" chunks, to release "+harness.LastRelease.Name, ratios, "≥", 0.97, fmt.Sprintf("%.0f and %.0f messages/s", Median(now), Median(before)))
	for _, n := range nodes {
		n.Kill()
	}
}

// relayBench is a cluster with two streams. The leader has the only replica of "old", so replays share
// a link with what is forwarded to "live". The node away has a replica of neither.
type relayBench struct {
	*broker
	leader, follower, away *harness.Node
	oldMessages            int
}

func (r *relayBench) connect(n *harness.Node, name string, requests ...wire.Command) *stream {
	conn, err := net.Dial("tcp", n.Stream)
	check(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	raw := client.NewRaw(conn)
	_, err = raw.Handshake(client.Config{Addr: n.Stream, DeliverV1: true, Heartbeat: -1})
	check(r.t, err)
	for _, request := range requests {
		_, err = raw.Request(request)
		check(r.t, err)
	}
	check(r.t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	return &stream{broker: r.broker, name: name, conn: conn, frames: newFrameReader(conn)}
}

func (r *relayBench) publisher(n *harness.Node, name string) *stream {
	return r.connect(n, name, &wire.DeclarePublisher{Correlation: 6, Stream: name})
}

// tail returns a connection with subscriptions at the end of "live".
func (r *relayBench) tail(n *harness.Node, subscriptions int) *stream {
	time.Sleep(100 * time.Millisecond) // the followers learn the last commit
	var requests []wire.Command
	for id := range subscriptions {
		requests = append(requests, &wire.Subscribe{
			Correlation: 7, SubscriptionID: uint8(id), Stream: "live", Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Credit: 10_000,
		})
	}
	return r.connect(n, "live", requests...)
}

// replay reads all of "old" on a node.
func (r *relayBench) replay(n *harness.Node) (seconds, nodesCPU float64) {
	s := r.connect(n, "old")
	defer s.conn.Close()
	s.messages = r.oldMessages
	before := r.cpuSeconds()
	seconds = s.read().time
	return seconds, r.cpuSeconds() - before
}

func (r *relayBench) measureReplay() {
	cpu := map[*harness.Node][]float64{}
	speed := func(n *harness.Node) func() float64 {
		return func() float64 {
			seconds, used := r.replay(n)
			cpu[n] = append(cpu[n], used)
			return replayBytes / 1e6 / seconds
		}
	}
	relayed, local, ratios := inTurn(3**relayRounds, speed(r.away), speed(r.leader))
	printRatio(r.t, "relayed replay, to a local one", ratios, "≥", 0.3, fmt.Sprintf("%.0f and %.0f MB/s", Median(relayed), Median(local)))
	a, b := Median(cpu[r.away]), Median(cpu[r.leader])
	printRatio(r.t, "the nodes' CPU time for that", []float64{a / b}, "≤", 5, fmt.Sprintf("%.0f and %.0f ms", a*1e3, b*1e3))
}

// measureTail takes the time from publishing a lone message on the leader to its delivery.
func (r *relayBench) measureTail() {
	latency := func(n *harness.Node) func() float64 {
		return func() float64 {
			publisher, consumer := r.publisher(r.leader, "live"), r.tail(n, 1)
			defer consumer.conn.Close()
			var times []float64
			for range 200 {
				time.Sleep(lonePause)
				begin := time.Now()
				_, err := publisher.conn.Write(loneBurst.encode())
				check(r.t, err)
				consumer.receive(keyDeliver, recordsAt, 1)
				times = append(times, time.Since(begin).Seconds())
				publisher.receive(keyConfirm, countAt, 1)
			}
			return Median(times) * 1e3
		}
	}
	relayed, follower, ratios := inTurn(*relayRounds, latency(r.away), latency(r.follower))
	printRatio(r.t, "median latency at the tail, to a follower's", ratios, "≤", 2, fmt.Sprintf("%.2f and %.2f ms", Median(relayed), Median(follower)))
}

// measureFetches counts what a node fetches for many consumers at the tail, which read at their own pace.
func (r *relayBench) measureFetches() {
	const connections, bursts = 10, 100
	each := burst{frames: 1, frameMessages: 10, size: 1000}
	fetched := func() (sum float64) {
		for _, racks := range []string{"within", "across"} {
			bytes, err := r.away.Metric("/metrics", `millrace_relayed_bytes_total{racks="`+racks+`"}`)
			check(r.t, err)
			sum += bytes
		}
		return sum
	}
	var all sync.WaitGroup
	for range connections {
		consumer := r.tail(r.away, tailConsumers/connections)
		all.Go(func() {
			defer consumer.conn.Close()
			consumer.receive(keyDeliver, recordsAt, tailConsumers/connections*bursts*each.messages())
		})
	}
	before := fetched()
	r.publisher(r.leader, "live").send(each, bursts)
	all.Wait()
	published := float64(bursts * each.bytes())
	printRatio(r.t, fmt.Sprintf("bytes fetched for %d consumers at the tail, to those published", tailConsumers),
		[]float64{(fetched() - before) / published}, "≤", 1.1, fmt.Sprintf("%.0f kB were published", published/1e3))
}

// measureConfirms also shows a local replay, which competes for the cores but not for the link.
func (r *relayBench) measureConfirms() {
	beside := func(replayOn *harness.Node) func() float64 {
		return func() float64 {
			var replaying sync.WaitGroup
			var over atomic.Bool
			defer replaying.Wait()
			defer over.Store(true)
			replaying.Go(func() {
				for replayOn != nil && !over.Load() {
					r.replay(replayOn)
				}
			})
			publisher := r.publisher(r.away, "live")
			var times []float64
			for range 600 {
				time.Sleep(lonePause)
				times = append(times, publisher.send(loneBurst, 1)...)
			}
			return Quantile(times, 0.99) * 1e3
		}
	}
	with, without, ratios := inTurn(*relayRounds, beside(r.away), beside(nil))
	printRatio(r.t, "p99 of forwarded confirms beside a relayed replay, to without", ratios, "≤", 1.5,
		fmt.Sprintf("%.2f and %.2f ms; %.2f ms beside a local replay", Median(with), Median(without), beside(r.leader)()))
}
