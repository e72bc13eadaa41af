package whole

import (
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/wait"
)

// service keeps one process of the application running, as a service manager does. It also stops and kills it at random.
type service struct {
	*platform
	machine            int
	role               string
	flow               *flow
	lifetime, downtime time.Duration // means; without a lifetime, the process stays up
	main               func(*instance) error
	random             *rand.Rand

	stop    context.CancelFunc // nil while the operator has stopped the service
	stopped sync.WaitGroup
}

// instance is one run of such a process.
type instance struct {
	*platform
	machine  int
	life     context.Context // ends when the process does
	signaled context.Context // ends with SIGTERM
	killed   atomic.Bool
	random   *rand.Rand // only for its main goroutine
}

func (p *platform) newService(role string, f *flow, lifetime time.Duration, main func(*instance) error) *service {
	p.placed++
	return &service{platform: p, machine: min(firstServiceMachine+p.placed, machinesMax), role: role, flow: f, lifetime: lifetime, downtime: min(lifetime/3, 5*time.Second), main: main, random: forkRandom(p.seeds)}
}

func forkRandom(from *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(from.Uint64(), 0)) }

// around draws a time with that mean.
func around(random *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration((0.1 + 1.8*random.Float64()) * float64(mean))
}

type services []*service

func (all services) start() {
	for _, s := range all {
		if s.stop == nil {
			var ctx context.Context
			ctx, s.stop = context.WithCancel(context.Background())
			s.stopped.Go(func() { s.supervise(ctx) })
		}
	}
}

// stop returns when all processes have ended.
func (all services) stop() {
	for _, s := range all {
		if s.stop != nil {
			s.stop()
			s.stop = nil
		}
	}
	for _, s := range all {
		s.stopped.Wait()
	}
}

// isolate cuts one of the services off from all nodes for a while. Its process stays up, and must recover by itself.
func (w *world) isolate(choice int, d time.Duration) {
	all := w.workload.all()
	cut := &split{machines: []int{all[choice%len(all)].machine}, ended: make(chan struct{})}
	held := w.workload.held.Swap(true)
	w.network.clientCut.Store(cut)
	w.sleep(d)
	close(cut.ended)
	w.workload.held.Store(held)
}

func (s *service) supervise(ctx context.Context) {
	select {
	case <-s.flow.declared:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		s.runOnce(ctx)
		for back := time.Now().Add(around(s.random, s.downtime)); wait.Sleep(ctx, pollEvery); {
			if s.held.Load() || time.Now().After(back) {
				break
			}
		}
	}
}

// gracePeriod is the time from SIGTERM to SIGKILL.
const gracePeriod = 5 * time.Second

func (s *service) runOnce(ctx context.Context) {
	life, end := context.WithCancel(context.Background())
	defer end()
	signaled, signal := context.WithCancel(life)
	defer signal()
	in := &instance{platform: s.platform, machine: s.machine, life: life, signaled: signaled, random: forkRandom(s.random)}
	exited, exit := context.WithCancel(life)
	go func() {
		defer exit()
		if err := s.main(in); err != nil && signaled.Err() == nil {
			s.fail("M5: a %s of %s has ended: %v", s.role, s.flow.name, err)
		}
	}()
	for due := false; !due; {
		select {
		case <-exited.Done():
			return
		case <-ctx.Done():
			due = true
		case <-time.After(max(around(s.random, s.lifetime), pollEvery)):
			due = s.lifetime > 0 && !s.held.Load()
		}
	}
	if clean := ctx.Err() != nil || s.random.IntN(3) > 0; clean {
		signal()
		wait.Sleep(exited, gracePeriod)
	}
	event := s.role + " stops"
	if exited.Err() == nil {
		in.killed.Store(true)
		event = s.role + " kills"
	}
	s.events.add(event, 1)
}

// open waits for a cluster. It returns nil if the process must end first. The client's log also goes to readers.
func (in *instance) open(publisherName string, readers ...io.Writer) *client.Client {
	log := slog.New(slog.NewTextHandler(io.MultiWriter(append([]io.Writer{in}, readers...)...), nil))
	for again := true; again; again = wait.Sleep(in.signaled, pollEvery) {
		if c, err := client.Open(in.signaled, in.config(in.life, in.machine), client.Options{Reference: publisherName, Patience: time.Hour, Log: log}); err == nil {
			return c
		}
	}
	return nil
}

// Write logs a line, unless the process is dead.
func (in *instance) Write(line []byte) (int, error) {
	if err := in.life.Err(); err != nil {
		return 0, err
	}
	return in.log.Write(line)
}
