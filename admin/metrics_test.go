package admin

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/stream"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/wire"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files anew; read the diff")

// parse reads the text format with Prometheus' own parser.
func parse(t *testing.T, text string) map[string]*dto.MetricFamily {
	t.Helper()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		t.Fatalf("the official parser refuses it: %v\n%s", err, text)
	}
	return families
}

// collect returns the metrics that a table derives from a value.
func collect[T any](t *testing.T, metrics []metric[T], from *T) map[string]*dto.MetricFamily {
	registry := newRegistry(collector[T]{metrics, func() *T { return from }})
	_, body := call(t, promhttp.HandlerFor(registry, promhttp.HandlerOpts{}), "", "GET", "/", nil)
	families := parse(t, body)
	maps.DeleteFunc(families, func(name string, _ *dto.MetricFamily) bool { return !strings.HasPrefix(name, "millrace_") })
	return families
}

func TestMetrics_node(t *testing.T) {
	h := newFixture(t)
	h.connect("plain", "/", "")
	h.connect("plain", "/", "")
	h.health.ClockAheadMS = -7_200_000
	_, body := call(t, h.server().Handler(), "", "GET", "/metrics", nil)
	families := parse(t, body)
	maps.Copy(families, collect(t, trafficMetrics, &broker.Stats{Published: 7, Confirmed: 6, Errored: 1, Delivered: 3, SentBytes: 300}))
	maps.Copy(families, collect(t, streamPortMetrics, &stream.Stats{Errors: map[wire.ResponseCode]uint64{17: 2}}))
	rows := []struct {
		name  string
		value float64
	}{
		{"millrace_build_info", 1}, {"millrace_ready", 1}, {"millrace_streams", 0}, {"millrace_connections", 2},
		{"millrace_published_messages_total", 7}, {"millrace_confirmed_messages_total", 6},
		{"millrace_refused_messages_total", 1}, {"millrace_delivered_messages_total", 3},
		{"millrace_delivered_bytes_total", 300}, {"millrace_protocol_errors_total", 2}, {"millrace_disk_free_bytes", 42},
		{"millrace_disk_total_bytes", 1000}, {"millrace_disk_alarm_below_bytes", 50}, {"millrace_disk_low", 1}, {"millrace_disk_alarm", 1},
		{"millrace_clock_ahead_seconds", -7200},
	}
	for _, row := range rows {
		family := families[row.name]
		if family == nil {
			t.Errorf("%s is missing", row.name)
			continue
		}
		m := family.Metric[0]
		if got := m.GetGauge().GetValue() + m.GetCounter().GetValue(); got != row.value {
			t.Errorf("%s is %v, want %v", row.name, got, row.value)
		}
	}
	if families["go_goroutines"] == nil || families["process_open_fds"] == nil {
		t.Error("the runtime's and the process's own metrics are missing")
	}
}

