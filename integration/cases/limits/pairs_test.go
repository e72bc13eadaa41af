//go:build cases

package limits

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// Each test of this file meets two limits at once, whose product is far more than the node's memory. The
// node must live, and another tenant's publisher must go on. PAIRS=full selects the full sizes.

// pairSizes are the numbers of these tests.
type pairSizes struct {
	memory       int64 // of the control group
	messageBytes int   // close to the largest message with that memory
	consumers    int
	publishers   int // of large messages
	fanned       int // connections that reach all streams
	streams      int
	callers      int
	bindings     int
}

var (
	smallPairs = pairSizes{messageBytes: 5e6, consumers: 60, publishers: 30, fanned: 400, streams: 100}
	fullPairs  = pairSizes{
		memory: 512 << 20, messageBytes: 12e6, consumers: 400, publishers: 100, fanned: 1000, streams: 500, callers: 40, bindings: 50_000,
	}
)

// bystanderWaitMax is how long the other tenant may wait for a confirm.
const bystanderWaitMax = 5 * time.Second

// A pair is a node in a control group. guest loads it, and the user "other" publishes in a virtual host of its own.
type pair struct {
	*testing.T
	pairSizes
	node *harness.Node
}

// startPair takes the memory for the small sizes.
func startPair(t *testing.T, smallMemory int64) *pair {
	p := &pair{T: t, pairSizes: fullPairs}
	if os.Getenv("PAIRS") != "full" {
		p.pairSizes = smallPairs
		p.memory = smallMemory
		t.Parallel()
	}
	p.node = harness.StartWithin(t, harness.Allowance{Memory: p.memory, Files: 8192}, "--amqp-addr", "127.0.0.1:0")
	p.call("POST", "/api/v1/vhosts", admin.NewVHost{Name: "other"})
	p.call("POST", "/api/v1/users", admin.NewUser{Name: "other", Secret: admin.Secret{Password: "other"}})
	p.call("PUT", "/api/v1/permissions/other/other", admin.Patterns{Configure: ".*", Write: ".*", Read: ".*"})
	p.call("POST", "/api/v1/streams", admin.CreateStream{VHost: "other", Name: "orders"})
	p.call("POST", "/api/v1/streams", admin.CreateStream{Name: "large"})
	return p
}

func (p *pair) call(method, path string, body any) {
	p.Helper()
	harness.Must(p.T, p.node.Request(method, path, body).Failure())
}

// beside runs a load while the other tenant publishes small and large messages in turn.
func (p *pair) beside(what string, load func()) {
	p.Helper()
	conn, err := client.Dial(p.Context(), client.Config{Addr: p.node.Stream, User: "other", Password: "other", VirtualHost: "other"})
	harness.Must(p.T, err)
	defer conn.Abort()
	pub, err := conn.DeclarePublisher(p.Context(), client.PublisherConfig{Stream: "orders"})
	harness.Must(p.T, err)
	loading, stop := context.WithCancel(p.Context())
	defer stop()
	var longest time.Duration
	ended, begin := make(chan error, 1), time.Now()
	go func() {
		var err error
		for i, tick := 0, time.Tick(50*time.Millisecond); err == nil && (loading.Err() == nil || i < 2); i++ {
			<-tick
			sent := time.Now()
			_, err = pub.Publish(make([]byte, []int{100, 300_000}[i%2]))
			err = errors.Join(err, pub.Drain(p.Context()))
			longest = max(longest, time.Since(sent))
		}
		if err != nil {
			err = fmt.Errorf("the other tenant, after %v and a wait of up to %v: %w", time.Since(begin), longest, err)
		}
		ended <- err
	}()
	load()
	stop()
	harness.Must(p.T, <-ended)
	metrics, err := p.node.Get("/metrics")
	harness.Must(p.T, err)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.node.PID()))
	harness.Must(p.T, err)
	p.Logf("FIGURE %s: %.1f s; the other tenant waited at most %.2f s; %s kB resident at most; %s connections were closed",
		what, time.Since(begin).Seconds(), longest.Seconds(), find(`VmHWM:\s*(\d+)`, status), find(`\nmillrace_connections_closed_for_memory_total (\d+)`, metrics))
	if longest > bystanderWaitMax {
		p.Errorf("the other tenant waited %v for a confirm", longest)
	}
}

