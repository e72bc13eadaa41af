package admin

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/retention"
)

// This file writes the metrics of single streams without the Prometheus library. The library
// allocates for each series, and needs 0.4 to 1.6 s for 10,000 streams.

// A streamMetric is one family. A name that ends in _total makes it a counter.
type streamMetric struct {
	name, help string
	write      writeSeries
}

// writeSeries writes the series that one stream has in a family.
type writeSeries func(*metricsText, *streamStats)

func single(value func(*LogStats) uint64) writeSeries {
	return func(p *metricsText, s *streamStats) { p.series(s).value(value(&s.LogStats)) }
}

// A streamKind is one series of a family that has the label `kind`.
type streamKind struct {
	label string
	value func(*LogStats) uint64
}

func byKind(kinds []streamKind) writeSeries {
	return func(p *metricsText, s *streamStats) {
		for _, kind := range kinds {
			p.series(s).label("kind", kind.label).value(kind.value(&s.LogStats))
		}
	}
}

var streamMetrics = []streamMetric{
	{"stream_first_offset", "Offset of the first readable record.", single(func(f *LogStats) uint64 { return f.FirstOffset })},
	{"stream_next_offset", "Offset that the next committed record gets.", single(func(f *LogStats) uint64 { return f.NextOffset })},
	{"stream_used_offsets", "Offsets below the next one, without the offset gaps of forced promotions and recoveries.", single((*LogStats).Published)},
	{"stream_messages", "Records that can be read.", single(func(f *LogStats) uint64 { return f.Messages })},
	{"stream_segments", "Files of the log.", single(func(f *LogStats) uint64 { return uint64(f.Segments) })},
	{"stream_damaged_segments", "Segments with known corruption; a corrupt log tail counts as one.", single(func(f *LogStats) uint64 { return uint64(f.DamagedSegments) })},
	{"stream_segment_bytes", "Bytes of the log by purpose.", byKind([]streamKind{
		{"user", func(f *LogStats) uint64 { return f.Bytes.User }},
		{"trailer", func(f *LogStats) uint64 { return f.Bytes.Trailer }},
		{"delta", func(f *LogStats) uint64 { return f.Bytes.Delta }},
		{"snapshot", func(f *LogStats) uint64 { return f.Bytes.Snapshot }},
		{"filter", func(f *LogStats) uint64 { return f.Bytes.Filter }},
		{"index", func(f *LogStats) uint64 { return f.Bytes.Index }},
	})},
	{"stream_disk_bytes", "Bytes of the log's files.", single(func(f *LogStats) uint64 { return f.Bytes.Disk })},
	{"stream_tracking_entries", "Consumer names and publisher names that the stream tracks, by kind.", byKind([]streamKind{
		{"offset", func(f *LogStats) uint64 { return uint64(f.StoredOffsets) }},
		{"sequence", func(f *LogStats) uint64 { return uint64(f.Sequences) }},
	})},
	{"stream_tracking_entries_max", "Maximum number of consumer names or publisher names. Beyond it, a new name evicts an unused one.", byKind([]streamKind{
		{"offset", func(f *LogStats) uint64 { return uint64(f.StoredOffsetsMax) }},
		{"sequence", func(f *LogStats) uint64 { return uint64(f.SequencesMax) }},
	})},
	{"stream_tracking_evictions_total", "Consumer names and publisher names that were evicted at the maximum. Only the leader counts consumer names.", byKind([]streamKind{
		{"offset", func(f *LogStats) uint64 { return f.StoredOffsetsEvicted }},
		{"sequence", func(f *LogStats) uint64 { return f.SequencesEvicted }},
	})},
	{"stream_publishers_forgotten_total", "Unconnected publishers that this replica has forgotten as leader, because publisher names took too much of a node's memory.", single(func(f *LogStats) uint64 { return f.PublishersForgotten })},
	{"stream_stale_offsets_evicted_total", "Stored offsets that this replica has evicted as leader, tracking.grace after retention passed them.", single(func(f *LogStats) uint64 { return f.StaleOffsetsEvicted })},
	{"stream_duplicates_total", "Messages and sub-batches that this replica has confirmed as leader without storing them, because of their publishing ids.", single(func(f *LogStats) uint64 { return f.Duplicates })},
	{"stream_tracking_pending", "Stored offsets that are not written yet.", single(func(f *LogStats) uint64 { return uint64(f.StoredOffsetsPending) })},
	{"stream_tracking_bytes", "Bytes of the log that store consumer offsets and publisher sequences, by purpose.", byKind([]streamKind{
		{"offset", func(f *LogStats) uint64 { return f.TrackingBytes }},
		{"sequence", func(f *LogStats) uint64 { return f.SequenceBytes }},
	})},
	{"stream_tracking_bound_bytes", "Bytes that stored offsets may take.", single(func(f *LogStats) uint64 { return f.TrackingBound })},
	{"stream_tracking_window_seconds", "How far back a stored offset may fall if all nodes lose power.", func(p *metricsText, s *streamStats) {
		p.series(s).seconds(uint64(max(s.WindowMS, 0)))
	}},
	{"stream_compaction_droppable_bytes", "Bytes that the compaction of tracking data could free now.", single(func(f *LogStats) uint64 { return f.Compaction.Droppable })},
	{"stream_compaction_dropped_bytes_total", "Bytes that the compaction of tracking data has freed.", single(func(f *LogStats) uint64 { return f.Compaction.Dropped })},
	{"stream_compaction_rewritten_bytes_total", "Bytes copied to drop tracking data, or to merge segments.", single(func(f *LogStats) uint64 { return f.Compaction.Rewritten })},
	{"stream_compactions_total", "Segments from which tracking data was dropped, and merges of segments.", byKind([]streamKind{
		{"drop", func(f *LogStats) uint64 { return f.Compaction.Drops }},
		{"merge", func(f *LogStats) uint64 { return f.Compaction.Merges }},
	})},
	{"stream_cleaner_dirty_bytes", "Bytes of a compact topic's partition that no round of compaction by key has read yet.", func(p *metricsText, s *streamStats) {
		if s.Cleaning != nil {
			p.series(s).value(s.Cleaning.DirtyBytes)
		}
	}},
	{"stream_cleaner_dirty_seconds", "The age of the oldest of those bytes; 0 if there are none.", func(p *metricsText, s *streamStats) {
		if s.Cleaning != nil {
			p.series(s).seconds(uint64(s.Cleaning.DirtyAgeMS))
		}
	}},
	{"stream_leads", "1 where the replica leads its stream.", single(func(f *LogStats) uint64 { return oneIf(f.Leads) })},
	{"stream_publishers_stopped", "1 while the leader stops publishers because no quorum of the stream's nodes has disk space.", single(func(f *LogStats) uint64 { return oneIf(f.PublishersStopped) })},
	{"stream_compaction_failures_total", "Failed attempts to drop tracking data, or to merge segments.", single(func(f *LogStats) uint64 { return f.Compaction.Failures })},
	{"stream_replica_behind_chunks", "Replication lag: chunks of the leader's log that are not known to be durable on a follower.", func(p *metricsText, s *streamStats) {
		for _, f := range s.Followers {
			p.series(s).label("node", f.Node).value(f.Behind)
		}
	}},
	{"stream_partition_info", "1 for each super stream that has the stream as a partition.", func(p *metricsText, s *streamStats) {
		for _, super := range s.supers {
			p.series(s).label("super_stream", super).value(1)
		}
	}},
	{"stream_max_age_seconds", "The stream's max-age, if it has one.", func(p *metricsText, s *streamStats) {
		if seconds, ok := s.stream.InForce().MaxAgeSeconds(); ok {
			p.series(s).value(uint64(seconds))
		}
	}},
	{"stream_max_length_bytes", "The stream's max-length-bytes, if it has one.", func(p *metricsText, s *streamStats) {
		if limit, ok := s.stream.InForce().MaxLength(); ok {
			p.series(s).value(uint64(limit))
		}
	}},
	{"consumer_lag_messages", "Consumer lag: unread messages that the stream still has, whether or not their consumer is connected. Only the leader reports it.", func(p *metricsText, s *streamStats) {
		for _, c := range s.consumers {
			p.series(s).reference(c.Name).value(c.Messages)
		}
	}},
	{"consumer_lag_seconds", "Age of the consumer's oldest unread message; 0 if there is none. Only the leader reports it.", func(p *metricsText, s *streamStats) {
		for _, c := range s.consumers {
			if c.AgeKnown {
				p.series(s).reference(c.Name).seconds(c.AgeMS)
			}
		}
	}},
	{"consumer_lag_bytes", "Estimated size of the consumer's unread messages. Absent without lag or without max-length-bytes.", ofBacklog(func(b *retention.Backlog) uint64 { return b.Bytes })},
	{"consumer_headroom_bytes", "How much the stream can grow before max-length-bytes deletes the first unread message. Absent without lag or without max-length-bytes.", ofBacklog(func(b *retention.Backlog) uint64 { return b.Headroom })},
	{"consumer_expired_messages_total", "Messages that were deleted before the consumer had read them. A new leader starts with those after the stored offset.", func(p *metricsText, s *streamStats) {
		for _, c := range s.consumers {
			p.series(s).reference(c.Name).value(c.ExpiredTotal)
		}
	}},
}

