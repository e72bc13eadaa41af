package goclient

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/wire"
)

// A source is a real RabbitMQ with the stream plugin, and with the user "mover".
type source struct {
	*rabbit
	addr          string
	plain, secure []string // flags of `mirror create`
	filters       bool     // RabbitMQ has them since 3.13
}

func startSource(t *testing.T, settings ...string) *source {
	dir, port, tlsPort, httpsPort := t.TempDir(), freePort(), freePort(), freePort()
	authority := must(link.NewAuthority("test", time.Now(), time.Hour))
	pair := must(authority.IssueServer([]string{"127.0.0.1"}, time.Now(), time.Hour))
	ca, cert, key := filepath.Join(dir, "ca"), filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	for path, text := range map[string][]byte{ca: authority.CertPEM, cert: pair.CertPEM, key: pair.KeyPEM} {
		must(0, os.WriteFile(path, text, 0o600))
	}
	s := &source{addr: "127.0.0.1:" + port}
	s.rabbit = startRabbit(t, "stream.listeners.tcp.1 = "+s.addr, "stream.listeners.ssl.1 = 127.0.0.1:"+tlsPort,
		"stream.advertised_host = 127.0.0.1", "stream.advertised_tls_host = 127.0.0.1",
		"ssl_options.certfile = "+cert, "ssl_options.keyfile = "+key, "ssl_options.verify = verify_none", "ssl_options.fail_if_no_peer_cert = false",
		"management.ssl.ip = 127.0.0.1", "management.ssl.port = "+httpsPort, "management.ssl.certfile = "+cert, "management.ssl.keyfile = "+key,
		strings.Join(settings, "\n"))
	s.plain = []string{"--from", "rabbitmq-stream://mover@" + s.addr, "--from-http", s.Endpoint}
	s.secure = []string{"--from", "rabbitmq-stream+tls://mover@127.0.0.1:" + tlsPort, "--from-http", "https://127.0.0.1:" + httpsPort, "--from-ca", ca}
	s.filters = !strings.HasPrefix(must(s.Overview()).RabbitMQVersion, "3.")
	s.done(s.PutUser("mover", rabbithole.UserSettings{Password: rig.SourcePassword, Tags: rabbithole.UserTags{"administrator"}}))
	s.done(s.UpdatePermissionsIn("/", "mover", rabbithole.Permissions{Read: ".*"}))
	return s
}

func (s *source) connect() (conn *client.Conn) {
	rig.Retry(s.t, hangs, func() (err error) {
		conn, err = client.Dial(s.t.Context(), client.Config{Addr: s.addr, Timeout: time.Minute})
		return err
	})
	s.t.Cleanup(conn.Abort)
	return conn
}

func (s *source) create(name string, arguments ...string) {
	conn := s.connect()
	defer conn.Close()
	must(0, conn.Create(s.t.Context(), name, wire.PropertiesOf(arguments...).Map()))
}

// load publishes as two named publishers, and stores offsets, until ctx ends or the connection breaks.
func (s *source) load(ctx context.Context, conn *client.Conn, name string) (err error) {
	var publishers [2]*client.Publisher
	for i := range publishers {
		if publishers[i], err = conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: name, Reference: fmt.Sprint("p", i)}); err != nil {
			return err
		}
	}
	ids := [2]uint64{publishers[0].Last(), publishers[1].Last()}
	for round := 0; ctx.Err() == nil && err == nil; round++ {
		p, id := publishers[round%2], &ids[round%2]
		*id += 3
		err = errors.Join(p.Send(*id-2, body(round)), p.SendSubBatch(*id-1, 0, body(round), body(round+1)), p.Flush())
		if s.filters && round%3 == 0 {
			err = errors.Join(err, p.SendFiltered(*id, "eu", body(round)))
		}
		err = errors.Join(err, p.Drain(s.t.Context()), conn.StoreOffset(fmt.Sprint("c", round%2), name, *id))
		time.Sleep(5 * time.Millisecond) // the store then gets a chunk of its own
	}
	return err
}

