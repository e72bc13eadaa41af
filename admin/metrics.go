package admin

import (
	"runtime"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/stream"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/node/config"
)

// This file has the metrics of the node as a whole. Their number of series grows only with the number of nodes.
// metrics_streams.go has those that grow with the number of streams.

// readinessMetrics are served even while the node starts.
var readinessMetrics = []metric[Seen]{
	family("build_info", "Always 1. The labels identify the binary and the node.", func(s *Seen, add addSeries) {
		add(1, s.Nodes[0].Version, runtime.Version(), s.Nodes[0].Node)
	}, "version", "go_version", "node"),
	scalar("ready", "1 if the node serves clients.", func(s *Seen) uint64 { return oneIf(s.Nodes[0].unready() == "") }),
	family("problems", "Problems of the cluster and of its applications, by kind.", func(s *Seen, add addSeries) {
		for kind, n := range problemKinds(Faults(s)) {
			add(float64(n), kind)
		}
	}, "kind"),
}

// clusterMetrics come from the same report on the cluster that `millrace status` shows.
var clusterMetrics = []metric[Cluster]{
	scalar("nodes", "Members of the cluster.", func(c *Cluster) int { return len(c.Members) }),
	scalar("nodes_down", "Members of the cluster that don't answer.", func(c *Cluster) int { return len(c.down()) }),
	family("member_up", "1 if a member of the cluster answers, and 0 if it is down.", func(c *Cluster, add addSeries) {
		for _, m := range c.Members {
			add(float64(oneIf(m.State == memberUp)), m.Node)
		}
	}, "node"),
	scalar("streams_without_leader", "Streams of the cluster that have no leader, or whose leader is down.", func(c *Cluster) int { return c.WithoutLeader }),
	scalar("streams_under_replicated", "Streams of the cluster with a replica that is missing, down, catching up or behind.", func(c *Cluster) int { return c.UnderReplicated }),
	scalar("streams_moving", "Streams of the cluster with a replica that is being moved to another node, or removed.", func(c *Cluster) int { return c.Moving }),
}

var raftMetrics = []metric[cluster.RaftStatus]{
	scalar("raft_term", "This node's term in the metadata's raft. Each election raises it.", func(r *cluster.RaftStatus) uint64 { return r.Term }),
	scalar("raft_leader", "1 if this node leads the metadata.", func(r *cluster.RaftStatus) uint64 { return oneIf(r.Leads) }),
	scalar("raft_has_leader", "1 if this node knows a leader of the metadata.", func(r *cluster.RaftStatus) uint64 { return oneIf(r.HasLeader) }),
	scalar("raft_applied_index", "The last entry of the metadata's log that this node has applied.", func(r *cluster.RaftStatus) uint64 { return r.Applied }),
}

var healthMetrics = []metric[Health]{
	scalar("clock_ahead_seconds", "How far this node's clock is ahead of most nodes' clocks. Negative if it is behind.", func(h *Health) float64 { return float64(h.ClockAheadMS) / 1000 }),
	scalar("memory_used_bytes", "Memory in use, without garbage.", func(h *Health) int64 { return h.MemoryUsed }),
	scalar("memory_limit_bytes", "The node's memory limit; 0 = no limit.", func(h *Health) int64 { return h.MemoryLimit }),
	scalar("connections_held_bytes", "Memory held by half received requests, unread answers and unconfirmed messages.", func(h *Health) int64 { return h.ConnectionsHold }),
	scalar("connections_spooled_bytes", "Deliveries that wait in temporary files for slow clients.", func(h *Health) int64 { return h.Spooled }),
	scalar("log_lines_dropped_total", "Log lines that were dropped because standard error was blocked or closed.", func(h *Health) uint64 { return h.LogLinesDropped }),
	scalar("connections_closed_for_memory_total", "Connections closed because they held the most memory for the longest time.", func(h *Health) uint64 { return h.ConnectionsClosed }),
}

