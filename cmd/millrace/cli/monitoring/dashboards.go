package monitoring

// Selectors for the dashboards' variables.
const (
	inCluster   = `{cluster=~"$cluster"}`
	inVHost     = `{cluster=~"$cluster",vhost="$vhost"}`
	ofSuper     = `{cluster=~"$cluster",vhost="$vhost",super_stream="$super_stream"}`
	ofStream    = `{cluster=~"$cluster",vhost="$vhost",stream="$stream"}`
	ofConsumers = `{cluster=~"$cluster",vhost="$vhost",stream="$stream",reference=~"$reference"}`

	perNode  = "{{instance}}"
	perSuper = "{{super_stream}} in {{vhost}} {{cluster}}"
	perFeed  = "{{feed}} {{cluster}}"
)

// clusterVariable is empty if the targets lack the label, and then selects their series.
func clusterVariable(all bool) variable {
	return variable{name: "cluster", from: "millrace_build_info", isMultiValue: all}
}

func rate(counter string) string { return "rate(" + counter + inCluster + "[$__rate_interval])" }

func totalRate(counter string) string { return "sum(" + rate(counter) + ")" }

func confirmTime(quantile string) string {
	return "histogram_quantile(" + quantile + ", sum by (le) (" + rate("millrace_confirm_seconds_bucket") + "))"
}

// committedRate takes only the leader, because a follower that catches up grows faster than the stream.
func committedRate(selector string) string {
	return "deriv(millrace_stream_used_offsets" + selector + "[$__rate_interval]) and millrace_stream_leads" + selector + " == 1"
}

// largestSupers sums a figure over each super stream, with one replica of each partition.
func largestSupers(series string) string {
	return "topk(10, sum by (cluster, vhost, super_stream) (max by (cluster, vhost, stream, super_stream) (millrace_stream_partition_info" + inCluster +
		") * on (cluster, vhost, stream) group_left max by (cluster, vhost, stream) (" + series + ")))"
}

// ofPartitions keeps the series of the chosen super stream, one for each value of the labels.
func ofPartitions(labels, series string) string {
	return "max by (" + labels + ") (" + series + " and on (stream) millrace_stream_partition_info" + ofSuper + ")"
}

