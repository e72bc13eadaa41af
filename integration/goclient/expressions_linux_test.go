package goclient

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

const (
	filteredStream = "filtered"
	// lastOffset is that of the only message with the property last. Each body is its offset, as one byte.
	lastOffset = 100
	// lastOr precedes each expression, so that a consumer knows when it has all matches.
	lastOr = "last OR "
)

// Both brokers hold the same bytes. They refuse the same expressions, and deliver the same messages
// for 1,000 others: RabbitMQ over AMQP 1.0, and Millrace on its stream port. SEED draws other ones.
func TestExpressions_selectAsOnRabbitMQ(t *testing.T) {
	const wanted = 1000
	streamAddress := "127.0.0.1:" + freePort()
	peer := startRabbit(t, "stream.listeners.tcp.1 = "+streamAddress)
	r := rand.New(rand.NewPCG(must(strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)), 0))
	messages := harness.Messages(lastOffset+1, func(offset int) []byte {
		m := drawFilteredMessage(r)
		if offset == lastOffset {
			m.ApplicationProperties = map[string]any{"last": true}
		}
		m.Data = [][]byte{{byte(offset)}}
		return must(m.MarshalBinary())
	})
	fillFiltered(t, streamAddress, messages)
	ours := fillFiltered(t, harness.Start(t).Stream, messages)
	theirs := must(amqp10.Dial(t.Context(), "amqp://"+peer.amqp, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")}))
	defer theirs.Close()

	var accepted, refused, selective int
	compare := func(expression string) (matches []byte) {
		want := selectOnRabbit(t, theirs, lastOr+expression)
		if got := selectOnMillrace(t, ours, lastOr+expression); !slices.Equal(got, want) {
			t.Errorf("%.300q\nMillrace selects %v\nRabbitMQ selects %v", expression, got, want)
		}
		return want
	}
	for _, expression := range edgeExpressions {
		compare(expression)
	}
	for accepted < wanted && refused < wanted {
		matches := compare(drawExpression(r))
		if matches == nil {
			refused++
			continue
		}
		accepted++
		if len(matches) > 1 && len(matches) < len(messages) {
			selective++
		}
	}
	t.Logf("FIGURE expressions: %d accepted, of which %d select some messages but not all; %d refused", accepted, selective, refused)
	if selective < wanted/2 {
		t.Error("too few expressions tell messages apart")
	}
}

func fillFiltered(t *testing.T, addr string, messages [][]byte) (conn *client.Conn) {
	rig.Retry(t, time.Minute, func() (err error) { // RabbitMQ opens this port after that of its API
		conn, err = client.Dial(t.Context(), client.Config{Addr: addr, Timeout: time.Minute})
		return err
	})
	t.Cleanup(func() { conn.Close() })
	harness.Must(t, conn.Create(t.Context(), filteredStream, nil))
	harness.Must(t, harness.Publish(t.Context(), conn, client.PublisherConfig{Stream: filteredStream}, messages...))
	return conn
}

// selectOnRabbit returns nil if RabbitMQ refuses the expression, which it does by attaching without it.
func selectOnRabbit(t *testing.T, conn *amqp10.Conn, expression string) (offsets []byte) {
	const filterName, sqlDescriptor = "sql-filter", 0x120
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	session := must(conn.NewSession(ctx, nil))
	defer session.Close(ctx)
	receiver, err := session.NewReceiver(ctx, "/queues/"+filteredStream, &amqp10.ReceiverOptions{Credit: -1, Filters: []amqp10.LinkFilter{
		amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first"), amqp10.NewLinkFilter(filterName, sqlDescriptor, expression),
	}})
	if err != nil {
		t.Fatalf("%q on RabbitMQ: %v", expression, err)
	}
	if receiver.LinkSourceFilterValue(filterName) == nil {
		return nil
	}
	harness.Must(t, receiver.IssueCredit(lastOffset+1))
	for !slices.Contains(offsets, lastOffset) {
		m, err := receiver.Receive(ctx, nil)
		if err != nil {
			t.Fatalf("%q on RabbitMQ: %v", expression, err)
		}
		offsets = append(offsets, m.GetData()...)
	}
	return offsets
}

// selectOnMillrace returns nil if the expression is refused.
func selectOnMillrace(t *testing.T, conn *client.Conn, expression string) (offsets []byte) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	delivered := make(chan byte, lastOffset+1)
	consumer, err := conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: filteredStream, Offset: wire.FromOffset(0), Expression: expression,
		Deliver: func(d *client.Delivery) {
			for record, err := range d.Records() {
				delivered <- byte(must(record, err).Offset)
			}
		},
	})
	if errors.Is(err, client.ErrExpression) {
		return nil
	}
	harness.Must(t, err)
	defer consumer.Close(ctx)
	for !slices.Contains(offsets, lastOffset) {
		select {
		case offset := <-delivered:
			offsets = append(offsets, offset)
		case <-ctx.Done():
			t.Fatalf("%q on Millrace: no message after %v", expression, offsets)
		}
	}
	return offsets
}