func find(pattern string, text []byte) []byte {
	if found := regexp.MustCompile(pattern).FindSubmatch(text); found != nil {
		return found[1]
	}
	return []byte("?")
}

// atOnce runs the jobs at once, and returns the errors of those that fail.
func atOnce(jobs []func() error) (failures []error) {
	results := make(chan error)
	for _, job := range jobs {
		go func() { results <- job() }()
	}
	for range jobs {
		if err := <-results; err != nil {
			failures = append(failures, err)
		}
	}
	return failures
}

func (p *pair) allSucceed(jobs []func() error) {
	p.Helper()
	if failures := atOnce(jobs); failures != nil {
		harness.Must(p.T, fmt.Errorf("%d of %d clients failed; the first: %w", len(failures), len(jobs), failures[0]))
	}
}

// Many consumers of large messages keep a node within its memory, and another tenant's publisher
// goes on.
func TestPairs_consumersAndMessageSize(t *testing.T) {
	p := startPair(t, 256<<20)
	consumers := func() (jobs []func() error) {
		first := amqp091.Table(nil).With("x-stream-offset", amqp091.Text("first"))
		for range p.consumers {
			c := openAMQP(t, p.node.AMQP, &amqp091.BasicQos{PrefetchCount: 1}, &amqp091.BasicConsume{Queue: "large", Arguments: first})
			jobs = append(jobs, func() error { return c.skipDelivery(p.messageBytes) })
		}
		for range 20 {
			raw := openStream(t, p.node.Stream, 0, &wire.Subscribe{Stream: "large", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 1})
			jobs = append(jobs, func() error { return want[*wire.Deliver](raw) })
		}
		return jobs
	}
	what := fmt.Sprintf("%d AMQP and 20 stream consumers get %d MB", p.consumers, p.messageBytes/1e6)
	p.beside(what+" at the tail", func() {
		jobs, publisher := consumers(), openAMQP(t, p.node.AMQP)
		_, err := publisher.Write(amqpMessage("", "large", make([]byte, p.messageBytes)))
		harness.Must(t, err)
		p.allSucceed(jobs)
	})
	p.node.Stop()
	p.node.Restart()
	p.beside(what+" from the disk", func() { p.allSucceed(consumers()) })
}

func TestPairs_connectionsAndFrameSize(t *testing.T) {
	p := startPair(t, 256<<20)
	body := make([]byte, p.messageBytes)
	frame, message := streamMessage(body), amqpMessage("", "large", body)
	// Half of the clients use AMQP, and a quarter each agree on no limit and on the default.
	publishers := func(count, without int) (jobs []func() error) {
		for i := range count / 2 {
			raw := openStream(t, p.node.Stream, uint32(i%2*wire.FrameMaxDefault), &wire.DeclarePublisher{Stream: "large"})
			c := openAMQP(t, p.node.AMQP, &amqp091.ConfirmSelect{})
			jobs = append(jobs, func() error {
				_, err := raw.Write(frame[:len(frame)-without])
				return errors.Join(err, want[*wire.PublishConfirm](raw))
			}, func() error {
				_, err := c.Write(message[:len(message)-without])
				_, unanswered := c.method()
				return errors.Join(err, unanswered)
			})
		}
		return jobs
	}
	p.beside(fmt.Sprintf("%d connections publish %d MB each", p.publishers, p.messageBytes/1e6), func() { p.allSucceed(publishers(p.publishers, 0)) })
	p.beside(fmt.Sprintf("%d connections leave out the last byte", 4*p.publishers), func() {
		go atOnce(publishers(4*p.publishers, 1)) // until the test closes them
		rig.Eventually(t, "they wait", func() bool {
			blocked := 0
			for _, c := range rig.GetJSON[admin.Across[admin.Connection]](t, p.node, "/api/v1/connections").Items {
				if c.Blocked {
					blocked++
				}
			}
			return blocked > 3*p.publishers
		})
	})
}

