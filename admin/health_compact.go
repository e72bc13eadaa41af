package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
)

// This file finds the compact topics that have grown large. Each node measures the partitions that it leads, and the
// node that reports the status adds them up.

// compactBytesMax is the size above which the status names a compact topic.
const compactBytesMax = 1_000_000_000

// TopicSize is the size of the records in some partitions of a topic, with those that only the bucket has.
type TopicSize struct {
	VHost string `json:"vhost"`
	Topic string `json:"topic"`
	Bytes uint64 `json:"bytes"`
}

// MeasureCompactTopics returns a node's Health.CompactTopics. It may wait for the disk.
func MeasureCompactTopics(replicas *replication.Node, view *catalog.State) []TopicSize {
	var sizes []TopicSize
	replicas.EachReplica(func(r *replication.Replica) {
		s, exists := view.Incarnation(r.Incarnation())
		if !exists || !s.IsCompact() {
			return
		}
		if stats := r.Stats(); stats.Role == replication.RoleLeading {
			sizes = append(sizes, TopicSize{VHost: s.VHost, Topic: topicOf(view, s), Bytes: uint64(stats.Log.UserBytes) + stats.HistoryBytes})
		}
	})
	return largestTopics(sizes)
}

// topicOf goes by the name that the Kafka port gives a partition. Any other stream counts as a topic by itself.
func topicOf(view *catalog.State, s *catalog.Stream) string {
	if at := strings.LastIndexByte(s.Name, '-'); at > 0 {
		if super, exists := view.SuperStream(s.VHost, s.Name[:at]); exists && slices.Contains(super.Route(s.Name[at+1:]), s.Name) {
			return super.Name
		}
	}
	return s.Name
}

// largestTopics adds up the sizes of each topic, and returns up to subjectsMax, the largest first.
func largestTopics(parts []TopicSize) (list []TopicSize) {
	sums := map[[2]string]uint64{}
	for _, p := range parts {
		sums[[2]string{p.VHost, p.Topic}] += p.Bytes
	}
	for name, bytes := range sums {
		list = append(list, TopicSize{VHost: name[0], Topic: name[1], Bytes: bytes})
	}
	slices.SortFunc(list, func(a, b TopicSize) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Topic, b.Topic))
	})
	return list[:min(len(list), subjectsMax)]
}

func largeCompactTopics(nodes []Health) []TopicSize {
	var parts []TopicSize
	for i := range nodes {
		parts = append(parts, nodes[i].CompactTopics...)
	}
	return slices.DeleteFunc(largestTopics(parts), func(t TopicSize) bool { return t.Bytes <= compactBytesMax })
}

func largeCompactText(topics []TopicSize) string {
	var names []string
	for _, t := range topics[:min(len(topics), namedMax)] {
		names = append(names, fmt.Sprintf("%q in %q (%.1f GB)", t.Topic, t.VHost, float64(t.Bytes)/1e9))
	}
	return because("compact topics exceed 1 GB, and no space is reclaimed, because a key's older records stay", some(names, len(topics)))
}