// TestMetrics_streams ties the hand-written page to a golden file and to the
// official parser, names that need escaping included.
func TestMetrics_streams(t *testing.T) {
	h := newFixture(t)
	stats := LogStats{
		FirstOffset: 5, NextOffset: 25, Messages: 20, Segments: 2, StoredOffsets: 3, Sequences: 4,
		Bytes:            Bytes{User: 1000, Trailer: 10, Delta: 20, Snapshot: 30, Filter: 40, Index: 48, Disk: 2000},
		StoredOffsetsMax: 10, StoredOffsetsEvicted: 11, StoredOffsetsPending: 12, SequencesMax: 13, SequencesEvicted: 14,
		TrackingBytes: 50, SequenceBytes: 10, TrackingBound: 4096, WindowMS: 5250,
		Compaction: Compaction{Droppable: 1, Dropped: 2, Rewritten: 3, Drops: 4, Merges: 5, Failures: 6},
		Leads:      true, PublishersStopped: true, Followers: []Follower{{Node: "n2", Linked: true, Behind: 7}, {Node: `n"3`}},
	}
	handler := h.server().Handler()
	names := []string{"orders", `quo"te\slash`, "ümlaut"}
	for _, name := range names {
		call(t, handler, "root", "POST", "/api/v1/streams", CreateStream{Name: name, Arguments: map[string]string{"max-age": "1h", "max-length-bytes": "5000"}})
	}
	_, served := call(t, handler, "", "GET", "/metrics/streams", nil)
	var list []streamStats
	for stream := range h.view().StreamsOf("/") {
		list = append(list, streamStats{stats, stream, streamLabels(stream), []string{"sales"}, []lag.Consumer{
			{Name: "billing", Messages: 9, AgeMS: 1500, AgeKnown: true, ExpiredTotal: 4, Backlog: &retention.Backlog{Bytes: 900, Headroom: 4000}},
			{Name: "age unknown", Messages: 1}, {Name: "\xff", AgeKnown: true},
		}})
	}
	var text strings.Builder
	h.must(writeStreamMetrics(&text, func() []streamStats { return list }, allVisible))
	body := text.String()
	parse(t, body)

	if *rewrite {
		if err := os.WriteFile("testdata/streams.metrics", []byte(body), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile("testdata/streams.metrics")
	if err != nil {
		t.Fatal(err)
	}
	if body != string(golden) {
		t.Errorf("differs from testdata/streams.metrics:\n%s", body)
	}
	seen := map[string]bool{}
	for _, family := range parse(t, served) {
		if family.GetHelp() == "" || family.Type == nil {
			t.Errorf("%s has no help or type", family.GetName())
		}
		for _, m := range family.Metric {
			for _, label := range m.Label {
				if label.GetName() == "stream" {
					seen[label.GetValue()] = true
				}
			}
		}
	}
	for _, name := range names {
		if !seen[name] {
			t.Errorf("stream %q did not survive the escaping", name)
		}
	}
}

// TestMetrics_logs: the node's page sums up what its streams take.
func TestMetrics_logs(t *testing.T) {
	h := newFixture(t)
	handler := h.server().Handler()
	stats := LogStats{
		Bytes:         Bytes{User: 1000, Trailer: 10, Delta: 20, Snapshot: 30, Filter: 40, Index: 48},
		TrackingBytes: 50, SequenceBytes: 10, TrackingBound: 200, WindowMS: 5250, Compaction: Compaction{Droppable: 7},
	}
	conn, _ := h.connect("plain", "/", "")
	for _, name := range []string{"a", "b"} {
		h.create("/", name, nil)
		h.publish(conn, name, "", 3, 10)
	}
	_, body := call(t, handler, "", "GET", "/metrics", nil)
	if f := ask[Stream](h, "GET", "/api/v1/streams/%2F/a", nil); f.Bytes.User == 0 || !strings.Contains(body, fmt.Sprintf("millrace_log_bytes{kind=\"user\"} %d\n", 2*f.Bytes.User)) ||
		!strings.Contains(body, "millrace_published_messages_total 6\n") {
		t.Errorf("two streams with 3 messages and %d bytes each:\n%s", f.Bytes.User, body)
	}
	var sum usage
	sum.addLog(&stats)
	sum.addLog(&stats)
	families := collect(t, usageMetrics, &sum)
	got := map[string]float64{}
	for _, name := range []string{"log_bytes", "tracking_bound_ratio_max", "tracking_window_seconds_max", "compaction_droppable_bytes"} {
		for _, m := range families["millrace_"+name].GetMetric() {
			for _, label := range m.Label {
				name = "log_bytes " + label.GetValue()
			}
			got[name] = m.GetGauge().GetValue()
		}
	}
	want := map[string]float64{
		"log_bytes user": 2000, "log_bytes offset": 100, "log_bytes sequence": 20, "log_bytes filter": 80, "log_bytes index": 96,
		"tracking_bound_ratio_max": 0.25, "tracking_window_seconds_max": 5.25, "compaction_droppable_bytes": 14,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func scrape(h *fixture, path string) map[string]*dto.MetricFamily {
	_, body := call(h.t, h.server().Handler(), "", "GET", path, nil)
	return parse(h.t, body)
}

// nodeMetric returns a gauge or counter that has no labels.
func nodeMetric(h *fixture, name string) float64 {
	m := scrape(h, "/metrics")["millrace_"+name].Metric[0]
	return m.GetGauge().GetValue() + m.GetCounter().GetValue()
}

func TestMetrics_confirmsAndFilters(t *testing.T) {
	h := newFixture(t)
	h.create("/", "s", nil)
	conn, _ := h.connect("plain", "/", "")
	begin := time.Now()
	p := h.publish(conn, "s", "", 7, 10)
	for i, filter := range []string{"red", "red", "blue"} {
		h.must(p.SendFiltered(uint64(100+i), filter, []byte("x")))
		h.must(p.Drain(t.Context()))
	}
	most := 10 * time.Since(begin).Seconds()
	if got := scrape(h, "/metrics")["millrace_confirm_seconds"].Metric[0].Histogram; got.GetSampleCount() != 10 || got.GetSampleSum() <= 0 || got.GetSampleSum() > most {
		t.Errorf("10 messages waited at most %v s in all, but the histogram is %v", most, got)
	}
	for _, properties := range []map[string]string{nil, {"filter.0": "blue"}} {
		_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: func(*client.Delivery) {}, Properties: properties,
		})
		h.must(err)
	}
	h.until("the filter has passed one chunk and skipped three", func() bool {
		return nodeMetric(h, "delivered_messages_total") == 11 && nodeMetric(h, "filter_chunks_sent_total") == 1 && nodeMetric(h, "filter_chunks_skipped_total") == 3
	})
}

func TestMetrics_raft(t *testing.T) {
	t.Parallel()
	n1, n2, n3 := newCluster(t)
	before := nodeMetric(n1, "raft_applied_index")
	n1.addUser("new")
	for _, h := range []*fixture{n1, n2, n3} {
		h.until("the metrics agree with the API", func() bool {
			c := ask[Cluster](h, "GET", "/api/v1/cluster", nil)
			return nodeMetric(h, "raft_term") == float64(c.Term) && nodeMetric(h, "raft_has_leader") == 1 &&
				(nodeMetric(h, "raft_leader") == 1) == (c.Leader == c.Node) && nodeMetric(h, "raft_applied_index") > before
		})
	}
}