func ofBacklog(value func(*retention.Backlog) uint64) writeSeries {
	return func(p *metricsText, s *streamStats) {
		for _, c := range s.consumers {
			if c.Backlog != nil {
				p.series(s).reference(c.Name).value(value(c.Backlog))
			}
		}
	}
}

func oneIf(on bool) uint64 {
	if on {
		return 1
	}
	return 0
}

// streamStats is all that the metrics tell about one stream.
type streamStats struct {
	LogStats
	stream    *catalog.Stream
	labels    string // vhost and stream, escaped once
	supers    []string
	consumers []lag.Consumer
}

func streamLabels(stream *catalog.Stream) string {
	b := appendLabel(append(make([]byte, 0, 128), `vhost="`...), stream.VHost)
	b = appendLabel(append(b, `",stream="`...), stream.Name)
	return string(append(b, '"'))
}

const (
	// lagTimeout is how long a scrape waits for a hung disk before it reports the previous lags.
	lagTimeout = 2 * time.Second
	// metricsPieceBytes is how much text is sent at a time. 10,000 streams have about 25 MB.
	metricsPieceBytes = 32 << 10
)

// streamScraper serves /metrics/streams.
type streamScraper struct {
	local *LocalReplicas
	stats sharedValue[[]streamStats] // sorted by labels
	lags  *Lags
}

