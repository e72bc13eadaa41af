package pipeline

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/check"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/wait"
)

const (
	// Latency is the one-way delay on every link of the pipeline's network.
	Latency = 2 * time.Millisecond
	// timeout bounds each wait for the programs. The machine may be busy.
	timeout = 2 * time.Minute
	// restartEvery is the mean time between two random restarts.
	restartEvery = 4 * time.Second
)

// Pipeline is the running application. One goroutine at a time may call its methods.
type Pipeline struct {
	t           testing.TB
	recorder    *history.Recorder
	supervisors []*supervisor

	mu    sync.Mutex // guards steps
	steps []*history.Step
}

// NewBalancer starts the programs' one address. The nodes must advertise it.
func NewBalancer(t testing.TB) *harness.Balancer {
	front := harness.NewBalancer(t)
	front.Link.SetRoundTrip(2 * Latency)
	front.FollowReadiness()
	return front
}

// Start creates the streams, starts the programs, and returns when orders reach all sinks. It uses
// the HTTP API of a node to see the first subscriptions.
//
// A sink that begins at `next` is stopped as soon as it has subscribed, and misses the first
// invoices. It gets them only if the cluster has remembered its start.
func Start(t testing.TB, front *harness.Balancer, api *harness.Node, recorder *history.Recorder) *Pipeline {
	t.Helper()
	p := &Pipeline{t: t, recorder: recorder}
	dir := t.TempDir()
	for i, program := range programs {
		s := settings{Program: i, Stream: front.Stream, AMQP: front.AMQP, Dir: dir}
		p.supervisors = append(p.supervisors, &supervisor{program: program, settings: s, record: p.record})
	}
	t.Cleanup(p.close)
	declare(t, front.Stream)
	for _, isLate := range []bool{false, true} {
		for _, s := range p.having(sink) {
			if s.is(late) == isLate {
				p.subscribe(s, api)
			}
		}
		p.start(publisher | worker)
		p.flow()
	}
	p.start(everyone)
	p.flow()
	return p
}

func declare(t testing.TB, addr string) {
	c, err := client.Open(t.Context(), client.Config{Addr: addr, Timeout: timeout}, client.Options{})
	harness.Must(t, err)
	defer c.Close()
	arguments := map[string]string{"stream-max-segment-size-bytes": fmt.Sprint(rig.SmallSegment), "queue-leader-locator": "balanced"}
	harness.Must(t, c.DeclareStream(t.Context(), invoices, arguments))
	harness.Must(t, c.DeclareSuperStream(t.Context(), orders, len(partitions), arguments))
}

// subscribe starts a sink for the first time, and records which orders it wants.
func (p *Pipeline) subscribe(s *supervisor, api *harness.Node) {
	wanted := history.Order{Region: s.region}
	s.start()
	if s.is(fromNext) {
		rig.Within(p.t, s.name+" has subscribed", timeout, func() bool {
			return slices.ContainsFunc(rig.GetJSON[admin.Across[admin.Consumer]](p.t, api, "/api/v1/consumers").Items, func(c admin.Consumer) bool {
				return c.Reference == s.name && c.Source != "" && c.Activity != "waiting"
			})
		})
		wanted.Created = time.Now().UnixNano()
		s.stop(errShutdown)
	}
	p.record(history.Step{Kind: history.Subscribed, Program: s.name, Order: wanted})
}

// RestartAtRandom shuts programs down or kills them, and starts them again, until stop is called.
// The sink that is often away runs for a quarter of the time.
func (p *Pipeline) RestartAtRandom(seed uint64) (stop func()) {
	random := rand.New(rand.NewPCG(seed, 2))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for wait.Sleep(ctx, time.Duration(random.Int64N(int64(2*restartEvery)))) {
			how := []error{errShutdown, errKilled}[random.IntN(2)]
			s := p.supervisors[random.IntN(len(p.supervisors))]
			s.stop(how)
			s.start()
			p.stop(away, how)
			if random.IntN(4) == 0 {
				p.start(away)
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// Finish fails the test unless all programs work, and the sinks get every order that they should.
// The cluster must be healthy.
func (p *Pipeline) Finish() check.PipelineResult {
	p.t.Helper()
	defer p.stop(everyone, errKilled)
	p.start(everyone)
	p.flow()
	p.stop(publisher, errShutdown)
	rig.Retry(p.t, rig.UsableWithin, func() error { return check.Pipeline(p.recorded()).Err() })
	return check.Pipeline(p.recorded())
}

// flow waits until every running sink has got a new order from each publisher and through each
// partition. It returns how long that took.
func (p *Pipeline) flow() time.Duration {
	p.t.Helper()
	type path struct{ source, sink string }
	since := time.Now().UnixNano()
	before := len(p.recorded())
	sources := slices.Clone(partitions)
	for _, s := range p.having(publisher) {
		sources = append(sources, s.name)
	}
	return rig.Retry(p.t, timeout, func() error {
		works := map[path]bool{}
		for _, step := range p.recorded()[before:] {
			if step.Kind == history.Received && step.Created > since {
				works[path{step.Publisher, step.Program}] = true
				works[path{step.Stream, step.Program}] = true
			}
		}
		for _, s := range p.having(sink) {
			for _, source := range sources {
				if s.running() && !works[path{source, s.name}] {
					return fmt.Errorf("%s gets no new order of %s", s.name, source)
				}
			}
		}
		return nil
	})
}

func (p *Pipeline) having(traits trait) []*supervisor {
	return slices.DeleteFunc(slices.Clone(p.supervisors), func(s *supervisor) bool { return !s.is(traits) })
}

func (p *Pipeline) start(traits trait) {
	for _, s := range p.having(traits) {
		s.start()
	}
}

func (p *Pipeline) stop(traits trait, how error) {
	var all sync.WaitGroup
	for _, s := range p.having(traits) {
		all.Go(func() { s.stop(how) })
	}
	all.Wait()
}

func (p *Pipeline) record(step history.Step) {
	p.mu.Lock()
	defer p.mu.Unlock()
	step.At = p.recorder.Now()
	p.steps = append(p.steps, &step)
	p.recorder.Record(history.Event{Step: &step})
	if step.Kind == history.Ended {
		p.t.Logf("%s has ended at %.1f s: %s", step.Program, step.At.Seconds(), step.Error)
	}
}

func (p *Pipeline) recorded() []*history.Step {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.steps
}

func (p *Pipeline) close() {
	p.stop(everyone, errKilled)
	for _, s := range p.supervisors {
		if p.t.Failed() && s.log != "" {
			p.t.Logf("log of %s:\n%s", s.name, s.log)
		}
	}
}
