package monitoring

// Selectors for the dashboards' variables.
const (
	inCluster   = `{cluster=~"$cluster"}`
	ofStream    = `{cluster=~"$cluster",vhost="$vhost",stream="$stream"}`
	ofConsumers = `{cluster=~"$cluster",vhost="$vhost",stream="$stream",reference=~"$reference"}`

	perNode = "{{instance}}"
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

		// A follower that catches up grows faster than the stream, so only the leader counts.
		chart("Messages per second", "short",
			query{"committed", "max(deriv(millrace_stream_used_offsets" + ofStream + "[$__rate_interval]) and millrace_stream_leads" + ofStream + " == 1)"}),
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
