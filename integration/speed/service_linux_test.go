package speed

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

var (
	serviceRounds = flag.Int("service-rounds", 0, "let TestService compare the clients in so many rounds")
	serviceWidth  = flag.Int("service-partitions", 48, "the partitions of TestService's wide runs")
	serviceTime   = flag.Duration("service-time", 3*time.Second, "how long each client runs in a round of TestService")
)

// backlogPerSecond sizes the input by the length of a round.
const backlogPerSecond = 700_000

// TestService prints what a Go service achieves and costs, beside the last release's client. Both use the same node.
// A missed rate does not fail the test.
func TestService(t *testing.T) {
	if *serviceRounds == 0 {
		t.Skip("make bench OF=service runs this test")
	}
	ours := harness.Service(t)
	released := harness.LastRelease.Service(t)
	t.Run("release", func(t *testing.T) {
		for _, width := range []int{1, 12} {
			b := newServiceBench(t, width)
			backlog := fmt.Sprint("-messages ", int(serviceTime.Seconds()*backlogPerSecond))
			b.run(ours, backlog+" publish")
			b.compare(ours, released, "publishing", "-stream out publish")
			b.compare(ours, released, "ConsumeBatch", backlog+" consume")
			b.compare(ours, released, "Relay, every pair,", backlog+" -rekey x relay")
			b.node.Stop()
		}
	})
	t.Run("wide", func(t *testing.T) {
		b := newServiceBench(t, *serviceWidth)
		b.print("publishing", b.run(ours, "-messages 500000 publish"))
		b.print("ConsumeBatch", b.run(ours, "-messages 500000 consume"))
		b.print("Relay, equal keys", b.run(ours, "-messages 500000 relay"))
		if b.width <= 48 { // the publishers grow with the square
			b.print("Relay, every pair", b.run(ours, "-messages 500000 -time 10s -rekey x relay"))
		}
	})
	t.Run("memory", func(t *testing.T) {
		const slow, memoryMax = "-delay 1s -messages 96000 -time 5s consume", 250e6
		b := newServiceBench(t, 48)
		b.fillWithChunks()
		b.print("slow ConsumeBatch of "+harness.LastRelease.Name+", chunks of 32 kB", b.run(released, slow))
		r := b.run(ours, slow)
		b.print("slow ConsumeBatch, chunks of 32 kB", r)
		if r.Memory > memoryMax {
			t.Errorf("W1: the consumer takes over %.0f MB", memoryMax/1e6)
		}
	})
}

// serviceBench is a node with the super stream "in". Each run gets a new group, and a new super stream "out" unless it only consumes.
type serviceBench struct {
	t           *testing.T
	node        *harness.Node
	width, runs int
}

// serviceRun holds what integration/service prints.
type serviceRun struct {
	Messages, Seconds, Start, Connections, Memory float64
	cpuSeconds                                    float64
}

func newServiceBench(t *testing.T, width int) *serviceBench {
	b := &serviceBench{t: t, node: harness.Start(t), width: width}
	b.command(fmt.Sprint("super create in --partitions ", width))
	return b
}

func (b *serviceBench) command(line string) {
	harness.Run(b.t, append(strings.Fields(line), "--addr", b.node.HTTP)...)
}

func (b *serviceBench) run(program, args string) (r serviceRun) {
	b.runs++
	if !strings.HasSuffix(args, "consume") {
		b.command(fmt.Sprint("super create out --partitions ", b.width))
		defer b.command("super delete out --yes")
	}
	cmd := exec.CommandContext(b.t.Context(), program, strings.Fields(fmt.Sprintf("-addr %s -group run%d %s", b.node.Stream, b.runs, args))...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	harness.Must(b.t, err)
	harness.Must(b.t, json.Unmarshal(out, &r))
	r.cpuSeconds = (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	return r
}

// runFor adds up runs until they have taken about so long, because a fast consumer reaches the input's end earlier.
func (b *serviceBench) runFor(length time.Duration, program, args string) (sum serviceRun) {
	for left := length; left > length/4; {
		r := b.run(program, fmt.Sprint("-time ", left, " ", args))
		sum.Messages += r.Messages
		sum.Seconds += r.Seconds
		sum.cpuSeconds += r.cpuSeconds
		left -= time.Duration(r.Seconds * float64(time.Second))
	}
	return sum
}

// compare also prints the spread of the rounds, and the CPU time, which other work on the machine changes less than a rate.
func (b *serviceBench) compare(ours, released, what, args string) {
	cpu := map[string][]float64{}
	rate := func(program string) func() float64 {
		b.runFor(*serviceTime/6, program, args) // warms the node and the caches up
		return func() float64 {
			r := b.runFor(*serviceTime, program, args)
			cpu[program] = append(cpu[program], r.cpuSeconds*1e6/r.Messages)
			return r.Messages / r.Seconds
		}
	}
	now, before, ratios := inTurn(*serviceRounds, rate(ours), rate(released))
	printRatio(b.t, fmt.Sprintf("%s on %d partitions, to %s's rate", what, b.width, harness.LastRelease.Name), []float64{Median(now) / Median(before)}, "≥", 0.9,
		fmt.Sprintf("%.0f and %.0f messages/s, at %.2f and %.2f µs of the client's CPU for each; the rounds gave %.2f to %.2f",
			Median(now), Median(before), Median(cpu[ours]), Median(cpu[released]), slices.Min(ratios), slices.Max(ratios)))
}

func (b *serviceBench) print(what string, r serviceRun) {
	b.t.Logf("FIGURE service: %s, on %d partitions: %.0f messages/s, %.0f MB, %.0f connections, first message after %.1f s",
		what, b.width, r.Messages/r.Seconds, r.Memory/1e6, r.Connections, r.Start)
}

// fillWithChunks gives each partition two full batches. It awaits each chunk's confirm, so that the node can't merge them.
func (b *serviceBench) fillWithChunks() {
	ctx := b.t.Context()
	c, err := client.Open(ctx, client.Config{Addr: b.node.Stream}, client.Options{})
	harness.Must(b.t, err)
	defer c.Close()
	m := client.Message{Body: make([]byte, 8000)}
	for range 500 {
		for i := range b.width {
			_, err := c.Send(ctx, fmt.Sprint("in-", i), m, m, m, m)
			harness.Must(b.t, err)
		}
		harness.Must(b.t, c.Flush(ctx))
	}
}