// fanOut binds so many new streams to amq.fanout.
func (p *pair) fanOut(streams int) {
	arguments := amqp091.Table(nil).With("x-queue-type", amqp091.Text("stream"))
	var methods []amqp091.Method
	for i := range streams {
		name := fmt.Sprint("s", i)
		methods = append(methods, &amqp091.QueueDeclare{Queue: name, Durable: true, Arguments: arguments}, &amqp091.QueueBind{Queue: name, Exchange: "amq.fanout"})
	}
	openAMQP(p.T, p.node.AMQP, methods...)
}

func TestPairs_connectionsAndTheirStreams(t *testing.T) {
	p := startPair(t, 192<<20)
	p.fanOut(p.streams)
	message := amqpMessage("amq.fanout", "", []byte("m"))
	p.beside(fmt.Sprintf("%d connections publish to %d streams each", p.fanned, p.streams), func() {
		var jobs []func() error
		for range p.fanned {
			c := openAMQP(t, p.node.AMQP, &amqp091.ConfirmSelect{})
			jobs = append(jobs, func() error {
				_, err := c.Write(message)
				_, unanswered := c.method()
				return errors.Join(err, unanswered)
			})
		}
		atOnce(jobs) // the node can't keep them all
	})
	if !strings.Contains(p.node.Log(), "the memory for connections is spent") {
		t.Error("the log does not say why connections were closed")
	}
	// The tenant itself goes on too.
	c := openAMQP(t, p.node.AMQP, &amqp091.ConfirmSelect{})
	_, err := c.Write(message)
	_, unanswered := c.method()
	harness.Must(t, errors.Join(err, unanswered))
}

func TestPairs_callersAndListLength(t *testing.T) {
	if os.Getenv("PAIRS") != "full" {
		t.Skip("runs in make long STEP=pairs")
	}
	p := startPair(t, 0)
	const perExchange = 500
	var binders sync.WaitGroup
	for x := range p.bindings / perExchange {
		name := fmt.Sprint("x", x)
		c := openAMQP(t, p.node.AMQP, &amqp091.ExchangeDeclare{Exchange: name, Kind: "topic", Durable: true})
		binders.Go(func() {
			for key := 0; key < perExchange && !t.Failed(); key++ {
				_, err := c.Write(amqp091.AppendMethod(nil, 1, &amqp091.QueueBind{Queue: "large", Exchange: name, RoutingKey: fmt.Sprintf("%0100d", key)}))
				if _, unanswered := c.method(); err != nil || unanswered != nil {
					t.Error(err, unanswered)
				}
			}
		})
	}
	binders.Wait()
	p.call("POST", "/api/v1/users", admin.NewUser{Name: "viewer", Secret: admin.Secret{Password: "viewer"}, Tags: []string{"management"}})
	p.call("PUT", "/api/v1/permissions/%2F/viewer", admin.Patterns{Read: ".*"})
	for _, url := range []string{p.node.Management + "/api/bindings", p.node.HTTP + "/api/v1/bindings"} {
		var jobs []func() error
		for range p.callers {
			jobs = append(jobs, func() error { return p.wantBindings(url) })
		}
		p.beside(fmt.Sprintf("%d callers list %d bindings at %s", p.callers, p.bindings, url[strings.Index(url, "/api"):]), func() { p.allSucceed(jobs) })
	}
}

func (p *pair) wantBindings(url string) error {
	answer := p.node.Request("GET", url, nil, harness.As("viewer", "viewer"), harness.Within(crowdTimeout))
	if got := strings.Count(answer.Body, `"destination":`); answer.Err == nil && got != p.bindings {
		return fmt.Errorf("%d items: %v", got, answer)
	}
	return answer.Err
}