// serve answers with the metrics of the local replicas that the user may see.
func (a *streamScraper) serve(r *Request) (any, error) {
	a.stats.refresh(func() []streamStats { return a.gather(r.View) })
	visible := func(s *catalog.Stream) bool { return r.SeesAll || r.Identity.MayEnter(r.View, s.VHost) }
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_ = writeStreamMetrics(w, a.stats.newest, visible) // fails only if the client is gone
	}), nil
}

func (a *streamScraper) gather(view *catalog.State) []streamStats {
	list := make([]streamStats, 0, view.StreamCount())
	supers := map[string]map[string][]string{}
	for v := range view.VHosts() {
		supers[v.Name] = SuperStreamsByPartition(view, v.Name)
	}
	for stream := range view.Streams() {
		f, err := a.local.Stats(stream.Incarnation)
		if err != nil {
			continue
		}
		list = append(list, streamStats{LogStats: f, stream: stream, labels: streamLabels(stream), supers: supers[stream.VHost][stream.Name]})
	}
	lags := a.lags.Report(lagTimeout)
	for i := range list {
		if s := &list[i]; s.Leads {
			s.consumers = lags[s.stream.Incarnation].Consumers
		}
	}
	slices.SortFunc(list, func(a, b streamStats) int { return strings.Compare(a.labels, b.labels) })
	return list
}

