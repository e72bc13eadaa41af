//go:build cases

package upgrades

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire/amqp091"
)

// A program for 0.8 stores the same bytes as it did then, so no key appears unless a program asks for it.
//
// The expected bytes come from the client, the commands and the node of 0.8. To record them again, copy this
// file into a checkout of that release, and run it there with -v. It logs the text.
func TestUpgrade_programsStoreTheSameBytes(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, "--amqp-addr=localhost:0")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Addr: n.Stream}, client.Options{})
	harness.Must(t, err)
	defer c.Close()
	for _, name := range []string{"published", "forwarded", "relayed", "dead"} {
		harness.Must(t, c.DeclareSuperStream(ctx, name, 1, nil))
	}

	harness.Must(t, c.Publish(ctx, "published", client.Message{RoutingKey: "k", Body: []byte("bare")},
		client.Message{RoutingKey: "k", Body: []byte("full"), ID: "i", Created: time.UnixMilli(5), Properties: map[string]any{"n": 1}}))
	for _, flags := range []string{"--routing-key k --properties a=b", "--routing-separator :", "--routing-field body --json", "--routing-key k --raw"} {
		file := rig.WriteFile(t, "line", `{"annotations":{"x-routing-key":"own"},"body":"b"}`)
		n.Run(t, append([]string{"publish", "published", file}, strings.Fields(flags)...)...).Want(0)
	}
	publishOverAMQP(t, n.AMQP, "published")
	const lastOffset = 7

	relaying, stop := context.WithCancel(ctx)
	defer stop()
	harness.Must(t, c.Relay(relaying, "published", "group", "relayed", client.RelayOptions{}, func(_ context.Context, m client.Message) (*client.Message, error) {
		if m.Offset == lastOffset {
			stop() // the relay still finishes this batch
		}
		m.RoutingKey = "k"
		return &m, nil
	}))
	consuming, stop := context.WithCancel(ctx)
	defer stop()
	harness.Must(t, c.Consume(consuming, "published-0", "", func(_ context.Context, m client.Message) error {
		if m.Offset == lastOffset {
			defer stop()
		}
		return errors.Join(c.Publish(ctx, "forwarded-0", m), c.DeadLetter(ctx, "dead", m, errors.New("bad")))
	}))

	got := ""
	for _, stream := range []string{"published-0", "forwarded-0", "relayed-0", "dead-0"} {
		got += "# " + stream + "\n" + harness.Run(t, "consume", stream, "--raw", "-o", "hex", "--stream", n.Stream)
	}
	t.Log("stored:\n" + got)
	if diff := cmp.Diff(string(rig.ReadFile(t, "testdata/stored-by-0.8.txt")), got); diff != "" {
		t.Error(diff)
	}
}

// publishOverAMQP sends two messages to a super stream's partition 0: by its exchange, and by the default one.
func publishOverAMQP(t *testing.T, addr, super string) {
	conn, err := net.Dial("tcp", addr)
	harness.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	frames := []byte(amqp091.ProtocolHeader)
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionTuneOK{})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionOpen{VirtualHost: "/"})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.ChannelOpen{})
	one := amqp091.Number(amqp091.Int32, 1)
	properties := amqp091.Properties{Headers: amqp091.Table(nil).With("n", one).With("x-kafka-null", one).With("x-kafka-headers", one)}
	for _, to := range []*amqp091.BasicPublish{{Exchange: []byte(super), RoutingKey: []byte("0")}, {RoutingKey: []byte(super + "-0")}} {
		frames = amqp091.AppendHeader(amqp091.AppendMethod(frames, 1, to), 1, 0, &properties)
	}
	_, err = conn.Write(frames)
	harness.Must(t, err)
}
