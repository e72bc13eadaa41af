//go:build cases

package streams

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// The metrics, the API, the commands and the console give the lag that the test counts itself. The streams and partitions
// have random lengths, a restore's offset gap, deleted messages, filtered consumers, and random offsets and remembered
// starts. SEED picks others.
func TestLag_randomStreams(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	w := &lagWorld{t: t, node: c.Nodes[0], conn: rig.Dial(t, c.Nodes[0]), random: rand.New(rand.NewPCG(uint64(rig.EnvNumber(t, "SEED", 1)), 0)), want: lagTable{}}
	w.restoreStreams()
	for _, s := range w.streams {
		if w.random.IntN(4) == 0 {
			w.node.Run(t, "stream", "trim", s.name, "--all", "--yes").Want(0)
			rig.Eventually(t, "an empty stream", func() bool { return w.describe(s).Messages == 0 })
			s.deleted = len(s.offsets)
		}
		w.publish(s, 1+w.random.IntN(5))
		w.addConsumers(s, rig.Dial(t, c.Nodes[w.random.IntN(3)]))
	}
	w.expectInAllPartitions()
	for _, view := range []struct {
		name string
		read func(lagTable)
	}{
		{"API", w.fromAPI}, {"command", w.fromCommand}, {"metrics", func(got lagTable) { w.fromMetrics(got, c.Nodes) }}, {"console", w.fromConsole}, {"chart", w.fromCharts},
	} {
		t.Run(view.name, func(t *testing.T) {
			rig.Retry(t, rig.UsableWithin, func() error {
				got := lagTable{}
				view.read(got)
				if !maps.Equal(got, w.want) {
					return fmt.Errorf("got\n%v, want\n%v", got, w.want)
				}
				return nil
			})
		})
	}
	for key, want := range w.totals() {
		if got := rig.GetJSON[admin.TotalLag](t, w.node, "/api/v1/stream/lag"+key.query()); got.Messages != want {
			t.Errorf("the total of %v is %d, want %d", key, got.Messages, want)
		}
	}
	most := slices.Max(slices.Collect(maps.Values(w.want)))
	w.node.Run(t, "check", "lag", "--critical", fmt.Sprint(most)).Want(2)
	w.node.Run(t, "check", "lag", "--critical", "1000").Want(w.checkLevel)
}

type lagKey struct{ stream, consumer string }

func (k lagKey) query() string { return "?vhost=/&stream=" + k.stream + "&reference=" + k.consumer }

// parent names the super stream in place of its partition.
func (k lagKey) parent() lagKey {
	k.stream, _, _ = strings.Cut(k.stream, "-")
	return k
}

type lagTable map[lagKey]uint64

type countedStream struct {
	name    string
	offsets []uint64 // of all messages
	matches []uint64 // of the last batch with the filter value eu
	deleted int
}

func (s *countedStream) countFrom(offset uint64) uint64 {
	read, _ := slices.BinarySearch(s.offsets, offset)
	return uint64(len(s.offsets) - max(read, s.deleted))
}

type lagWorld struct {
	t          *testing.T
	node       *harness.Node
	conn       *client.Conn
	random     *rand.Rand
	streams    []*countedStream
	want       lagTable
	checkLevel int // of check lag without a threshold
}

func (w *lagWorld) describe(s *countedStream) admin.Stream {
	return rig.GetJSON[admin.Stream](w.t, w.node, "/api/v1/streams/%2F/"+s.name)
}

// restoreStreams fills streams on another node and restores them here, which leaves offset gaps.
func (w *lagWorld) restoreStreams() {
	source := *w
	source.node = harness.Start(w.t)
	source.conn = rig.Dial(w.t, source.node)
	for _, name := range []string{"a", "b"} {
		partitions := 2 + w.random.IntN(3)
		source.node.Run(w.t, "super", "create", name, "--partitions", fmt.Sprint(partitions)).Want(0)
		for i := range partitions {
			w.streams = append(w.streams, &countedStream{name: fmt.Sprint(name, "-", i)})
		}
	}
	for _, s := range w.streams {
		source.publish(s, w.random.IntN(5))
	}
	folder := filepath.Join(w.t.TempDir(), "backup")
	source.node.Run(w.t, "backup", folder).Want(0)
	w.node.Run(w.t, "restore", folder).Want(0)
	for _, name := range []string{"c", "d"} {
		w.node.Run(w.t, "stream", "create", name).Want(0)
		w.streams = append(w.streams, &countedStream{name: name})
	}
}

func (w *lagWorld) publish(s *countedStream, chunks int) {
	publisher, err := w.conn.DeclarePublisher(w.t.Context(), client.PublisherConfig{Stream: s.name})
	harness.Must(w.t, err)
	described := w.describe(s)
	next := described.NextMessage()
	for range chunks {
		filter := []string{"eu", "us"}[w.random.IntN(2)]
		if filter == "eu" {
			s.matches = nil
		}
		for range 1 + w.random.IntN(9) {
			harness.Must(w.t, publisher.SendFiltered(next, filter, []byte(filter)))
			s.offsets = append(s.offsets, next)
			if filter == "eu" {
				s.matches = append(s.matches, next)
			}
			next++
		}
		harness.Must(w.t, publisher.Drain(w.t.Context()))
	}
}

