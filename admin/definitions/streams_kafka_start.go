package definitions

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

// KeepingKafkaConfigs returns the copy of a file that a node imports at its start.
//
// If a topic's configs differ from the file's, either a tool has changed the topic or somebody has edited the file. A node
// can't tell which, so it does what deletes nothing: the topic keeps its configs, except that a longer limit in the file
// applies. A partition that the file adds to an existing topic gets those configs too, or it would keep less than the others.
func (f *File) KeepingKafkaConfigs(view *catalog.State) *File {
	lastPartitions := f.lastPartitions(view)
	kept := *f
	kept.Queues = slices.Clone(f.Queues)
	for i, q := range kept.Queues {
		if _, _, err := q.Settings(); err != nil || q.KafkaConfigs == nil {
			continue
		}
		vhost := cmp.Or(q.VHost, f.Original, "/")
		s, exists := view.Stream(vhost, q.Name)
		if !exists {
			s = lastPartitions[[2]string{vhost, q.Name}]
		}
		getsItsFirst := exists && s.Kafka == (catalog.KafkaConfigs{})
		if s != nil && !getsItsFirst {
			kept.Queues[i].KafkaConfigs = valuesOf(withLongerLimits(s.TopicConfigs(), q.KafkaConfigs.texts()))
		}
	}
	return &kept
}

// lastPartitions maps each partition that the file binds to an existing topic to that topic's last partition.
func (f *File) lastPartitions(view *catalog.State) map[[2]string]*catalog.Stream {
	byTopic := map[*catalog.SuperStream]*catalog.Stream{}
	byPartition := map[[2]string]*catalog.Stream{}
	for _, b := range f.Bindings {
		vhost := cmp.Or(b.VHost, f.Original, "/")
		topic, exists := view.SuperStream(vhost, b.Source)
		if !exists || !strings.HasPrefix(b.Destination, b.Source+"-") {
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

// withLongerLimits gives configs each retention limit that the file names, and that keeps more.
func withLongerLimits(configs, inFile map[string]string) map[string]string {
	for _, name := range []string{topicconfig.RetentionMillis, topicconfig.RetentionBytes} {
		has, errHas := strconv.ParseInt(strings.TrimSpace(configs[name]), 10, 64)
		wanted, errWanted := strconv.ParseInt(strings.TrimSpace(inFile[name]), 10, 64)
		isLimited := errHas == nil && has >= 0
		keepsMore := errWanted == nil && (wanted < 0 || wanted > has)
		if isLimited && keepsMore {
			configs[name] = inFile[name]
		}
	}
	return configs
}