// run starts a load, and returns the function that ends it.
func (s *source) run(name string) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var loading sync.WaitGroup
	s.t.Cleanup(loading.Wait) // it must not log after the test
	loading.Go(func() {
		logged := ""
		for ctx.Err() == nil {
			conn, err := client.Dial(ctx, client.Config{Addr: s.addr})
			if err == nil {
				err = s.load(ctx, conn, name)
				_ = conn.Close()
			}
			if err != nil && ctx.Err() == nil && err.Error() != logged { // no failure, because the test kills the broker
				logged = err.Error()
				s.t.Log("the load on RabbitMQ:", err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		loading.Wait()
	}
}

func next(site rig.Site, name string) uint64 { return site.Await(name, mirror.CaughtUp, 0).Next }

// A mirror copies a real RabbitMQ over TLS under load, while RabbitMQ and the mirror's leader are
// killed. Afterwards all messages and references are equal.
func TestMirror_equalsRabbitMQAfterFailures(t *testing.T) {
	peer, cluster := startSource(t), harness.StartCluster(t, 3)
	site := rig.Site{T: t, Node: cluster.Nodes[0]}
	peer.create("orders", "stream-max-segment-size-bytes", "20000")
	peer.create("other")
	peer.done(peer.PutPolicy("/", "week", rabbithole.Policy{Pattern: "^orders", ApplyTo: "queues", Definition: map[string]any{"max-age": "7D"}}))
	peer.done(peer.DeclareExchange("/", "invoices", rabbithole.ExchangeSettings{Type: "direct", Durable: true}))
	for i, name := range []string{"invoices-eu", "invoices-us"} {
		peer.create(name)
		peer.done(peer.DeclareBinding("/", rabbithole.BindingInfo{
			Source: "invoices", Destination: name, DestinationType: "queue", RoutingKey: name, Arguments: map[string]any{"x-stream-partition-order": 1 - i},
		}))
	}
	large := must(peer.connect().DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders", Reference: "large"}))
	for range 60 {
		must(large.Publish(make([]byte, 100_000)))
	}
	must(0, large.Drain(t.Context()))
	stop := peer.run("orders")
	site.Expect(0, "with 3 mirrors", "mirror create old --match ^(orders|invoices)$", peer.secure...)
	site.Await("orders", mirror.CaughtUp, 500)

	leader := cluster.Leader("orders")
	site.Node = cluster.Others(leader)[0]
	leader.Kill()
	site.Await("orders", mirror.CaughtUp, next(site, "orders")+500)
	leader.Restart()
	peer.kill()
	copied := site.Await("orders", mirror.Unreachable, 0).Next
	peer.start()
	site.Await("orders", mirror.CaughtUp, copied+500)
	site.Expect(7, "still changes", "mirror promote old")
	stop()
	site.Expect(0, "3 streams promoted", "mirror promote old")

	own, theirs := rig.Site{T: t, Node: cluster.Leader("orders")}.Connect(), peer.connect()
	end := uint64(must(own.Stats(t.Context(), "orders"))["committed_offset"] + 1)
	want := rig.Messages(t, theirs, "orders", 0, end)
	rig.SameMessages(t, rig.Messages(t, own, "orders", 0, end), want)
	references := []string{"p0", "p1", "large", "c0", "c1"}
	tracking := rig.Tracking(t, theirs, "orders", references...)
	if got := rig.Tracking(t, own, "orders", references...); got != tracking || strings.Count(got, ";") != 4 {
		t.Errorf("the mirror has %s, and RabbitMQ %s", got, tracking)
	}
	resender := must(own.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders", Reference: "p0"}))
	must(0, errors.Join(resender.Send(resender.Last(), body(0)), resender.Drain(t.Context())))
	if now := must(own.Stats(t.Context(), "orders"))["committed_offset"]; uint64(now+1) != end {
		t.Errorf("a resent message was stored at %d", now)
	}
	if got := fmt.Sprint(must(own.Partitions(t.Context(), "invoices"))); got != "[invoices-us invoices-eu]" {
		t.Errorf("the partitions are %s", got)
	}
	site.Expect(0, "max-age=7D", "stream describe orders")
	t.Logf("FIGURE mirror: %d messages and %d holes are equal", len(want), int(end)-len(want))
	if len(want) == int(end) {
		t.Error("the stream has no holes")
	}
}

// A mirror stops if a real RabbitMQ loses messages, for example by its retention.
func TestMirror_stopsWhenRabbitMQLosesMessages(t *testing.T) {
	peer, site := startSource(t), rig.Site{T: t, Node: harness.Start(t)}
	conn := peer.connect()
	fill := func(name string, chunks int) {
		p := must(conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: name, Reference: "p"}))
		for range chunks {
			must(p.Publish(make([]byte, 1000)))
			must(0, p.Drain(t.Context()))
		}
		must(0, p.Close(t.Context()))
	}
	first := func(name string) uint64 {
		offsets := make(chan uint64, 1)
		c := must(conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: name, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 1, ManualCredit: true,
			Deliver: func(d *client.Delivery) { offsets <- uint64(d.Header.BaseOffset) },
		}))
		defer c.Close(t.Context())
		return <-offsets
	}
	for _, name := range []string{"shorter", "longer", "lost", "trimmed"} {
		peer.create(name, "stream-max-segment-size-bytes", "5000", "max-length-bytes", "30000")
		fill(name, 20)
	}
	site.Run("mirror create old", peer.plain...)
	site.Run("mirror status old --wait")
	copied := next(site, "lost")
	site.Stop()
	for name, chunks := range map[string]int{"shorter": 5, "longer": 24} {
		must(0, conn.Delete(t.Context(), name))
		peer.create(name)
		fill(name, chunks)
	}
	fill("trimmed", 20)
	fill("lost", 80)
	rig.Eventually(t, "retention has run", func() bool { return first("lost") > copied+2 && first("trimmed") > 0 })
	site.Restart()
	site.Await("shorter", mirror.Diverged, 0)
	site.Await("longer", mirror.Diverged, 0)
	site.Await("trimmed", mirror.CaughtUp, 40)
	if m := site.Await("lost", mirror.Overtaken, 0); m.Next != copied {
		t.Errorf("the overtaken mirror has gone from %d to %d", copied, m.Next)
	}
	rig.Eventually(t, "the halts are recorded", func() bool { return strings.Count(site.Log(), "a mirror stops") == 3 })
	site.Run("mirror resume old --stream lost --accept-gap")
	site.Await("lost", mirror.CaughtUp, 100)
	site.Run("mirror promote old --stream lost")
	if got := rig.Tracking(t, site.Connect(), "lost", "p"); got != "p published 100" {
		t.Error(got)
	}
}

// A counter is an application: its publisher sends the numbers from 0 on, and its consumer stores its offset.
type counter struct {
	t        *testing.T
	received atomic.Int64
}

// run starts the application on a broker, as after a restart. It returns the function that stops it.
// The consumer stops early, so that it has messages left.
func (a *counter) run(addr string, backlog int64) (stop func() (published int64)) {
	env := environment(a.t, &harness.Node{Stream: addr})
	from := stream.OffsetSpecification{}.First()
	if stored, err := env.QueryOffset("reader", "orders"); err == nil {
		from = stream.OffsetSpecification{}.Offset(stored + 1)
	}
	var mu sync.Mutex // guards paused and last
	paused, last := false, int64(-1)
	consumer := must(env.NewConsumer("orders", func(c stream.ConsumerContext, m *amqp.Message) {
		mu.Lock()
		defer mu.Unlock()
		if paused {
			return
		}
		if got, want := string(m.GetData()), strconv.FormatInt(a.received.Load(), 10); got != want {
			a.t.Errorf("the consumer gets %s, want %s", got, want)
			paused = true
		}
		last = c.Consumer.GetOffset()
		if a.received.Add(1)%50 == 0 {
			_ = c.Consumer.StoreCustomOffset(last) // the last store is checked
		}
	}, stream.NewConsumerOptions().SetConsumerName("reader").SetOffset(from).SetCRCCheck(true).SetManualCommit()))

	p := publish(a.t, env, "orders", stream.NewProducerOptions().SetProducerName("writer"))
	first := must(p.producer.GetLastPublishingId())
	var sent atomic.Int64
	var stopAt atomic.Int64
	stopAt.Store(math.MaxInt64)
	var sending sync.WaitGroup
	sending.Go(func() {
		for n := max(first-10, 0); n < stopAt.Load(); n++ { // it repeats some, as after lost confirms
			m := amqp.NewMessage([]byte(strconv.FormatInt(n, 10)))
			m.SetPublishingId(n + 1)
			must(0, p.producer.Send(m))
			sent.Store(n + 1)
			if n%20 == 0 {
				time.Sleep(5 * time.Millisecond)
			}
		}
	})
	return func() int64 {
		mu.Lock()
		paused = backlog > 0
		mu.Unlock()
		stopAt.Store(sent.Load() + backlog + 100)
		sending.Wait()
		p.await(int(sent.Load() - max(first-10, 0)))
		rig.Eventually(a.t, "the consumer has read all", func() bool { return backlog > 0 || a.t.Failed() || a.received.Load() == sent.Load() })
		must(0, consumer.StoreCustomOffset(last))
		rig.Eventually(a.t, "the offset is stored", func() bool { stored, _ := env.QueryOffset("reader", "orders"); return stored == last })
		must(0, errors.Join(consumer.Close(), p.producer.Close(), env.Close()))
		return sent.Load()
	}
}

// The steps are those of docs/migrate.md.
func TestMirror_switchesAnApplicationOver(t *testing.T) {
	peer, site := startSource(t), rig.Site{T: t, Node: harness.Start(t)}
	peer.create("orders", "stream-max-segment-size-bytes", "100000")
	app := &counter{t: t}
	stop := app.run(peer.addr, 500)
	rig.Eventually(t, "there is history", func() bool { return app.received.Load() > 3000 })

	site.Run("mirror create old --all", peer.plain...)
	site.Run("mirror status old --wait")
	site.Await("orders", mirror.CaughtUp, next(site, "orders")+3000)

	before := stop()
	stopped, read := time.Now(), app.received.Load()
	site.Run("mirror promote old")
	stop = app.run(site.Stream, 0)
	pause := time.Since(stopped)
	rig.Eventually(t, "the application goes on", func() bool { return t.Failed() || app.received.Load() > before+3000 })
	after := stop()
	t.Logf("FIGURE switch-over: %d messages before it, %d of them unread, %d after it; the pause took %v", before, before-read, after-before, pause.Round(time.Millisecond))
	if read >= before {
		t.Error("the consumer had nothing left")
	}
}
