package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

// EnvNumber reads a count from the environment.
func EnvNumber(t *testing.T, key string, otherwise int) int {
	t.Helper()
	text := os.Getenv(key)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// GetJSON returns the decoded answer of a GET that must succeed.
func GetJSON[T any](t testing.TB, n *harness.Node, path string) (answer T) {
	t.Helper()
	if err := n.Call(http.MethodGet, path, nil, &answer); err != nil {
		t.Fatal(err)
	}
	return answer
}

// IfAnswered begins the failure text of a query. It names the invariant if the node gave an answer,
// which may be that it has no offset. It is empty after any other error, because that shows no loss.
func IfAnswered(invariant string, err error) string {
	if err != nil && client.Code(err) != wire.CodeNoOffset {
		return ""
	}
	return invariant + ": "
}

// ReadRecords visits a stream's records until a chunk reaches the offset end, or until the
// first error. It never calls visit after it has returned.
func ReadRecords(ctx context.Context, conn *client.Conn, stream string, from wire.OffsetSpec, end uint64, visit func(client.Record) error) error {
	reached := errors.New("reached the end")
	reading, finish := context.WithCancelCause(ctx)
	defer finish(nil)
	var mu sync.Mutex // guards next and the calls of visit
	var next uint64
	deliver := func(d *client.Delivery) {
		mu.Lock()
		defer mu.Unlock()
		for record, err := range d.Records() {
			if err = cmp.Or(err, reading.Err()); err == nil {
				err = visit(record)
			}
			if err != nil {
				finish(err)
				return
			}
			next = uint64(record.Offset) + 1
		}
		if next >= end {
			finish(reached)
		}
	}
	consumer, err := conn.Subscribe(ctx, client.ConsumerConfig{Stream: stream, Offset: from, StoredChunks: true, Deliver: deliver, Ended: finish})
	if err != nil {
		return err
	}
	<-reading.Done()
	closeErr := consumer.Close(ctx)
	mu.Lock()
	defer mu.Unlock()
	if err := context.Cause(reading); !errors.Is(err, reached) {
		// A reader without an end is not yet short of messages when its node stops serving.
		if end != math.MaxUint64 || !errors.Is(err, client.ErrStreamUnavailable) {
			err = harness.ReadFailure(err)
		}
		return fmt.Errorf("read %s: at offset %d of %d: %w", stream, next, end, err)
	}
	return closeErr
}

// ReadAll checks a stream's records below the offset end against a ledger.
func ReadAll(ctx context.Context, conn *client.Conn, stream string, end uint64, ledger *harness.Ledger) (*harness.Reading, error) {
	reading := ledger.Read()
	if end == 0 {
		return reading, nil
	}
	err := ReadRecords(ctx, conn, stream, FromFirst, end, func(record client.Record) error {
		if reading.Next() < end {
			reading.Record(uint64(record.Offset), record.Message)
		}
		return nil
	})
	if err != nil {
		err = errors.Join(err, reading.Problems()) // the caller won't get to End
	}
	return reading, err
}

// CheckStream reads all committed records from one node and compares them with a ledger.
func CheckStream(t *testing.T, n *harness.Node, stream string, ledger *harness.Ledger, when string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*UsableWithin)
	defer cancel()
	conn := Dial(t, n)
	defer conn.Close()
	stats, err := conn.Stats(ctx, stream)
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	reading, err := ReadAll(ctx, conn, stream, uint64(stats["committed_offset"]+1), ledger)
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	if err := reading.End(); err != nil {
		t.Errorf("%s: %v", when, err)
	}
}

// StartWithOrders starts a node whose stream "orders" has a few confirmed messages.
func StartWithOrders(t *testing.T) (*harness.Node, *harness.Ledger) {
	t.Helper()
	n := harness.Start(t)
	ledger := harness.NewLedger()
	conn := Dial(t, n)
	defer conn.Close()
	if err := conn.Create(t.Context(), "orders", nil); err != nil {
		t.Fatal(err)
	}
	PublishOrders(t, conn, ledger, 1, 500)
	return n, ledger
}

func Dial(t *testing.T, n *harness.Node) *client.Conn {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	conn, err := client.Dial(ctx, client.Config{Addr: n.Stream, Name: "integration"})
	if err != nil {
		t.Fatalf("dial: %v", err)
	}
	return conn
}

// PublishOrders publishes and confirms messages as a producer of its own.
func PublishOrders(t *testing.T, conn *client.Conn, ledger *harness.Ledger, producer uint32, messages uint64) {
	t.Helper()
	PublishNoted(t, conn, client.PublisherConfig{Stream: "orders"}, ledger, producer, int(messages), 100)
}

// PublishNoted publishes messages of a size, and notes them and their confirms in a ledger.
func PublishNoted(t *testing.T, conn *client.Conn, config client.PublisherConfig, ledger *harness.Ledger, producer uint32, count, size int) {
	t.Helper()
	config.Confirmed = func(ids []uint64) {
		for _, id := range ids {
			ledger.Confirmed(producer, id)
		}
	}
	messages := harness.Messages(count, func(i int) []byte {
		ledger.Sent(producer, uint64(i+1))
		return harness.AppendMessage(nil, producer, uint64(i+1), size)
	})
	harness.Must(t, harness.Publish(t.Context(), conn, config, messages...))
}

// CheckOrders compares the stream "orders" with the ledger.
func CheckOrders(t *testing.T, n *harness.Node, ledger *harness.Ledger, when string) {
	t.Helper()
	CheckStream(t, n, "orders", ledger, when)
}

// Usage is a node's use of memory and descriptors.
type Usage struct {
	Descriptors    int
	Resident, Heap int64
}

func MB(bytes int64) float64 { return float64(bytes) / 1e6 }

// Warnings returns the lines of a log that ask a person to act.
func Warnings(log string) (list []string) {
	for line := range strings.Lines(log) {
		if strings.Contains(line, "[WARN]") || strings.Contains(line, "[ERROR]") {
			list = append(list, strings.TrimSpace(line))
		}
	}
	return list
}
