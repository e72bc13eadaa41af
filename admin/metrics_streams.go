package admin

import (
	"strconv"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file writes the metrics of single streams without the Prometheus library, which
// allocates for each series. A scrape of 10,000 streams took 0.4 to 1.6 s with the library
// and 10 to 15 ms without it.

// A streamMetric is one family with a value for each stream.
type streamMetric struct {
	name, help, typ string
	kinds           []streamKind
	// milliseconds is set if the values are milliseconds that must be shown as seconds.
	milliseconds bool
}

// A streamKind is one series of a family; label is "" or a `kind`.
type streamKind struct {
	label string
	value func(*Figures) uint64
}

func single(value func(*Figures) uint64) []streamKind { return []streamKind{{value: value}} }

var streamMetrics = []streamMetric{
	{name: "first_offset", help: "Offset of the first readable record.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return f.FirstOffset })},
	{name: "next_offset", help: "Offset that the next committed record gets.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return f.NextOffset })},
	{name: "messages", help: "Records that can be read.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return f.Messages })},
	{name: "segments", help: "Files of the log.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return uint64(f.Segments) })},
	{name: "damaged_segments", help: "Segments that are known to be damaged; the log's end counts as one.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return uint64(f.DamagedSegments) })},
	{name: "segment_bytes", help: "Bytes of the log by purpose.", typ: "gauge", kinds: []streamKind{
		{"user", func(f *Figures) uint64 { return f.Bytes.User }},
		{"trailer", func(f *Figures) uint64 { return f.Bytes.Trailer }},
		{"delta", func(f *Figures) uint64 { return f.Bytes.Delta }},
		{"snapshot", func(f *Figures) uint64 { return f.Bytes.Snapshot }},
		{"filter", func(f *Figures) uint64 { return f.Bytes.Filter }},
		{"index", func(f *Figures) uint64 { return f.Bytes.Index }},
	}},
	{name: "disk_bytes", help: "Bytes of the log's files.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return f.Bytes.Disk })},
	{name: "tracking_entries", help: "References in the tracking state by purpose.", typ: "gauge", kinds: []streamKind{
		{"offset", func(f *Figures) uint64 { return uint64(f.StoredOffsets) }},
		{"sequence", func(f *Figures) uint64 { return uint64(f.Sequences) }},
	}},
	{name: "tracking_entries_max", help: "The limit on references. Beyond it, the least recently used one is evicted.", typ: "gauge", kinds: []streamKind{
		{"offset", func(f *Figures) uint64 { return uint64(f.StoredOffsetsMax) }},
		{"sequence", func(f *Figures) uint64 { return uint64(f.SequencesMax) }},
	}},
	{name: "tracking_evictions_total", help: "References evicted because of the limit.", typ: "counter", kinds: []streamKind{
		{"offset", func(f *Figures) uint64 { return f.StoredOffsetsEvicted }},
		{"sequence", func(f *Figures) uint64 { return f.SequencesEvicted }},
	}},
	{name: "tracking_pending", help: "Stored offsets that are not written yet.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return uint64(f.StoredOffsetsPending) })},
	{name: "tracking_bytes", help: "Bytes of the log that store references, by purpose.", typ: "gauge", kinds: []streamKind{
		{"offset", func(f *Figures) uint64 { return f.TrackingBytes }},
		{"sequence", func(f *Figures) uint64 { return f.SequenceBytes }},
	}},
	{name: "tracking_bound_bytes", help: "Bytes that stored offsets may take.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return f.TrackingBound })},
	{name: "tracking_window_seconds", help: "How far back a stored offset may fall if all nodes lose power.", typ: "gauge", milliseconds: true, kinds: single(func(f *Figures) uint64 { return uint64(max(f.WindowMS, 0)) })},
	{name: "compaction_droppable_bytes", help: "Bytes that compaction could free now.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return f.Compaction.Droppable })},
	{name: "compaction_dropped_bytes_total", help: "Bytes that compaction has freed.", typ: "counter", kinds: single(func(f *Figures) uint64 { return f.Compaction.Dropped })},
	{name: "compaction_rewritten_bytes_total", help: "Bytes that compaction has copied.", typ: "counter", kinds: single(func(f *Figures) uint64 { return f.Compaction.Rewritten })},
	{name: "compactions_total", help: "Segments from which tracking data was dropped, and merges of segments.", typ: "counter", kinds: []streamKind{
		{"drop", func(f *Figures) uint64 { return f.Compaction.Drops }},
		{"merge", func(f *Figures) uint64 { return f.Compaction.Merges }},
	}},
	{name: "leads", help: "1 where the replica leads its stream.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return oneIf(f.Leads) })},
	{name: "publishers_stopped", help: "1 while the leader stops publishers because no majority of the stream's nodes has disk space.", typ: "gauge", kinds: single(func(f *Figures) uint64 { return oneIf(f.PublishersStopped) })},
	{name: "compaction_failures_total", help: "Compaction steps that failed.", typ: "counter", kinds: single(func(f *Figures) uint64 { return f.Compaction.Failures })},
}

func oneIf(on bool) uint64 {
	if on {
		return 1
	}
	return 0
}

// streamFigures is one stream's label pairs, escaped once, and its figures.
type streamFigures struct {
	labels  []byte
	figures Figures
}

// streams serves the metrics of the local replicas that the user may see.
func (a *metricsAPI) streams(r *Request) (any, error) {
	const contentType = "text/plain; version=0.0.4; charset=utf-8"
	build := func() []byte {
		list := make([]streamFigures, 0, r.View.StreamCount())
		for stream := range r.View.Streams() {
			if _, err := r.VHost(stream.VHost); err != nil {
				continue
			}
			if figures, err := a.local.Figures(stream.Incarnation); err == nil {
				list = append(list, streamFigures{streamLabels(stream), figures})
			}
		}
		return appendStreamMetrics(make([]byte, 0, 1<<16), list)
	}
	if r.SeesAll {
		return document(contentType, a.streamsText.get(build)), nil
	}
	return document(contentType, build()), nil
}

func streamLabels(stream *catalog.Stream) []byte {
	b := append([]byte(nil), `vhost="`...)
	b = appendLabel(b, stream.VHost)
	b = append(b, `",stream="`...)
	b = appendLabel(b, stream.Name)
	return append(b, '"')
}

// appendStreamMetrics writes the text exposition format, version 0.0.4.
func appendStreamMetrics(b []byte, list []streamFigures) []byte {
	for at := range streamMetrics {
		m := &streamMetrics[at]
		b = append(b, "# HELP millrace_stream_"...)
		b = append(append(append(append(b, m.name...), ' '), m.help...), '\n')
		b = append(b, "# TYPE millrace_stream_"...)
		b = append(append(append(append(b, m.name...), ' '), m.typ...), '\n')
		for i := range list {
			for _, kind := range m.kinds {
				b = append(append(append(b, "millrace_stream_"...), m.name...), '{')
				b = append(b, list[i].labels...)
				if kind.label != "" {
					b = append(append(append(b, `,kind="`...), kind.label...), '"')
				}
				b = append(b, "} "...)
				b = append(m.appendValue(b, kind.value(&list[i].figures)), '\n')
			}
		}
	}
	return appendFollowers(b, list)
}

// appendFollowers writes the family that has a series for each other replica.
func appendFollowers(b []byte, list []streamFigures) []byte {
	b = append(b, "# HELP millrace_stream_replica_behind_chunks Chunks of the leader's log that are not known to be durable on another node.\n"...)
	b = append(b, "# TYPE millrace_stream_replica_behind_chunks gauge\n"...)
	for i := range list {
		for _, f := range list[i].figures.Followers {
			b = append(append(b, "millrace_stream_replica_behind_chunks{"...), list[i].labels...)
			b = appendLabel(append(b, `,node="`...), f.Node)
			b = append(strconv.AppendUint(append(b, `"} `...), f.Behind, 10), '\n')
		}
	}
	return b
}

func (m *streamMetric) appendValue(b []byte, value uint64) []byte {
	if m.milliseconds {
		return strconv.AppendFloat(b, float64(value)/1000, 'f', -1, 64)
	}
	return strconv.AppendUint(b, value, 10)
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