var loginMetrics = []metric[logins.Guard]{
	family("failed_logins_total", "Failed logins by port (stream, amqp, kafka, http) and reason: wrong (bad credentials), limited (too many guesses), loopback_only (a remote login of a local user), token (refused), no_keys (the issuer's keys are missing) or late (the check timed out).", func(g *logins.Guard, add addSeries) {
		for _, f := range g.Failures() {
			add(float64(f.Count), f.Port.String(), f.Reason)
		}
	}, "port", "reason"),
}

var trafficMetrics = []metric[broker.Stats]{
	scalar("published_messages_total", "Messages received from publishers, including duplicates.", func(s *broker.Stats) uint64 { return s.Published }),
	scalar("confirmed_messages_total", "Messages confirmed to publishers.", func(s *broker.Stats) uint64 { return s.Confirmed }),
	scalar("refused_messages_total", "Messages answered with a publish error, or over AMQP not confirmed.", func(s *broker.Stats) uint64 { return s.Errored }),
	family("unroutable_messages_total", "Messages that an exchange routed to no stream, by outcome: returned to the publisher, or dropped without an error.", func(s *broker.Stats, add addSeries) {
		add(float64(s.Dropped), "dropped")
		add(float64(s.Returned), "returned")
	}, "outcome"),
	scalar("delivered_messages_total", "Messages sent to consumers.", func(s *broker.Stats) uint64 { return s.Delivered }),
	scalar("published_bytes_total", "Bytes of messages received from publishers, including duplicates.", func(s *broker.Stats) uint64 { return s.PublishedBytes }),
	scalar("delivered_bytes_total", "Bytes of chunks sent to consumers.", func(s *broker.Stats) uint64 { return s.SentBytes }),
	family("relayed_bytes_total", "Bytes of chunks fetched from other nodes' replicas for this node's consumers, by racks: within this node's rack, or across racks.", func(s *broker.Stats, add addSeries) {
		add(float64(s.Relayed.AcrossRacks), "across")
		add(float64(s.Relayed.WithinRack), "within")
	}, "racks"),
	scalar("relay_memory_bytes", "Memory held by chunks from other nodes' replicas; stream.relay_memory bounds it.", func(s *broker.Stats) int64 { return s.Relayed.Memory }),
	histogram("confirm_seconds", "Histogram of the time from reading a message to sending its confirm, on the publisher's node.", func(s *broker.Stats) broker.Histogram { return s.ConfirmTimes }),
	scalar("filter_chunks_sent_total", "Chunks sent to subscriptions that have a filter.", func(s *broker.Stats) uint64 { return s.FilterSent }),
	scalar("filter_chunks_skipped_total", "Chunks not sent because they don't match a subscription's filter.", func(s *broker.Stats) uint64 { return s.FilterSkipped }),
	scalar("kafka_batches_packed_total", "Batches of Kafka's producers that this node has passed on as they came, to streams that pack.", func(s *broker.Stats) uint64 { return s.BatchesPacked }),
	scalar("kafka_batches_repacked_total", "Batches of Kafka's producers that this node has compressed again, because they were heavy or unusual, or had another codec than their topic.", func(s *broker.Stats) uint64 { return s.BatchesRepacked }),
	family("kafka_batches_converted_total", "Batches of Kafka's producers that this node has converted to messages although their stream packs, because they were small, or had a heavy or unusual record.", func(s *broker.Stats, add addSeries) {
		for reason, n := range s.BatchesConverted {
			add(float64(n), reason)
		}
	}, "reason"),
	scalar("blocked_connections", "Connections under backpressure: the node has stopped reading them because of an alarm or too many unconfirmed messages.", func(s *broker.Stats) int { return s.Blocked }),
	scalar("refused_connections_total", "Stream, AMQP and Kafka connections that were refused because of a connection limit.", func(s *broker.Stats) uint64 { return s.Refused }),
	scalar("unopened_connections", "Clients of the stream, AMQP and Kafka ports that are logging in.", func(s *broker.Stats) int { return s.Unopened }),
	scalar("overtaken_subscriptions_total", "Times that a subscription skipped unread messages, because retention had deleted them or an operator had accepted their loss.", func(s *broker.Stats) uint64 { return s.Overtaken }),
	scalar("held_offsets", "Stored offsets that this node holds until their stream's leader takes them.", func(s *broker.Stats) int { return s.OffsetsHeld }),
	scalar("dropped_offsets_total", "Stored offsets that this node dropped, because a later change may have superseded them or no leader accepted them in time.", func(s *broker.Stats) uint64 { return s.OffsetsDropped }),
}

