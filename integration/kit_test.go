package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

// getJSON returns the decoded answer of a GET that must succeed.
func getJSON[T any](t testing.TB, n *harness.Node, path string) (answer T) {
	t.Helper()
	if err := n.Call(http.MethodGet, path, nil, &answer); err != nil {
		t.Fatal(err)
	}
	return answer
}

// command runs millrace against a node, and returns its exit code and all its output.
func command(t testing.TB, n *harness.Node, args ...string) (exit int, output string) {
	t.Helper()
	return commandWithInput(t, n, "", args...)
}

func commandWithInput(t testing.TB, n *harness.Node, input string, args ...string) (exit int, output string) {
	t.Helper()
	path, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), path, args...)
	cmd.Env = append(os.Environ(), "MILLRACE_ADDR="+n.HTTP, "MILLRACE_STREAM="+n.Stream)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Errorf("millrace %q: %v", args, err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// readRecords visits a stream's records until a chunk reaches the offset end, or until the
// first error. It never calls visit after it has returned.
func readRecords(ctx context.Context, conn *client.Conn, stream string, from wire.OffsetSpec, end uint64, visit func(client.Record) error) error {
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
	consumer, err := conn.Subscribe(ctx, client.ConsumerConfig{Stream: stream, Offset: from, Deliver: deliver, Ended: finish})
	if err != nil {
		return err
	}
	<-reading.Done()
	closeErr := consumer.Close(ctx)
	mu.Lock()
	defer mu.Unlock()
	if err := context.Cause(reading); !errors.Is(err, reached) {
		return fmt.Errorf("read %s: at offset %d of %d: %w", stream, next, end, err)
	}
	return closeErr
}

// readAll checks a stream's records below the offset end against a ledger.
func readAll(ctx context.Context, conn *client.Conn, stream string, end uint64, ledger *harness.Ledger) (*harness.Reading, error) {
	reading := ledger.Read()
	if end == 0 {
		return reading, nil
	}
	return reading, readRecords(ctx, conn, stream, fromFirst, end, func(record client.Record) error {
		if reading.Next() < end {
			reading.Record(uint64(record.Offset), record.Message)
		}
		return nil
	})
}

// checkStream reads all committed records from one node and compares them with a ledger.
func checkStream(t *testing.T, n *harness.Node, stream string, ledger *harness.Ledger, when string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*usableWithin)
	defer cancel()
	conn := dialNode(t, n)
	defer conn.Close()
	stats, err := conn.Stats(ctx, stream)
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	reading, err := readAll(ctx, conn, stream, uint64(stats["committed_offset"]+1), ledger)
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	if err := reading.End(); err != nil {
		t.Errorf("%s: %v", when, err)
	}
}
