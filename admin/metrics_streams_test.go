package admin

import (
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cluster/catalog"
)

func allVisible(*catalog.Stream) bool { return true }

// lags scrapes a node, and returns the lag in a unit by the exact bytes of each reference.
func lags(h *fixture, unit string) map[string]float64 {
	got := map[string]float64{}
	for _, m := range scrape(h, "/metrics/streams")["millrace_consumer_lag_"+unit].GetMetric() {
		last := m.Label[len(m.Label)-1]
		name := last.GetValue()
		if last.GetName() == "reference_base64" {
			exact, err := base64.StdEncoding.DecodeString(name)
			h.must(err)
			name = string(exact)
		}
		got[name] = m.GetGauge().GetValue()
	}
	return got
}

func TestMetrics_lagFollowsTheLeader(t *testing.T) {
	t.Parallel()
	n1, n2, _ := newCluster(t)
	conn, _ := n2.connect("plain", "/", "")
	n2.publish(conn, "s", "writer", 10, 10)
	want := map[string]float64{"ahead": 0}
	n2.must(conn.StoreOffset("ahead", "s", math.MaxUint64))
	for i, name := range []string{"done", "billing", "\xff", "\xfe", "\ufffd", "a\x00\r\n", `"} 1\`} {
		n2.must(conn.StoreOffset(name, "s", uint64(9-i)))
		want[name] = float64(i)
	}
	n2.until("the leader reports every reference", func() bool { return maps.Equal(lags(n2, "messages"), want) })
	conn.Abort()
	n2.awaitConnections(0)

	fromAPI := func() float64 {
		return float64(*ask[TrackingEntry](n2, "GET", "/api/v1/streams/%2F/s/tracking/billing", nil).LagMS) / 1000
	}
	n2.until("the messages have an age", func() bool { return fromAPI() > 0 })
	if least, got, most := fromAPI(), lags(n2, "seconds"), fromAPI(); len(got) != len(want) || got["billing"] < least || got["billing"] > most || got["done"] != 0 {
		t.Errorf("the API has %v to %v s for billing, the metrics have %v", least, most, got)
	}
	if got := lags(n1, "messages"); len(got) > 0 {
		t.Errorf("a follower reports %v", got)
	}
	n1.must(n1.Cluster.MoveLeader(t.Context(), 7, "n1"))
	n1.until("only the new leader reports", func() bool { return maps.Equal(lags(n1, "messages"), want) && len(lags(n2, "messages")) == 0 })
}

// manyStreams returns streams with two followers and two consumers each.
func manyStreams(n int) []streamStats {
	list := make([]streamStats, n)
	for i := range list {
		stream := &catalog.Stream{VHost: "/", Name: fmt.Sprintf("stream-%05d", i), Arguments: catalog.Arguments{MaxAge: "7D"}}
		stats := LogStats{NextOffset: 1 << 32, Messages: 1 << 30, Bytes: Bytes{User: 1 << 36, Disk: 1 << 36}, WindowMS: 5250, Followers: []Follower{{Node: "n2"}, {Node: "n3"}}}
		list[i] = streamStats{stats, stream, streamLabels(stream), nil, []lag.Consumer{
			{Name: "billing", Messages: 123_456, AgeMS: 98_765, AgeKnown: true}, {Name: "shipping", Messages: 12, AgeMS: 345, AgeKnown: true},
		}}
	}
	return list
}

// A scrape allocates nothing for each stream. BenchmarkMetrics_10000Streams measures the time.
func TestMetrics_streamsCostNoAllocations(t *testing.T) {
	const streams = 2000
	list := manyStreams(streams)
	if n := testing.AllocsPerRun(1, func() { writeMany(t, list) }); n > streams/4 {
		t.Errorf("%v allocations for %d streams", n, streams)
	}
}

func BenchmarkMetrics_10000Streams(b *testing.B) {
	list := manyStreams(10_000)
	b.ReportAllocs()
	for b.Loop() {
		writeMany(b, list)
	}
}

func writeMany(t testing.TB, list []streamStats) {
	if err := writeStreamMetrics(io.Discard, func() []streamStats { return list }, allVisible); err != nil {
		t.Fatal(err)
	}
}

// Streams come and go between the pieces of one answer.
func TestMetrics_statsChangeDuringAScrape(t *testing.T) {
	list, pieces := manyStreams(1000), 0
	var text strings.Builder
	err := writeStreamMetrics(&text, func() []streamStats {
		pieces++
		return list[pieces%2*100:]
	}, allVisible)
	if err != nil {
		t.Fatal(err)
	}
	seen, perStream := map[string]bool{}, map[string]int{}
	for line := range strings.Lines(text.String()) {
		if seen[line] {
			t.Fatalf("twice: %s", line)
		}
		seen[line] = true
		if _, rest, ok := strings.Cut(line, `stream="`); ok {
			perStream[rest[:len("stream-00000")]]++
		}
	}
	for _, s := range list[100:] {
		if got, want := perStream[s.stream.Name], perStream["stream-00999"]; got != want || got < len(streamMetrics) {
			t.Fatalf("%s has %d series, the last stream has %d", s.stream.Name, got, want)
		}
	}
}