var streamPortMetrics = []metric[stream.Stats]{
	scalar("unanswered_consumer_updates_total", "Connections closed because a single active consumer did not answer in time.", func(s *stream.Stats) uint64 { return s.Unanswered }),
	family("protocol_errors_total", "Answers to stream clients by response code other than ok.", func(s *stream.Stats, add addSeries) {
		for code, n := range s.Errors {
			add(float64(n), strconv.Itoa(int(code)))
		}
	}, "code"),
}

var usageMetrics = []metric[usage]{
	scalar("streams", "Streams in the cluster.", func(u *usage) int { return u.Streams }),
	scalar("connections", "Connected clients.", func(u *usage) int { return u.Connections }),
	scalar("amqp_connections", "Connected clients that speak AMQP 0-9-1.", func(u *usage) int { return u.AMQPConnections }),
	scalar("amqp_channels", "Open channels of AMQP clients.", func(u *usage) int { return u.AMQPChannels }),
	scalar("kafka_connections", "Connections to the Kafka port. One client usually has several.", func(u *usage) int { return u.KafkaConnections }),
	scalar("publishers", "Declared publishers.", func(u *usage) int { return u.Publishers }),
	scalar("subscriptions", "Open subscriptions.", func(u *usage) int { return u.Subscriptions }),
	scalar("disk_free_bytes", "Free bytes on the file system of the data directory.", func(u *usage) uint64 { return u.Disk.FreeBytes }),
	scalar("disk_total_bytes", "Size of the file system of the data directory.", func(u *usage) uint64 { return u.Disk.TotalBytes }),
	scalar("disk_alarm_below_bytes", "Free bytes below which publishers are stopped; 0 = no limit.", func(u *usage) uint64 { return u.Disk.AlarmBelowBytes }),
	scalar("disk_low", "1 while the disk is below its low-water mark.", func(u *usage) uint64 { return oneIf(u.Disk.Level == levelLow || u.Disk.Level == levelAlarm) }),
	scalar("disk_alarm", "1 while publishers are stopped because the disk is low.", func(u *usage) uint64 { return oneIf(u.Disk.Level == levelAlarm) }),
	scalar("disk_failed", "1 while the node can't find, create or write its files.", func(u *usage) uint64 { return oneIf(u.Disk.Failed != "") }),
	scalar("shared_log_bytes", "Bytes in the write-ahead log that a start would replay.", func(u *usage) uint64 { return uint64(u.SharedLog.Bytes) }),
	scalar("shared_log_records_total", "Small writes that the write-ahead log has taken.", func(u *usage) uint64 { return u.SharedLog.Records }),
	scalar("shared_log_syncs_total", "Syncs of the write-ahead log. Each serves all records that wait.", func(u *usage) uint64 { return u.SharedLog.Syncs }),
	scalar("shared_log_refusals_total", "Small writes that synced their own file, because the write-ahead log was full or had failed.", func(u *usage) uint64 { return u.SharedLog.Refusals }),
	scalar("damaged_segments", "Corrupt segments and log tails that are not repaired yet.", func(u *usage) int { return u.DamagedSegments }),
	scalar("scrubbed_bytes_total", "Bytes that the scrub, a background check for corruption, has verified.", func(u *usage) uint64 { return u.Scrub.Bytes }),
	scalar("scrub_rounds_total", "Completed rounds of the scrub.", func(u *usage) uint64 { return u.Scrub.Rounds }),
	scalar("scrub_progress_ratio", "Progress of the scrub's current round, 0 to 1.", func(u *usage) float64 { return float64(u.Scrub.RoundDone) / max(float64(u.Scrub.RoundBytes), 1) }),
	scalar("scrub_damaged_files_total", "Segment files that the scrub has found corrupt or could not open.", func(u *usage) uint64 { return u.Scrub.Damaged + u.Scrub.Unread }),
	scalar("tracking_bound_ratio_max", "The highest ratio, in any stream, of the bytes of stored offsets to the maximum allowed for them.", func(u *usage) float64 { return u.boundRatioMax }),
	scalar("tracking_window_seconds_max", "The longest time that a stored offset may wait to be written, in any stream.", func(u *usage) float64 { return float64(u.windowMSMax) / 1000 }),
	scalar("compaction_droppable_bytes", "Bytes that the compaction of tracking data could free now.", func(u *usage) uint64 { return u.droppable }),
	scalar("cleaner_dirty_bytes", "Bytes of this node's compact topics that no round of compaction by key has read yet.", func(u *usage) uint64 { return u.dirty }),
	scalar("cleaner_dirty_seconds_max", "The age of the oldest of those bytes.", func(u *usage) float64 { return float64(u.dirtyAgeMSMax) / 1000 }),
	family("log_bytes", "Bytes of this node's logs, by purpose.", func(u *usage, add addSeries) {
		add(float64(u.user), "user")
		add(float64(u.tracking-min(u.sequences, u.tracking)), "offset")
		add(float64(u.sequences), "sequence")
		add(float64(u.filter), "filter")
		add(float64(u.index), "index")
	}, "kind"),
	family("certificate_expires_timestamp_seconds", "Expiry of the certificate that this node presents to clients (and operators) or to nodes, or of an authority that their connections need, if that is sooner.", func(u *usage, add addSeries) {
		for _, c := range u.Certificates {
			add(float64(c.Ends.Unix()), c.For)
		}
	}, "for"),
	family("certificate_stale", "1 while a certificate's files have changed and can't be loaded.", func(u *usage, add addSeries) {
		for _, c := range u.Certificates {
			add(float64(oneIf(c.Error != "")), c.For)
		}
	}, "for"),
}