func overview() dashboard {
	return dashboard{"millrace-overview", "Millrace overview", []variable{clusterVariable(true)}, []panel{
		number("Nodes ready", "short", "sum(millrace_ready"+inCluster+")"),
		problem("Nodes down", "sum(max by (cluster) (millrace_nodes_down"+inCluster+"))"),
		number("Streams", "short", "sum(max by (cluster) (millrace_streams"+inCluster+"))"),
		problem("Without a leader", "sum(max by (cluster) (millrace_streams_without_leader"+inCluster+"))"),
		problem("Under-replicated", "sum(max by (cluster) (millrace_streams_under_replicated"+inCluster+"))"),
		problem("Problems", "sum(max by (cluster, kind) (millrace_problems"+inCluster+"))"),

		chart("Messages per second", "short",
			query{"published", totalRate("millrace_published_messages_total")}, query{"confirmed", totalRate("millrace_confirmed_messages_total")},
			query{"refused", totalRate("millrace_refused_messages_total")}, query{"delivered", totalRate("millrace_delivered_messages_total")}),
		chart("Time to confirm", "s", query{"median", confirmTime("0.5")}, query{"99 %", confirmTime("0.99")}, query{"99.9 %", confirmTime("0.999")}),
		chart("Consumers furthest behind", "s",
			query{"{{reference}} on {{stream}} in {{vhost}} {{cluster}}", "topk(10, max by (cluster, vhost, stream, reference) (millrace_consumer_lag_seconds" + inCluster + "))"}),

		chart("Free disk space", "bytes", query{perNode, "millrace_disk_free_bytes" + inCluster}),
		chart("Largest streams", "bytes", query{"{{stream}} in {{vhost}} {{cluster}}", "topk(10, max by (cluster, vhost, stream) (millrace_stream_disk_bytes" + inCluster + "))"}),
		chart("Memory in use", "bytes", query{perNode, "millrace_memory_used_bytes" + inCluster}),

		chart("Clients", "short",
			query{"connections", "sum(millrace_connections" + inCluster + ")"}, query{"blocked", "sum(millrace_blocked_connections" + inCluster + ")"},
			query{"publishers", "sum(millrace_publishers" + inCluster + ")"}, query{"subscriptions", "sum(millrace_subscriptions" + inCluster + ")"}),
		chart("Failed logins per second", "short", query{"{{reason}}", "sum by (reason) (" + rate("millrace_failed_logins_total") + ")"}),
		chart("Filtered chunks per second", "short",
			query{"sent", totalRate("millrace_filter_chunks_sent_total")}, query{"skipped", totalRate("millrace_filter_chunks_skipped_total")}),

		chart("Streams led", "short", query{perNode, "sum by (instance) (millrace_stream_leads" + inCluster + ")"}),
		chart("Metadata: term", "none", query{perNode, "millrace_raft_term" + inCluster}),
		chart("Metadata: applied index", "none", query{perNode, "millrace_raft_applied_index" + inCluster}),

		chart("Bytes per second", "Bps",
			query{"published", totalRate("millrace_published_bytes_total")}, query{"delivered", totalRate("millrace_delivered_bytes_total")}),
		chart("Super streams: messages per second", "short", query{perSuper, largestSupers(committedRate(inCluster))}),
		chart("Largest super streams", "bytes", query{perSuper, largestSupers("millrace_stream_disk_bytes" + inCluster)}),

		chart("Bucket: bytes per second", "Bps",
			query{"uploaded", totalRate("millrace_bucket_sent_bytes_total")}, query{"downloaded", totalRate("millrace_bucket_received_bytes_total")}),
		chart("Bucket: upload lag", "s", query{perNode, "millrace_bucket_unsaved_seconds_max" + inCluster}),
		chart("Bucket: requests per second", "short",
			query{"{{kind}}", "sum by (kind) (" + rate("millrace_bucket_requests_total") + ")"}, query{"failed", totalRate("millrace_bucket_failed_requests_total")}),

		chart("Mirrors: lag in time", "s", query{perFeed, "max by (cluster, feed) (millrace_mirror_lag_seconds" + inCluster + ")"}),
		chart("Mirrors: lag in offsets", "short", query{perFeed, "sum by (cluster, feed) (millrace_mirror_behind_offsets" + inCluster + ")"}),
		chart("Mirrors by state", "short", query{"{{state}}", "sum by (state) (millrace_mirrors" + inCluster + ")"}),
	}}
}

