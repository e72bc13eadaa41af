package definitions

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

// KeepingKafkaConfigs returns the copy of a file that a node imports at its start.
//
// If a topic's configs differ from the file's, either a tool has changed the topic or somebody has edited the file. A node
// can't tell which, so it does what deletes nothing: the topic keeps its configs, except those by which the file keeps
// more. A partition that the file adds to an existing topic gets the same configs, or it could keep less than the others.
func (f *File) KeepingKafkaConfigs(view *catalog.State) *File {
	lastPartitions := f.lastPartitions(view)
	kept := *f
	kept.Queues = slices.Clone(f.Queues)
	for i, q := range kept.Queues {
		if _, _, err := q.Settings(); err != nil {
			continue // the plan skips the entry, and reports it
		}
		inFile, _ := q.Stream(nil) // the plan imports an entry without the arguments that it can't keep
		vhost := cmp.Or(q.VHost, f.Original, "/")
		s, exists := view.Stream(vhost, q.Name)
		if !exists {
			s = lastPartitions[[2]string{vhost, q.Name}]
		}
		if s == nil {
			continue
		}
		entry := &kept.Queues[i]
		entry.Cleaned = s.Cleaned()
		if !overrules(s, inFile, exists) {
			continue
		}
		entry.KafkaConfigs = valuesOf(keepingMore(s, inFile))
		// The plan refuses a change that shortens the existing partitions, so an added one must not begin with it.
		if _, merged, _ := entry.Settings(); !exists && shortens(merged, s) {
			entry.KafkaConfigs = valuesOf(s.TopicConfigs())
		}
	}
	return &kept
}

// overrules reports whether the configs of s count for an entry. s is the entry's own stream, or else its topic's last partition.
func overrules(s, inFile *catalog.Stream, isOwn bool) bool {
	var none catalog.KafkaConfigs
	switch {
	case isOwn: // a stream without configs gets its first ones
		return s.Kafka != none && inFile.Kafka != none
	case s.Kafka != none:
		return true
	}
	// The existing partitions get the file's configs too, unless those would shorten their retention.
	return inFile.Kafka != none && shortens(inFile.Kafka, s)
}

func shortens(configs catalog.KafkaConfigs, s *catalog.Stream) bool {
	return s.WithKafka(configs).Retention().LoweredLimits(s.Retention()) != ""
}

// lastPartitions maps each numbered partition that the file binds to an existing topic to that topic's last partition.
func (f *File) lastPartitions(view *catalog.State) map[[2]string]*catalog.Stream {
	byTopic := map[*catalog.SuperStream]*catalog.Stream{}
	byPartition := map[[2]string]*catalog.Stream{}
	for _, b := range f.Bindings {
		vhost := cmp.Or(b.VHost, f.Original, "/")
		topic, exists := view.SuperStream(vhost, b.Source)
		if !exists || !isNumbered(b.Destination, b.Source) {
			continue
		}
		if _, known := byTopic[topic]; !known {
			byTopic[topic] = nil
			if names := topic.Streams(); len(names) > 0 {
				byTopic[topic], _ = view.Stream(vhost, names[len(names)-1])
			}
		}
		byPartition[[2]string{vhost, b.Destination}] = byTopic[topic]
	}
	return byPartition
}

// cleanupsByKept lists the values of cleanup.policy from the one that keeps least.
var cleanupsByKept = []catalog.Cleanup{"", catalog.CleanupCompactDelete, catalog.CleanupCompact}

// keepingMore returns the configs of s, with each of the file's limits and its cleanup.policy if that keeps more.
func keepingMore(s, inFile *catalog.Stream) map[string]string {
	configs := s.TopicConfigs()
	wanted := inFile.TopicConfigs()
	take := func(name string) {
		delete(configs, name)
		if value, isNamed := wanted[name]; isNamed {
			configs[name] = value
		}
	}
	for _, name := range []string{topicconfig.RetentionMillis, topicconfig.RetentionBytes} {
		_, isNamed := wanted[name]
		keepsMore := limitOf(wanted[name]) > limitOf(configs[name])
		if !isNamed {
			keepsMore = keepsMore && !fallsToPolicy(s, name)
		}
		if keepsMore {
			take(name)
		}
	}
	if slices.Index(cleanupsByKept, inFile.Kafka.Cleanup) > slices.Index(cleanupsByKept, s.Kafka.Cleanup) {
		take(topicconfig.CleanupPolicy)
	}
	return configs
}

// fallsToPolicy reports whether a stream would keep less without one of its configs.
func fallsToPolicy(s *catalog.Stream, config string) bool {
	others := s.TopicConfigs()
	delete(others, config)
	configs, _ := catalog.NewKafkaConfigs(others) // they have passed together
	return shortens(configs, s)
}

// limitOf returns the largest number for a limit that is missing or negative.
func limitOf(text string) int64 {
	if limit, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && limit >= 0 {
		return limit
	}
	return math.MaxInt64
}
