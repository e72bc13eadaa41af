package whole

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire/routing"
)

// pairRelay is a worker that uses every pair of an input and an output partition.
type pairRelay struct {
	*relaySite
	keys        []string // a routing key for each partition
	connections atomic.Int64
	hung        sync.Map // the input partitions whose handler hangs
	stop        func()
}

func (s *relaySite) newPairRelay(width int, inputFlags string) *pairRelay {
	s.command("super delete in --yes", "super delete out --yes",
		fmt.Sprint("super create in --partitions ", width, " ", inputFlags), fmt.Sprint("super create out --partitions ", width))
	r := &pairRelay{relaySite: s, keys: make([]string, width)}
	var partitions []string
	for i := range width {
		partitions = append(partitions, strconv.Itoa(i))
	}
	for key := range 100 * width {
		r.keys[slices.Index(partitions, routing.ByHash(strconv.Itoa(key), partitions)[0])] = strconv.Itoa(key)
	}
	return r
}

// publishPairs adds an input for each pair, and returns those of each input partition.
func (r *pairRelay) publishPairs() (inputs [][]int) {
	c := r.open(context.Background(), 0, "source")
	defer c.Close()
	inputs = make([][]int, len(r.keys))
	var messages []client.Message
	for i, from := range r.keys {
		for _, to := range r.keys {
			r.inputs++
			r.want[r.inputs] = true
			inputs[i] = append(inputs[i], r.inputs)
			messages = append(messages, client.Message{ID: strconv.Itoa(r.inputs), RoutingKey: from, Subject: to})
		}
	}
	r.must(c.Publish(context.Background(), "in", messages...))
	return inputs
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func (r *pairRelay) start() {
	ctx, cancel := context.WithCancel(context.Background())
	cfg := r.config(context.Background(), 0)
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		r.connections.Add(1)
		return countedConn{Conn: conn, closed: sync.OnceFunc(func() { r.connections.Add(-1) })}, nil
	}
	c, err := client.Open(ctx, cfg, client.Options{Log: r.logger()})
	r.must(err)
	var running sync.WaitGroup
	running.Go(func() {
		r.must(c.Relay(ctx, "in", "app", "out", r.options, func(_ context.Context, m client.Message) (*client.Message, error) {
			if release, hangs := r.hung.Load(m.Stream); hangs {
				<-release.(chan struct{})
			}
			return &client.Message{ID: m.ID, RoutingKey: m.Subject}, nil
		}))
	})
	r.stop = func() {
		cancel()
		running.Wait()
		r.expectConnections(0)
	}
}

func (r *pairRelay) expectConnections(most int64) {
	held := r.connections.Load()
	r.log.say(fmt.Sprint("the worker holds ", held, " connections"))
	if held > most {
		r.fail("W1: the worker holds %d connections, want at most %d", held, most)
	}
}

// expectOthersSoon expects the results of all other inputs. expectExact alone takes up to 4.2 s.
func (r *pairRelay) expectOthersSoon(held []int) {
	r.optional = map[string]bool{}
	defer clear(r.optional)
	for _, input := range held {
		r.optional[strconv.Itoa(input)] = true
	}
	began := time.Now()
	r.expectExact()
	if took := time.Since(began); took > 5*time.Second {
		r.fail("the other partitions' results took %s", took)
	}
}

func TestRelay_sharesConnectionsAt48Partitions(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		r := s.newPairRelay(48, "")
		r.publishPairs()
		s.command("user limit set guest --max-connections 200")
		r.start()
		time.Sleep(3 * time.Second)
		r.expectConnections(110)
		s.expectExact()
		if s.said.has("level=WARN") {
			s.fail("the start has met an error")
		}

		s.log.say("a handler hangs")
		release := make(chan struct{})
		r.hung.Store("in-0", release)
		held := r.publishPairs()[0]
		r.expectOthersSoon(held)
		close(release)
		s.expectExact()
		r.expectConnections(110)
		r.stop()
	})
}

// Each input partition has two replicas, so the node that is cut off takes the quorum of some. It also leads some of the
// output, and its clients stay connected.
func TestRelay_goesOnBesideAnInputWithoutAQuorum(t *testing.T) {
	runRelayTest(t, "n1 n2 n3", func(s *relaySite) {
		const width = 6
		r := s.newPairRelay(width, "--replicas 2")
		r.publishPairs()
		r.start()
		s.expectExact()

		s.log.say("the leaders of shared connections are cut off")
		release := make(chan struct{})
		for i := range width {
			r.hung.Store(fmt.Sprint("in-", i), release)
		}
		r.publishPairs()
		s.network.setCut([]int{3})
		close(release)
		time.Sleep(20 * time.Second)
		s.network.setCut(nil)
		s.steps("settle")
		s.expectExact()
		r.expectConnections(2*width + 1)
		r.stop()

		s.log.say("a worker starts while some inputs have no quorum")
		var held []int
		for i, inputs := range r.publishPairs() {
			var partition admin.Stream
			if s.get(s.machine(1), "/api/v1/streams/%2F/in-"+strconv.Itoa(i), &partition) == "" && slices.Contains(partition.Replicas, "n3") {
				held = append(held, inputs...)
			}
		}
		if len(held) == 0 || len(held) == width*width {
			s.fail("n3 must have some partitions of the input, and not all")
		}
		s.steps("kill n3", "wait 10s")
		r.start()
		r.expectOthersSoon(held)
		s.steps("start n3", "settle")
		s.expectExact()
		r.stop()
	})
}

func TestRelay_namesTheQuotaThatStopsIt(t *testing.T) {
	for _, quota := range []string{"--max-connections", "--max-channels"} {
		t.Run(quota, func(t *testing.T) {
			runRelayTest(t, "n1", func(s *relaySite) {
				s.publish(20)
				s.command("user limit set guest " + quota + " 3")
				s.startWorker()
				s.until("the log names the quota", func() bool { return s.said.has("code 17", "quota") })
				s.command("user limit set guest " + quota + " 100")
				s.expectExact()
			})
		})
	}
}
