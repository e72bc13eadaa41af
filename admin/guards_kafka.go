package admin

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// KafkaGapFindings are the notes of a change that leaves an offset gap in a cluster. A caller without the catalog passes
// nil, once it knows that the Kafka port is on.
func KafkaGapFindings(view *catalog.State) []Finding {
	if view != nil && !hasKafkaPort(view) {
		return nil
	}
	return []Finding{note(FindingKafka, "Kafka's tools count an offset gap as lag until a group has read past it; "+
		"a Spark job with maxOffsetsPerTrigger stalls in the gap, so run it once without that option")}
}

// KafkaSwitchFindings are the notes of a switch from a source with these members. Kafka's clients return to their
// bootstrap address only when none of the brokers that they know answers, and the former primary keeps answering.
func KafkaSwitchFindings(view *catalog.State, source []Member) []Finding {
	switch {
	case !slices.ContainsFunc(source, func(m Member) bool { return m.Addresses["kafka"] != "" || m.Addresses["kafka_tls"] != "" }):
		return nil
	case !hasKafkaPort(view):
		return []Finding{note(FindingKafka, "the source has a Kafka port and this cluster has none, "+
			"so Kafka's clients can't move here; set kafka.addr or kafka.tls.addr on each node")}
	}
	return []Finding{note(FindingKafka, "after the switch, restart Kafka's clients with this cluster's address; "+
		"they follow by themselves only if both sites advertise one Kafka address, and you move that address")}
}

// UsesKafka reports whether a cluster has a Kafka port, or a compact topic whose applications may return with one.
func UsesKafka(view *catalog.State) bool {
	if hasKafkaPort(view) {
		return true
	}
	for stream := range view.Streams() {
		if stream.IsCompact() {
			return true
		}
	}
	return false
}

func hasKafkaPort(view *catalog.State) bool {
	for n := range view.Nodes() {
		if n.Kafka != "" || n.KafkaTLS != "" {
			return true
		}
	}
	return false
}

// guardLifting reports that a stream keeps less once a set limit is lifted. Nobody may have chosen the limit that returns:
// a Kafka client can declare one while it has no effect, and the upgrade from 0.10 sets a limit to hide one. So does the
// creation of a stream whose policy gives less than it declares.
func (r *Request) guardLifting(before, after *catalog.Stream) error {
	lowered := after.Retention().LoweredLimits(before.Retention())
	remedy := "first give the topic's configs the limit that is set now, with kafka-configs"
	switch {
	case lowered == "", r.fromPeer:
		return nil
	case after.Kafka != catalog.KafkaConfigs{}:
	case after.KeepingDeclared() == catalog.RetentionChange{}: // it gets what it was created with, or more
		return nil
	default:
		remedy = "first give the stream a longer policy, or set another limit instead"
	}
	return r.Report(blocking(FindingRetention, remedy, "%q would get %s", after.Name, lowered).in(after.VHost, after.Name))
}

// guardCompact reports that a change deletes records, if the stream is compact. The advice for a full disk recommends
// such changes, and scripts make them in all streams.
func (r *Request) guardCompact(s *catalog.Stream, change string) error {
	if !s.IsCompact() || r.fromPeer {
		return nil
	}
	return r.Report(blocking(FindingCompact, "free space in other streams, or add some",
		"%q belongs to a compact topic, so %s may delete a key's only record, such as a schema or a connector's config", s.Name, change).in(s.VHost, s.Name))
}
