//go:build cases

package streams

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// cable is a client's only way to a node.
type cable struct {
	addr string
	mu   sync.Mutex
	cut  bool
	open []net.Conn
}

func newCable(t *testing.T, to string) *cable {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { l.Close() })
	c := &cable{addr: l.Addr().String()}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			c.join(near, to)
		}
	}()
	return c
}

func (c *cable) join(near net.Conn, to string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.cut {
		if far, err := net.Dial("tcp", to); err == nil {
			c.open = append(c.open, near)
			go func() { _, _ = io.Copy(far, near); far.Close() }()
			go func() { _, _ = io.Copy(near, far); near.Close() }()
			return
		}
	}
	near.Close()
}

func (c *cable) setCut(cut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = cut
	for ; cut && len(c.open) > 0; c.open = c.open[1:] {
		c.open[0].Close()
	}
}

// A publisher is cut off before its first confirm, with ids queued that its successor then uses too.
func TestTakeOver_returningPublisherIsTold(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	createOrdersOn(t, c.Nodes[0])
	harness.Must(t, c.AwaitFollowed("orders"))
	leader := c.Leader("orders")
	n := c.Others(leader)[0]
	send := func(p *client.ReliablePublisher, count int) {
		for range count {
			_, err := p.Publish([]byte("m"))
			harness.Must(t, err)
		}
		harness.Must(t, p.Flush())
	}
	open := func(addr, name string) *client.ReliablePublisher {
		p, err := client.NewReliablePublisher(t.Context(), client.Config{Addr: addr}, client.Recovery{Patience: time.Minute}, client.PublisherConfig{Stream: "orders", Reference: name})
		harness.Must(t, err)
		t.Cleanup(p.Close)
		return p
	}
	way := newCable(t, n.Stream)
	returning := []*client.ReliablePublisher{open(way.addr, "ours"), open(way.addr, "theirs")}
	way.setCut(true)
	for _, old := range returning {
		old.Conn().Abort() // it has gone to the leader directly, but reconnects through the cable
		send(old, 20)
	}
	successor := open(n.Stream, "ours")
	send(successor, 10)
	harness.Must(t, successor.Drain(t.Context()))
	// This successor declares as other clients do.
	harness.Must(t, harness.Publish(t.Context(), rig.Dial(t, n), client.PublisherConfig{Stream: "orders", Reference: "theirs"}, []byte("m")))

	leader.Kill()
	way.setCut(false)
	for i, old := range returning {
		if err := old.Drain(t.Context()); !errors.Is(err, client.ErrTakenOver) || old.Unconfirmed() != 20 {
			t.Errorf("publisher %d has %d of 20 unconfirmed: %v", i, old.Unconfirmed(), err)
		}
	}
	send(successor, 1)
	harness.Must(t, successor.Drain(t.Context()))
}

// The outage outlasts the old Client's timeout, so its next call needs a new publisher.
func TestTakeOver_outlastsTheTimeout(t *testing.T) {
	t.Parallel()
	r := createOrdersOn(t, harness.Start(t))
	way := newCable(t, r.Node.Stream)
	old, err := client.Open(t.Context(), client.Config{Addr: way.addr}, client.Options{Reference: "service", Patience: time.Second})
	harness.Must(t, err)
	defer old.Close()
	harness.Must(t, old.Publish(t.Context(), "orders", client.Message{}))
	way.setCut(true)
	if err := old.Publish(t.Context(), "orders", client.Message{}); !errors.Is(err, client.ErrNoBroker) {
		t.Fatal(err)
	}
	_, err = r.Conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders", Reference: "service"})
	harness.Must(t, err)
	way.setCut(false)
	if err := old.Publish(t.Context(), "orders", client.Message{}); !errors.Is(err, client.ErrTakenOver) {
		t.Errorf("the old client has taken its name back: %v", err)
	}
}

// sharedName runs instances of a service under one publisher name, and records their confirms.
type sharedName struct {
	t                 *testing.T
	numbers, confirms atomic.Int64
	takenOver         atomic.Int64
	confirmed         sync.Map // by body
}