// usage is the node's status with totals over its logs. Reading it may block on the disk.
type usage struct {
	Status
	user, tracking, sequences, filter, index, droppable, dirty uint64 // bytes
	windowMSMax, dirtyAgeMSMax                                 int64
	boundRatioMax                                              float64
}

func (u *usage) addLog(f *LogStats) {
	u.user += f.Bytes.User
	u.tracking += f.Bytes.Tracking()
	u.sequences += f.SequenceBytes
	u.filter += f.Bytes.Filter
	u.index += f.Bytes.Index
	u.droppable += f.Compaction.Droppable
	if c := f.Cleaning; c != nil {
		u.dirty += c.DirtyBytes
		u.dirtyAgeMSMax = max(u.dirtyAgeMSMax, c.DirtyAgeMS)
	}
	u.windowMSMax = max(u.windowMSMax, f.WindowMS)
	u.boundRatioMax = max(u.boundRatioMax, float64(f.TrackingBytes)/max(float64(f.TrackingBound), 1))
}

// metricsAPI serves /metrics and /metrics/streams.
type metricsAPI struct {
	needsLogin bool
	registry   *prometheus.Registry
	usage      backgroundValue[*usage]
	streams    streamScraper
}

func newMetricsAPI(p Parts, health *HealthView) *metricsAPI {
	a := &metricsAPI{streams: streamScraper{local: p.Replicas}, needsLogin: p.Config.HTTPMetrics == config.MetricsLogin}
	readUsage := func() *usage {
		u := &usage{Status: p.Status()}
		health.count(&u.Status)
		for stream := range p.Cluster.View().Streams() {
			if f, err := p.Replicas.Stats(stream.Incarnation); err == nil {
				u.addLog(&f)
			}
		}
		return u
	}
	a.registry = newRegistry(
		collector[Seen]{readinessMetrics, health.Recent},
		collector[Cluster]{clusterMetrics, func() *Cluster {
			if seen := health.Recent(); !seen.cutOff() {
				return seen.Cluster
			}
			return nil // the node knows nothing of the others
		}},
		collector[cluster.RaftStatus]{raftMetrics, func() *cluster.RaftStatus { return new(p.Cluster.RaftStatus()) }},
		collector[Health]{healthMetrics, func() *Health { return new(p.Health()) }},
		collector[Health]{mirrorMetrics, func() *Health { return new(p.Health()) }},
		collector[BucketHealth]{bucketMetrics, func() *BucketHealth { return p.Health().Bucket }},
		collector[logins.Guard]{loginMetrics, func() *logins.Guard { return p.Logins }},
		collector[broker.Stats]{trafficMetrics, func() *broker.Stats { return new(p.Broker.Stats()) }},
		collector[stream.Stats]{streamPortMetrics, func() *stream.Stats { return new(p.StreamPort.Stats()) }},
		collector[usage]{usageMetrics, func() *usage { return a.usage.get(healthTimeout, readUsage) }},
	)
	return a
}

