//go:build cases

package upgrades

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// releasedRounds publish more than the stream's limit allows.
const releasedRounds = 20

var recordedSettings = append([]string{harness.WithKafka, rig.KeepCompactTopics}, rig.TrackingSettings...)

// A node opens the data directories that the last release left after a stop and after a kill. It
// must find all their contents.
func TestUpgrade_releasedData(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	for name, end := range map[string]func(*harness.Node){
		"stopped": func(n *harness.Node) { n.Stop() },
		"killed":  (*harness.Node).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := harness.LastRelease.Start(t, recordedSettings...)
			d := newReleasedData(t, n)
			d.fill()
			d.joinGroup() // and is in it at the end
			d.joinKafkaGroup()
			before := d.look()
			end(n)
			if err := n.TryUpgrade(); err != nil {
				t.Fatalf("start on the released data: %v", err)
			}
			d.Conn = rig.Dial(t, n)
			defer d.Conn.Close()
			for what, now := range d.look() {
				if then := before[what]; !reflect.DeepEqual(now, then) {
					t.Errorf("M3: %s: the release had\n%v\nand now there is\n%v", what, then, now)
				}
			}
			d.joinGroup()
			next := d.LastOffset()
			d.publishAs("writer", 100) // once more
			if now := d.LastOffset(); now != next {
				t.Errorf("V4: messages sent again were stored: the last offset went from %d to %d", next, now)
			}
		})
	}
}

// releasedData is a node with some of everything that a data directory can hold.
type releasedData struct{ rig.TrackingNode }

func newReleasedData(t *testing.T, n *harness.Node) *releasedData {
	return &releasedData{rig.TrackingNode{T: t, Node: n, Conn: rig.Dial(t, n)}}
}

func (d *releasedData) fill() {
	t := d.T
	ctx := t.Context()
	if err := d.Conn.Create(ctx, "orders", map[string]string{"max-length-bytes": "600000", "stream-max-segment-size-bytes": "65536"}); err != nil {
		t.Fatal(err)
	}
	if err := d.Conn.CreateSuperStream(ctx, "super", []string{"super-a", "super-b"}, []string{"a", "b"}, nil); err != nil {
		t.Fatal(err)
	}
	for range releasedRounds {
		d.Publish()
		d.Store()
	}
	d.publishAs("writer", 100)
	rig.WriteKafkaSample(t, d.Node)
	rig.WriteConfiguredSample(t, d.Node)
	for _, change := range []struct {
		method, path string
		body         any
	}{
		{http.MethodPut, "/api/v1/streams/%2F/orders/retention", map[string]string{"max-age": "100Y"}}, // recorded data must not expire
		{http.MethodPost, "/api/v1/vhosts", map[string]string{"name": "shop"}},
		{http.MethodPost, "/api/v1/users", admin.NewUser{Name: "ops", Tags: []string{"monitoring"}, Secret: admin.Secret{Password: "a long secret"}}},
		{http.MethodPut, "/api/v1/permissions/shop/ops", admin.Patterns{Read: "^orders"}},
	} {
		harness.Must(t, d.Node.Request(change.method, change.path, change.body).Failure())
	}
	d.Until("all is written", func(s *admin.Stream) bool { return s.StoredOffsetsPending == 0 && s.FirstOffset > 0 })
	rig.Eventually(t, "Kafka's commits are written", func() bool {
		return !slices.ContainsFunc(samplePartitions, func(path string) bool {
			return rig.GetJSON[admin.Stream](t, d.Node, "/api/v1/"+path).StoredOffsetsPending > 0
		})
	})
}

// publishAs publishes messages 1 to n under a name. A second call repeats their publishing ids.
func (d *releasedData) publishAs(name string, n uint64) {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), rig.UsableWithin)
	defer cancel()
	pub, err := d.Conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: "orders", Reference: name})
	harness.Must(d.T, err)
	for id := uint64(1); id <= n; id++ {
		harness.Must(d.T, pub.Send(id, harness.AppendMessage(nil, 2, id, 100)))
	}
	harness.Must(d.T, errors.Join(pub.Drain(ctx), pub.Close(ctx)))
}