func (w *lagWorld) addConsumers(s *countedStream, conn *client.Conn) {
	goesOnAt := func(name string, next uint64) {
		w.want[lagKey{s.name, name}] = s.countFrom(next)
		if s.deleted > 0 && next <= s.offsets[s.deleted-1] {
			w.checkLevel = 1
		}
	}
	store := func(name string, offset uint64) {
		harness.Must(w.t, w.conn.StoreOffset(name, s.name, offset))
		goesOnAt(name, offset+1)
	}
	remember := func(name string, next uint64) {
		harness.Must(w.t, w.conn.StoreOffset(tracking.StartName(name), s.name, uint64(tracking.Before(chunk.Offset(next)))))
	}
	end := s.offsets[len(s.offsets)-1] + 1
	for _, name := range []string{"v", "w", "x", "y", "z"} {
		switch w.random.IntN(6) {
		case 0, 1:
			store(name, s.offsets[w.random.IntN(len(s.offsets))])
		case 2:
			store(name, w.random.Uint64N(end)) // in the gap, if there is one
		case 3:
			store(name, end)
		}
	}
	for _, name := range []string{"j", "k"} {
		start := []uint64{0, w.random.Uint64N(end), end}[w.random.IntN(3)]
		key := lagKey{s.name, name}
		_, storedElsewhere := w.totals()[key.parent()]
		listedEverywhere := key == key.parent() || storedElsewhere
		if !listedEverywhere || w.random.IntN(3) == 0 {
			harness.Must(w.t, w.conn.StoreOffset(name, s.name, 0)) // as Java does by itself
		}
		remember(name, start)
		goesOnAt(name, start)
	}
	if n := len(s.matches); n > 0 && s.matches[n-1] >= s.offsets[s.deleted] {
		_, err := conn.Subscribe(w.t.Context(), client.ConsumerConfig{
			Stream: s.name, Offset: rig.FromFirst, Deliver: func(*client.Delivery) {}, Properties: map[string]string{"name": "filtered", "filter.0": "eu"},
		})
		harness.Must(w.t, err)
		if before := slices.Index(s.offsets, s.matches[0]); before > 0 && w.random.IntN(2) == 0 {
			store("filtered", s.offsets[before-1]) // with a match still to handle, all later messages count
		} else {
			store("filtered", s.matches[n-1])
			w.want[lagKey{s.name, "filtered"}] = 0
		}
	}
}

func (w *lagWorld) totals() lagTable {
	sums := lagTable{}
	for key, lag := range w.want {
		sums[key.parent()] += lag
	}
	return sums
}

func (w *lagWorld) expectInAllPartitions() {
	for whole := range w.totals() {
		for _, s := range w.streams {
			key := lagKey{s.name, whole.consumer}
			if _, stored := w.want[key]; !stored && key.parent() == whole {
				w.want[key] = s.countFrom(0)
			}
		}
	}
}

func (got lagTable) add(stream string, rows ...admin.TrackingEntry) {
	for _, r := range rows {
		got[lagKey{stream, r.Name}] += *r.Lag
	}
}

var lagSeries = regexp.MustCompile(`millrace_consumer_lag_messages\{vhost="/",stream="(.*)",reference="(.*)"\} (\d+)`)

func (w *lagWorld) fromMetrics(got lagTable, nodes []*harness.Node) {
	for _, n := range nodes {
		text, err := n.Get("/metrics/streams")
		harness.Must(w.t, err)
		for _, found := range lagSeries.FindAllStringSubmatch(string(text), -1) {
			lag, _ := strconv.ParseUint(found[3], 10, 64)
			got[lagKey{found[1], found[2]}] += lag
		}
	}
}

func (w *lagWorld) fromAPI(got lagTable) {
	for _, s := range w.streams {
		got.add(s.name, rig.GetJSON[[]admin.TrackingEntry](w.t, w.node, "/api/v1/streams/%2F/"+s.name+admin.LagQuery+"&starts=true")...)
	}
}

func (w *lagWorld) fromCommand(got lagTable) {
	var rows []struct {
		Stream string
		admin.TrackingEntry
	}
	harness.Must(w.t, json.Unmarshal([]byte(w.node.Run(w.t, "consumer", "lag", "-o", "json").Out), &rows))
	for _, r := range rows {
		got.add(r.Stream, r.TrackingEntry)
	}
}

func (w *lagWorld) fromConsole(got lagTable) {
	type row struct {
		Name    string
		Readers []admin.TrackingEntry
	}
	for _, s := range rig.GetJSON[admin.Across[row]](w.t, w.node, "/console/streams").Items {
		got.add(s.Name, s.Readers...)
	}
}

func (w *lagWorld) fromCharts(got lagTable) {
	type chart struct {
		Series map[string][]struct{ V float64 }
	}
	for key := range w.want {
		if points := rig.GetJSON[chart](w.t, w.node, "/console/stream/history"+key.query()).Series["lag"]; len(points) > 0 {
			got[key] = uint64(points[len(points)-1].V)
		}
	}
}