func (a *metricsAPI) routes() []Route {
	node := Anyone
	streams := Anyone
	if a.needsLogin {
		node = Monitor
		streams = Tenant
	}
	return []Route{
		{"GET", "/metrics", node, here, serving(promhttp.HandlerFor(a.registry, promhttp.HandlerOpts{}).ServeHTTP)},
		{"GET", "/metrics/streams", streams, here, a.streams.serve},
	}
}

// newRegistry adds the metrics of the Go runtime and the process. It avoids the library's
// global registry, so that one process can run several nodes.
func newRegistry(of ...prometheus.Collector) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(of...)
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// A metric derives its series from a T.
type metric[T any] struct {
	desc    *prometheus.Desc
	collect func(*T, chan<- prometheus.Metric)
}

type addSeries func(value float64, labels ...string)

// family declares a metric with labels. A name that ends in _total makes it a counter.
func family[T any](name, help string, series func(*T, addSeries), labels ...string) metric[T] {
	desc := prometheus.NewDesc("millrace_"+name, help, labels, nil)
	kind := prometheus.GaugeValue
	if strings.HasSuffix(name, "_total") {
		kind = prometheus.CounterValue
	}
	return metric[T]{desc, func(from *T, out chan<- prometheus.Metric) {
		series(from, func(value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(desc, kind, value, labels...)
		})
	}}
}

func histogram[T any](name, help string, value func(*T) broker.Histogram) metric[T] {
	desc := prometheus.NewDesc("millrace_"+name, help, nil, nil)
	return metric[T]{desc, func(from *T, out chan<- prometheus.Metric) {
		h := value(from)
		out <- prometheus.MustNewConstHistogram(desc, h.Count, h.Sum, h.AtMost)
	}}
}

// scalar declares a metric without labels.
func scalar[T any, N int | int64 | uint64 | float64](name, help string, value func(*T) N) metric[T] {
	return family(name, help, func(from *T, add addSeries) { add(float64(value(from))) })
}

// A collector reads a T once for each scrape. It skips its metrics if read returns nil.
type collector[T any] struct {
	metrics []metric[T]
	read    func() *T
}

func (c collector[T]) Describe(out chan<- *prometheus.Desc) {
	for _, m := range c.metrics {
		out <- m.desc
	}
}

func (c collector[T]) Collect(out chan<- prometheus.Metric) {
	from := c.read()
	if from == nil {
		return
	}
	for _, m := range c.metrics {
		m.collect(from, out)
	}
}