// start runs one Client from several goroutines, until its first error or stop.
func (s *sharedName) start(addr string) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	c, err := client.Open(ctx, client.Config{Addr: addr}, client.Options{Reference: "service", Log: slog.New(slog.DiscardHandler)})
	harness.Must(s.t, err)
	var running sync.WaitGroup
	for range 3 {
		running.Go(func() {
			for ctx.Err() == nil {
				s.publish(ctx, c, cancel)
			}
		})
	}
	running.Go(func() {
		_ = c.ConsumeBatch(ctx, "inputs", "service", client.BatchOptions{Size: 1, DrainTimeout: time.Second}, func(ctx context.Context, batch []client.Message) error {
			_, err := c.Send(ctx, "orders", client.Message{Body: resultOf(batch[0].Stream, batch[0].Offset)})
			if err == nil && batch[0].Offset%2 == 0 { // the others leave the wait to the consumer
				err = c.Flush(ctx)
			}
			return err
		})
	})
	return func() {
		cancel()
		running.Wait()
		_ = c.Close() // it reports the failures again
	}
}

func (s *sharedName) publish(ctx context.Context, c *client.Client, end func()) {
	messages := make([]client.Message, 20)
	for i := range messages {
		messages[i].Body = fmt.Append(nil, s.numbers.Add(1))
	}
	switch err := c.Publish(ctx, "orders", messages...); {
	case err == nil:
		for _, m := range messages {
			s.confirmed.Store(string(m.Body), true)
		}
		s.confirms.Add(1)
	case errors.Is(err, client.ErrTakenOver):
		s.takenOver.Add(1)
		end()
	}
}

func resultOf(partition string, offset uint64) []byte { return fmt.Append(nil, partition, "@", offset) }

// Instances are cut off, replaced and let back in, and the node is killed. Every confirmed message is stored,
// and no stored offset has passed an input whose result is missing.
func TestTakeOver_seeded(t *testing.T) {
	t.Parallel()
	seed := rig.EnvNumber(t, "SEED", 1)
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	r := createOrdersOn(t, harness.Start(t))
	r.Node.Run(t, "super", "create", "inputs", "--partitions", "2").Want(0)
	partitions := []string{"inputs-0", "inputs-1"}
	for _, partition := range partitions {
		r.Node.Publish(t, partition, harness.Messages(50_000, func(int) []byte { return []byte("m") })...)
	}
	s := &sharedName{t: t}
	flows := func() {
		goal := s.confirms.Load() + 10
		rig.Eventually(t, "confirms", func() bool { return s.confirms.Load() >= goal })
	}
	way := newCable(t, r.Node.Stream)
	stop := s.start(way.addr)
	for _, round := range random.Perm(6) {
		flows()
		way.setCut(round%3 != 0)
		told := s.takenOver.Load()
		stopOld := stop
		oldWay := way
		if round%3 == 2 { // a successor that writes less than the old instance has queued
			r.Node.StartCommand(t, strings.NewReader("x\n"), "publish", "orders", "--name", "service").Finish().Want(0)
		} else {
			way = newCable(t, r.Node.Stream)
			stop = s.start(way.addr)
			flows()
		}
		if random.IntN(2) == 0 {
			r.Node.Kill()
			r.Node.Restart()
		}
		oldWay.setCut(false)
		rig.Eventually(t, "the old instance is told", func() bool { return s.takenOver.Load() > told })
		stopOld()
		if way == oldWay {
			stop = s.start(way.addr)
		}
	}
	// The rounds wait only for publishers, and may all be over before a consumer has stored an offset.
	conn := rig.Dial(t, r.Node)
	for _, partition := range partitions {
		rig.Eventually(t, "a position in "+partition, func() bool {
			next, _, _ := conn.QueryPosition(t.Context(), "service", partition)
			return next > 0
		})
	}
	stop()

	stored := map[string]bool{}
	for line := range strings.Lines(r.Node.Run(t, "consume", "orders").Out) {
		stored[strings.TrimSpace(line)] = true
	}
	for body := range s.confirmed.Range {
		if !stored[body.(string)] {
			t.Fatalf("V1: seed %d: message %s is confirmed, and not stored", seed, body)
		}
	}
	for _, partition := range partitions {
		next, _, err := rig.Dial(t, r.Node).QueryPosition(t.Context(), "service", partition)
		if err != nil || next == 0 {
			t.Fatalf("%sseed %d: the position in %s is %d: %v", rig.IfAnswered("V13", err), seed, partition, next, err)
		}
		for offset := range next {
			if !stored[string(resultOf(partition, offset))] {
				t.Fatalf("W3: seed %d: the position in %s is %d, but input %d has no result", seed, partition, next, offset)
			}
		}
	}
	t.Logf("FIGURE two clients under one name: %d messages stored, none of the confirmed missing", len(stored))
}
