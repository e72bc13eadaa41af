//go:build cases

package upgrades

import (
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The relay of the last release goes on under the new client, beside it and back again. Workers are killed in the middle
// of their batches, and each client redoes a restored output from the record that the other has written.
func TestUpgrade_relayChangesItsClient(t *testing.T) {
	t.Parallel()
	released := harness.LastRelease.Service(t)
	ours := harness.Service(t)
	t.Run("new node", func(t *testing.T) {
		t.Parallel()
		changeRelayClient(t, harness.Start(t), released, ours)
	})
	t.Run("released node", func(t *testing.T) {
		t.Parallel()
		changeRelayClient(t, harness.LastRelease.Start(t), released, ours)
	})
}

func changeRelayClient(t *testing.T, node *harness.Node, released, ours string) {
	r := &mixedRelay{t: t, node: node}
	var err error
	r.client, err = client.Open(t.Context(), client.Config{Addr: r.node.Stream}, client.Options{})
	harness.Must(t, err)
	defer r.client.Close()
	backup := t.TempDir() + "/backup"
	r.command("super create in --partitions 4", "super create out --partitions 3")

	r.start(released, "old")(syscall.SIGKILL)
	r.command("backup " + backup)
	endNew := r.start(ours, "new")
	endOld := r.start(released, "old beside new")
	r.keepBusy("new")
	endNew(syscall.SIGKILL)
	r.expectExact()
	endOld(syscall.SIGTERM)

	for i, program := range []string{ours, released} {
		r.command("super delete out --yes", "restore "+backup+" --only out")
		end := r.start(program, fmt.Sprint("redo ", i))
		r.expectExact()
		end(syscall.SIGTERM)
		r.expectExact()
	}
}

// mixedRelay runs the workers of one relay from "in" to "out".
type mixedRelay struct {
	t      *testing.T
	node   *harness.Node
	client *client.Client
	inputs int
}

func (r *mixedRelay) command(lines ...string) {
	for _, line := range lines {
		harness.Run(r.t, append(strings.Fields(line), "--addr", r.node.HTTP)...)
	}
}

// start returns when the worker is busy.
func (r *mixedRelay) start(program, name string) (end func(syscall.Signal)) {
	cmd := exec.CommandContext(r.t.Context(), program, "-addr", r.node.Stream, "-delay", "2ms", "-mark", name, "relay")
	cmd.Stderr = r.t.Output()
	harness.Must(r.t, cmd.Start())
	r.t.Cleanup(func() { _ = cmd.Wait() })
	r.keepBusy(name)
	return func(signal syscall.Signal) {
		harness.Must(r.t, cmd.Process.Signal(signal))
		if err := cmd.Wait(); err != nil && signal != syscall.SIGKILL {
			r.t.Fatalf("the worker %q: %v", name, err)
		}
	}
}

// keepBusy publishes inputs until a worker stores another result.
func (r *mixedRelay) keepBusy(worker string) {
	_, before := r.results()
	rig.Eventually(r.t, worker+" stores results", func() bool {
		done, now := r.results()
		var inputs []client.Message
		for ; r.inputs < len(done)+400; r.inputs++ {
			key := fmt.Sprintf("%010d", r.inputs)
			inputs = append(inputs, client.Message{Body: []byte(key), RoutingKey: key})
		}
		harness.Must(r.t, r.client.Publish(r.t.Context(), "in", inputs...))
		return now[worker] > before[worker]
	})
}

func (r *mixedRelay) expectExact() {
	rig.Eventually(r.t, "W3: each input has a result", func() bool {
		done, _ := r.results()
		return len(done) == r.inputs
	})
}

// results reads the output up to a marker in each partition, and fails at a duplicate.
func (r *mixedRelay) results() (inputs map[string]bool, byWorker map[string]int) {
	inputs = map[string]bool{}
	byWorker = map[string]int{}
	c, err := client.Open(r.t.Context(), r.client.Config(), client.Options{})
	harness.Must(r.t, err)
	defer c.Close()
	for _, partition := range []string{"out-0", "out-1", "out-2"} {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		marker := rand.Text()
		harness.Must(r.t, c.Publish(ctx, partition, client.Message{ID: marker}))
		harness.Must(r.t, c.Consume(ctx, partition, "", func(_ context.Context, m client.Message) error {
			switch {
			case m.ID == marker:
				cancel()
			case m.ID != "": // an earlier marker
			case inputs[string(m.Body)]:
				return fmt.Errorf("W3: input %s has two results", m.Body)
			default:
				inputs[string(m.Body)] = true
				byWorker[m.Subject]++
			}
			return nil
		}))
		cancel()
	}
	return inputs, byWorker
}