func oneStream() dashboard {
	variables := []variable{
		clusterVariable(false), // streams of one name in two clusters have nothing in common
		{name: "vhost", from: "millrace_stream_leads" + inCluster},
		{name: "stream", from: `millrace_stream_leads{cluster=~"$cluster",vhost="$vhost"}`},
		{name: "reference", from: "millrace_consumer_lag_messages" + ofStream, isMultiValue: true},
	}
	return dashboard{"millrace-stream", "Millrace stream", variables, []panel{
		number("Messages", "short", "max(millrace_stream_messages"+ofStream+")"),
		number("Size of a replica", "bytes", "max(millrace_stream_disk_bytes"+ofStream+")"),
		number("Segments", "short", "max(millrace_stream_segments"+ofStream+")"),
		number("Replicas reporting", "short", "count(millrace_stream_leads"+ofStream+")"),
		problem("Corrupt segments", "sum(millrace_stream_damaged_segments"+ofStream+")"),
		problem("Publishers stopped", "max(millrace_stream_publishers_stopped"+ofStream+")"),

		chart("Messages per second", "short", query{"committed", "max(" + committedRate(ofStream) + ")"}),
		chart("Lag in messages", "short", query{"{{reference}}", "max by (reference, reference_base64) (millrace_consumer_lag_messages" + ofConsumers + ")"},
			query{"{{reference}}: expired unread", "max by (reference, reference_base64) (millrace_consumer_expired_messages_total" + ofConsumers + ") > 0"}),
		chart("Lag in time", "s", query{"{{reference}}", "max by (reference, reference_base64) (millrace_consumer_lag_seconds" + ofConsumers + ")"}),

		chart("Offsets", "none", query{"first", "max(millrace_stream_first_offset" + ofStream + ")"}, query{"next", "max(millrace_stream_next_offset" + ofStream + ")"}),
		chart("Leader", "none", query{perNode, "millrace_stream_leads" + ofStream}),
		chart("Replication lag in chunks", "short", query{"{{node}}", "max by (node) (millrace_stream_replica_behind_chunks" + ofStream + ")"}),

		chart("Bytes by purpose", "bytes", query{"{{kind}}", "max by (kind) (millrace_stream_segment_bytes" + ofStream + ")"}),
		chart("Bytes of stored offsets and sequences", "bytes",
			query{"{{kind}}", "max by (kind) (millrace_stream_tracking_bytes" + ofStream + ")"}, query{"maximum for offsets", "max(millrace_stream_tracking_bound_bytes" + ofStream + ")"}),
		chart("Consumer and publisher names", "short", query{"{{kind}}", "max by (kind) (millrace_stream_tracking_entries" + ofStream + ")"}),
	}}
}

func oneSuperStream() dashboard {
	variables := []variable{
		clusterVariable(false),
		{name: "vhost", from: "millrace_stream_partition_info" + inCluster},
		{name: "super_stream", from: "millrace_stream_partition_info" + inVHost},
	}
	const perPartition, consumer = "{{stream}}", "reference, reference_base64"
	each := func(metric string) string { return ofPartitions("stream", metric+inVHost) }
	total := func(metric string) string {
		return "sum by (" + consumer + ") (" + ofPartitions("stream, "+consumer, metric+inVHost) + ")"
	}
	committed := ofPartitions("stream", committedRate(inVHost))
	return dashboard{"millrace-super-stream", "Millrace super stream", variables, []panel{
		number("Partitions reporting", "short", "count("+each("millrace_stream_leads")+")"),
		number("Messages", "short", "sum("+each("millrace_stream_messages")+")"),
		number("Size of one copy", "bytes", "sum("+each("millrace_stream_disk_bytes")+")"),
		problem("Without a leader", "sum(1 - "+each("millrace_stream_leads")+")"),
		problem("Corrupt segments", "sum("+each("millrace_stream_damaged_segments")+")"),
		problem("Publishers stopped", "sum("+each("millrace_stream_publishers_stopped")+")"),

		chart("Messages per second", "short", query{"committed", "sum(" + committed + ")"}),
		chart("Lag in messages", "short", query{"{{reference}}", total("millrace_consumer_lag_messages")},
			query{"{{reference}}: expired unread", total("millrace_consumer_expired_messages_total") + " > 0"}),
		chart("Lag in time", "s", query{"{{reference}}", ofPartitions(consumer, "millrace_consumer_lag_seconds"+inVHost)}),

		chart("Messages per second by partition", "short", query{perPartition, committed}),
		chart("Worst lag by partition", "short", query{perPartition, each("millrace_consumer_lag_messages")}),
		chart("Size by partition", "bytes", query{perPartition, each("millrace_stream_disk_bytes")}),

		chart("Partitions led", "short", query{perNode, "sum by (instance) (" + ofPartitions("stream, instance", "millrace_stream_leads"+inVHost) + ")"}),
		chart("Replication lag in chunks", "short", query{perPartition, each("millrace_stream_replica_behind_chunks")}),
	}}
}
