package kafka

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file decides which streams a topic's name means. It reads only the catalog.

// topic is a super stream, or any other stream as its partition 0.
type topic struct {
	streams []string // by partition
	super   bool
	// keyed means that the binding keys are not the partitions' numbers, but have a meaning, such as a region.
	keyed bool
}

var legalTopic = regexp.MustCompile(`^[\w.-]{1,249}$`)

// isLegalTopic is Kafka's rule for names.
func isLegalTopic(name string) bool {
	return legalTopic.MatchString(name) && name != "." && name != ".."
}

func partitionName(topic, key string) string { return topic + "-" + key }

// findTopic fails with errUnknownTopic, or with the reason why the name can't be a topic.
func findTopic(view *catalog.State, vhost, name string) (topic, error) {
	x, isSuper := view.SuperStream(vhost, name)
	isSuper = isSuper && slices.ContainsFunc(x.Partitions, func(p catalog.Partition) bool { return p.Stream != name })
	_, isStream := view.Stream(vhost, name)
	owner, isPartition := numberedOwner(view, vhost, name)
	switch {
	case isSuper && isStream && !isPartition:
		return topic{}, refuse(invalidTopic, "%q is the name of both a stream and a super stream", name)
	case isSuper:
		return superTopic(x)
	case isPartition: // or an application's topic orders-2 would silently be a partition of orders
		return topic{}, refuse(invalidTopic, "%q is a partition of the topic %q, and not a topic", name, owner)
	case isStream:
		return topic{streams: []string{name}}, nil
	}
	return topic{}, errUnknownTopic
}

func superTopic(x *catalog.SuperStream) (topic, error) {
	bound := make(map[string]bool, len(x.Partitions))
	for i, p := range x.Partitions {
		if bound[p.Stream] {
			return topic{}, refuse(invalidTopic, "the super stream %q binds %q twice", x.Name, p.Stream)
		}
		if x.Order(i) != i {
			return topic{}, refuse(invalidTopic, "the partitions of the super stream %q are not in the order 0 to %d", x.Name, len(x.Partitions)-1)
		}
		bound[p.Stream] = true
	}
	return topic{streams: x.Streams(), super: true, keyed: !isNumbered(x)}, nil
}

// isNumbered reports whether each binding key is its partition's number.
func isNumbered(x *catalog.SuperStream) bool {
	for i, p := range x.Partitions {
		if p.Key != strconv.Itoa(i) {
			return false
		}
	}
	return true
}

// numberedOwner returns T if the stream is the partition T-N of a numbered super stream.
func numberedOwner(view *catalog.State, vhost, stream string) (owner string, ok bool) {
	at := strings.LastIndexByte(stream, '-')
	n, err := strconv.Atoi(stream[at+1:])
	if at < 0 || err != nil {
		return "", false
	}
	x, ok := view.SuperStream(vhost, stream[:at])
	return stream[:at], ok && n < len(x.Partitions) && x.Partitions[n].Stream == stream && isNumbered(x)
}

// isOwnPartition reports whether a partition is named after its super stream. Any other is a stream in its own right.
func isOwnPartition(super, stream string) bool {
	return strings.HasPrefix(stream, partitionName(super, ""))
}

// listTopics returns the visible topics. It leaves out partitions, and exchanges that only bind other
// streams, or a consumer that subscribes by a pattern would get their records twice.
func listTopics(view *catalog.State, vhost string, visible func(name string) bool) (names []string) {
	covered := map[string]bool{}
	list := func(name string, super bool) {
		if !isLegalTopic(name) || !visible(name) {
			return
		}
		if t, err := findTopic(view, vhost, name); err == nil && t.super == super {
			names = append(names, name)
			for _, stream := range t.streams {
				covered[stream] = true
			}
		}
	}
	for x := range view.SuperStreamsOf(vhost) {
		if slices.ContainsFunc(x.Partitions, func(p catalog.Partition) bool { return isOwnPartition(x.Name, p.Stream) }) {
			list(x.Name, true)
		}
	}
	for stream := range view.StreamsOf(vhost) {
		if !covered[stream.Name] {
			list(stream.Name, false)
		}
	}
	slices.Sort(names)
	return names
}