// writeStreamMetrics writes the text exposition format, version 0.0.4, in pieces.
//
// It holds no stats while it waits for the client. Otherwise each slow client could keep its
// own old list in memory. Every piece continues in the newest list, after the labels of the last
// stream written, so no series appears twice.
func writeStreamMetrics(w io.Writer, newest func() []streamStats, visible func(*catalog.Stream) bool) error {
	p := &metricsText{text: make([]byte, 0, metricsPieceBytes+4<<10)}
	for _, m := range streamMetrics {
		p.family(m.name, m.help)
		for p.fill(newest(), visible, m.write) {
			if _, err := w.Write(p.text); err != nil {
				return err
			}
			p.text = p.text[:0]
		}
	}
	_, err := w.Write(p.text)
	return err
}

// metricsText builds a piece of the answer. A line is series, any further labels, and a value.
type metricsText struct {
	text   []byte
	prefix string // begins each line of the current family
	after  string // the labels of the last stream written in that family
}

func (p *metricsText) family(name, help string) {
	kind := "gauge"
	if strings.HasSuffix(name, "_total") {
		kind = "counter"
	}
	p.prefix = "millrace_" + name + "{"
	p.after = ""
	p.text = fmt.Appendf(p.text, "# HELP millrace_%s %s\n# TYPE millrace_%s %s\n", name, help, name, kind)
}

// filling lets one answer at a time build a piece, in order of arrival. Scrapes need no login,
// and hundreds of them would otherwise take every core from publishers and health checks.
var filling = make(chan struct{}, 1)

// fill continues the current family until it ends or the piece is full.
func (p *metricsText) fill(list []streamStats, visible func(*catalog.Stream) bool, write writeSeries) (full bool) {
	filling <- struct{}{}
	defer func() { <-filling }()
	for i := sort.Search(len(list), func(i int) bool { return list[i].labels > p.after }); i < len(list); i++ {
		if visible(list[i].stream) {
			write(p, &list[i])
		}
		if len(p.text) >= metricsPieceBytes {
			p.after = list[i].labels
			return true
		}
	}
	return false
}

func (p *metricsText) series(s *streamStats) *metricsText {
	p.text = append(append(p.text, p.prefix...), s.labels...)
	return p
}

func (p *metricsText) label(name, value string) *metricsText {
	b := append(append(append(p.text, ','), name...), `="`...)
	p.text = append(appendLabel(b, value), '"')
	return p
}

// reference adds the labels of a consumer name, which may be any bytes. Prometheus rejects a whole scrape
// for one label that is not UTF-8. So invalid bytes and control characters become U+FFFD, and a second
// label has the exact bytes, which keeps the series distinct.
func (p *metricsText) reference(name string) *metricsText {
	shown := strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return utf8.RuneError
		}
		return r
	}, name)
	p.label("reference", shown)
	if shown != name {
		p.label("reference_base64", base64.StdEncoding.EncodeToString([]byte(name)))
	}
	return p
}

func (p *metricsText) value(n uint64) {
	p.text = append(strconv.AppendUint(append(p.text, "} "...), n, 10), '\n')
}

func (p *metricsText) seconds(ms uint64) {
	p.text = append(strconv.AppendFloat(append(p.text, "} "...), float64(ms)/1000, 'f', -1, 64), '\n')
}

// appendLabel escapes a label's value.
func appendLabel(b []byte, value string) []byte {
	for i := range len(value) {
		switch c := value[i]; c {
		case '\\', '"':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, '\\', 'n')
		default:
			b = append(b, c)
		}
	}
	return b
}