// joinGroup has a single active consumer of a group wait for its first message.
func (d *releasedData) joinGroup() {
	d.T.Helper()
	reads := make(chan struct{})
	var once sync.Once
	_, err := d.Conn.Subscribe(d.T.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: wire.OffsetSpec{Type: wire.OffsetFirst},
		Properties: map[string]string{"single-active-consumer": "true", "name": "app"},
		Deliver:    func(*client.Delivery) { once.Do(func() { close(reads) }) },
	})
	if err != nil {
		d.T.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(d.T.Context(), rig.UsableWithin)
	defer cancel()
	select {
	case <-reads:
	case <-ctx.Done():
		d.T.Fatal("V10: the member of the group reads nothing")
	}
}

// joinKafkaGroup has a Kafka consumer wait for its first record. It commits nothing.
func (d *releasedData) joinKafkaGroup() {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), rig.UsableWithin)
	defer cancel()
	member := rig.KafkaClient(d.T, d.Node, kgo.ConsumeTopics(rig.SampleTopic), kgo.ConsumerGroup("ledger"), kgo.InstanceID("one"), kgo.DisableAutoCommit())
	if err := member.PollFetches(ctx).Err(); err != nil {
		d.T.Fatalf("V10: the member of the Kafka group reads nothing: %v", err)
	}
}

// look collects what must be the same in each release.
func (d *releasedData) look() map[string]any {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), rig.UsableWithin)
	defer cancel()
	seen := map[string]any{}
	for _, path := range []string{"users", "permissions", "vhosts"} {
		seen[path] = d.answer(path)
	}
	stream := d.answer("streams/%2F/orders").(map[string]any)
	for _, field := range []string{
		"incarnation", "created", "creator", "arguments", "first_offset", "next_offset", "messages", "stored_offsets", "publisher_sequences",
	} {
		seen["stream's "+field] = stream[field]
	}
	retention := d.answer("streams/%2F/orders/retention").(map[string]any)
	seen["limits"] = []any{retention["max_bytes"], retention["max_age_ms"]}
	for i := range rig.TrackingReferences {
		name := fmt.Sprintf("reader-%02d", i)
		offset, err := d.Conn.QueryOffset(ctx, name, "orders")
		seen[name] = fmt.Sprint(offset, err)
	}
	sequence, err := d.Conn.QuerySequence(ctx, "writer", "orders")
	seen["writer"] = fmt.Sprint(sequence, err)
	partitions, err := d.Conn.Partitions(ctx, "super")
	seen["partitions"] = fmt.Sprint(partitions, err)
	route, err := d.Conn.Route(ctx, "super", "b")
	seen["route"] = fmt.Sprint(route, err)
	ops, err := client.Dial(ctx, client.Config{Addr: d.Node.Stream, User: "ops", Password: "a long secret", VirtualHost: "shop"})
	if err == nil {
		ops.Close()
	}
	seen["log-in"] = fmt.Sprint(err)
	seen["messages"] = d.messages(ctx)
	if d.has(rig.SampleTopic + "-0") { // from 0.9 on
		rig.WantKafkaSample(d.T, d.Node)
		for _, path := range samplePartitions {
			partition := d.answer(path).(map[string]any)
			seen[path] = []any{partition["messages"], partition["stored_offsets"], partition["publisher_sequences"]}
		}
	}
	if d.has(rig.LargeTable + "-0") { // from 0.10 on
		rig.WantConfiguredSample(d.T, d.Node)
		seen[deletedStart] = rig.StartOfSample(d.T, d.Node)
	}
	return seen
}

const deletedStart = "start after DeleteRecords"

func (d *releasedData) has(stream string) bool {
	return d.Node.Request(http.MethodGet, "/api/v1/streams/%2F/"+stream, nil).Failure() == nil
}

var samplePartitions = []string{"streams/%2F/" + rig.SampleTopic + "-0", "streams/%2F/" + rig.SampleTopic + "-1"}

func (d *releasedData) answer(path string) any {
	d.T.Helper()
	return rig.GetJSON[any](d.T, d.Node, "/api/v1/"+path)
}

// messages reads the whole stream and returns a digest of all offsets and bodies.
func (d *releasedData) messages(ctx context.Context) string {
	d.T.Helper()
	conn := rig.Dial(d.T, d.Node)
	defer conn.Close()
	last := uint64(d.LastOffset())
	digest := sha256.New()
	count := 0
	err := rig.ReadRecords(ctx, conn, "orders", rig.FromFirst, last+1, func(record client.Record) error {
		count++
		fmt.Fprintf(digest, "%d %x\n", record.Offset, record.Message)
		return nil
	})
	if err != nil {
		d.T.Fatalf("read all: %v", err)
	}
	return fmt.Sprintf("%d messages %x", count, digest.Sum(nil))
}
