//go:build cases

package streams

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire/amqp"
)

// A service reads orders as billing. save stores all of its messages or none.
type service func(ctx context.Context, c *client.Client, size int, save func(...client.Message) error) error

var services = map[string]service{
	"Consume": func(ctx context.Context, c *client.Client, _ int, save func(...client.Message) error) error {
		return c.Consume(ctx, "orders", "billing", func(_ context.Context, m client.Message) error { return save(m) })
	},
	"ConsumeBatch": func(ctx context.Context, c *client.Client, size int, save func(...client.Message) error) error {
		options := client.BatchOptions{Size: size, Retry: true}
		return c.ConsumeBatch(ctx, "orders", "billing", options, func(_ context.Context, batch []client.Message) error { return save(batch...) })
	},
	"Relay": func(ctx context.Context, c *client.Client, size int, save func(...client.Message) error) error {
		return c.Relay(ctx, "orders", "billing", "invoices", client.RelayOptions{Size: size}, func(_ context.Context, m client.Message) (*client.Message, error) {
			return &client.Message{Body: m.Body}, save(m)
		})
	},
}

// The steps of docs/troubleshooting.md skip a bad message in the middle of a batch, and no other. The test takes the batch
// size, the commands and their output from that page.
func TestRunbook_skipsOneBadMessage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/troubleshooting.md")
	harness.Must(t, err)
	steps := regexp.MustCompile("(?s)`Size: (\\d+)`.*?\\$ millrace (consume .*?) > skipped.json\n\\$ millrace (.*?)\n(.*?)```").FindStringSubmatch(string(page))
	if steps == nil {
		t.Fatal("the page has other steps")
	}
	size, _ := strconv.Atoi(steps[1])
	for name, service := range services {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := harness.Start(t)
			n.Run(t, "stream", "create", "orders").Want(0)
			n.Run(t, "stream", "create", "invoices").Want(0)
			bodies := strings.Fields("a b c d bad e f last")
			n.Publish(t, "orders", harness.Messages(len(bodies), func(i int) []byte { return amqp.AppendData(nil, []byte(bodies[i])) })...)

			saved := slices.Concat(runService(t, n, service, 0), runService(t, n, service, size))
			if stored := rig.GetJSON[admin.TrackingEntry](t, n, "/api/v1/streams/%2F/orders/tracking/billing"); stored.Value != 3 {
				t.Errorf("V13: the bad message does not follow the stored offset %d", stored.Value)
			}
			n.Run(t, strings.Fields(steps[2])...).Want(0, "bad")
			if moved := n.Run(t, strings.Fields(steps[3])...); moved.Err+moved.Out != steps[4] {
				t.Errorf("the page shows %q for %s", steps[4], moved)
			}
			saved = append(saved, runService(t, n, service, 0)...)
			if name == "Relay" {
				saved = strings.Fields(n.Run(t, "consume", "invoices", "--offset", "first").Out)
			}
			if got := fmt.Sprint(saved); got != "[a b c d e f last]" {
				t.Errorf("M4: it has saved %s", got)
			}
		})
	}
}

// runService stops the service when it meets the bad message or the last one.
func runService(t *testing.T, n *harness.Node, run service, size int) (saved []string) {
	c, err := client.Open(t.Context(), client.Config{Addr: n.Stream}, client.Options{Log: slog.New(slog.DiscardHandler)})
	harness.Must(t, err)
	defer c.Close()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	err = run(ctx, c, size, func(batch ...client.Message) error {
		var bodies []string
		for _, m := range batch {
			bodies = append(bodies, string(m.Body))
		}
		if slices.Contains(bodies, "bad") {
			stop()
			return errors.New("a bad message")
		}
		if saved = append(saved, bodies...); slices.Contains(bodies, "last") {
			stop()
		}
		return nil
	})
	t.Logf("with size %d, it saves %s and ends with: %v", size, saved, err)
	return saved
}
