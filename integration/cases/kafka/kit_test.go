//go:build cases

package kafka

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	// hangs is how long a test waits for anything. A long poll lasts longer, so one that fails to end fails the test.
	hangs    = 30 * time.Second
	longPoll = int32(2 * hangs / time.Millisecond)
	// quick bounds a refusal on a busy machine.
	quick = 5 * time.Second
)

// asGuest lets a cluster's clients in without a login, as `millrace dev` does.
const asGuest = "--kafka-anonymous-user=guest"

// start makes the test parallel, and gives it a development node and a connection.
func start(t *testing.T, args ...string) (*harness.Node, *conn) {
	t.Helper()
	t.Parallel()
	n := harness.Start(t, append(args, harness.WithKafka)...)
	for _, arg := range args {
		// When uploads begin, each existing stream gets a new leader. That may fail a batch, which a conn does not resend.
		if url := strings.TrimPrefix(arg, "--bucket-url="); strings.HasPrefix(url, "file://") {
			awaitUploads(t, url)
		}
	}
	return n, dial(t, n)
}

func run(t *testing.T, n *harness.Node, line string) {
	t.Helper()
	n.Run(t, strings.Fields(line)...).Want(0)
}

func streamPath(stream string) string { return "/api/v1/streams/%2F/" + stream }

func describe(t *testing.T, n *harness.Node, stream string) admin.Stream {
	t.Helper()
	return rig.GetJSON[admin.Stream](t, n, streamPath(stream))
}

// addUser makes a user whose password is its name. RabbitMQ's hash costs less to check than Millrace's.
func addUser(t *testing.T, n *harness.Node, name string) {
	t.Helper()
	digest := sha256.Sum256([]byte("salt" + name))
	user := map[string]any{"password_hash": append([]byte("salt"), digest[:]...), "tags": ""}
	harness.Must(t, n.Call("PUT", n.Management+"/api/users/"+name, user, nil))
}

var everything = admin.Patterns{Configure: ".*", Write: ".*", Read: ".*"}

func permit(t *testing.T, n *harness.Node, vhost, user string, p admin.Patterns) {
	t.Helper()
	harness.Must(t, n.Call("PUT", "/api/v1/permissions/"+rig.InPath(vhost)+"/"+user, p, nil))
}

func metric(t *testing.T, n *harness.Node, name string) int {
	t.Helper()
	value, err := n.Metric("/metrics", "millrace_"+name)
	harness.Must(t, err)
	return int(value)
}

func awaitMetric(t *testing.T, n *harness.Node, name string, want int) {
	t.Helper()
	rig.Retry(t, hangs, func() error {
		if got := metric(t, n, name); got != want {
			return fmt.Errorf("%s is %d, want %d", name, got, want)
		}
		return nil
	})
}

// awaitLog waits for a line that has all parts. It suits only a client's first refusal, because of the rate limit.
func awaitLog(t *testing.T, n *harness.Node, parts ...string) {
	t.Helper()
	hasAll := func(line string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
	}
	rig.Eventually(t, fmt.Sprintf("the log says %q", parts), func() bool { return slices.ContainsFunc(strings.Split(n.Log(), "\n"), hasAll) })
}

func same[T comparable](t *testing.T, what string, got, want T) {
	if got != want {
		t.Helper()
		t.Fatalf("%s: got %.300s, want %.300s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func says(t *testing.T, message *string, part string) {
	t.Helper()
	if text := *cmp.Or(message, new("")); !strings.Contains(text, part) {
		t.Errorf("the message %q lacks %q", text, part)
	}
}

// together runs subtests at the same time, whatever -parallel allows.
func together(t *testing.T, count int, test func(t *testing.T, i int)) {
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() { t.Run(strconv.Itoa(i), func(t *testing.T) { test(t, i) }) })
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	t.Cleanup(cancel)
	return ctx
}

// franz returns a client that sends each record to the partition that it names.
func franz(t *testing.T, addr string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	harness.Must(t, err)
	t.Cleanup(c.Close)
	return c
}

// only leads all of a client's connections to one node, as a load balancer may.
func only(n *harness.Node) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, n.Kafka)
	})
}

// consume reads a topic from its start with franz-go.
func consume(t *testing.T, n *harness.Node, topic string, count int) (records []*kgo.Record) {
	t.Helper()
	c := franz(t, n.Kafka, only(n), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	defer c.Close()
	for ctx := bounded(t); len(records) < count; {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("V1: %d of %d records: %v", len(records), count, err)
		}
		records = append(records, fetches.Records()...)
	}
	same(t, "V4: records", len(records), count)
	return records
}
