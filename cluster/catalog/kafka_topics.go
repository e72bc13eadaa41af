package catalog

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file decides which streams the name of a Kafka topic means. Commands about Kafka's groups depend on the
// answer, so a change of these rules needs a new version.

// KafkaTopic is a super stream, or any other stream as its partition 0.
type KafkaTopic struct {
	Streams []string // by partition; empty if the topic is unknown or invalid
	Super   bool
	// Keyed means that the binding keys are not the partitions' numbers, but have a meaning, such as a region.
	Keyed bool
	// Invalid says why the name can't be a topic, or is empty.
	Invalid string
}

// TopicNameRule explains IsLegalTopic.
const TopicNameRule = "a topic's name has 1 to 249 ASCII letters, digits, dots, underscores and hyphens"

var legalTopic = regexp.MustCompile(`^[\w.-]{1,249}$`)

// IsLegalTopic is Kafka's rule for names.
func IsLegalTopic(name string) bool {
	return legalTopic.MatchString(name) && name != "." && name != ".."
}

// KafkaTopic looks a topic up.
func (s *State) KafkaTopic(vhost, name string) KafkaTopic {
	x, isSuper := s.SuperStream(vhost, name)
	isSuper = isSuper && slices.ContainsFunc(x.Partitions, func(p Partition) bool { return p.Stream != name })
	_, isStream := s.Stream(vhost, name)
	owner, isPartition := s.numberedOwner(vhost, name)
	switch {
	case isSuper && isStream && !isPartition:
		return invalidTopic("%q is the name of both a stream and a super stream", name)
	case isSuper:
		return superTopic(x)
	case isPartition: // or an application's topic orders-2 would silently be a partition of orders
		return invalidTopic("%q is a partition of the topic %q, and not a topic", name, owner)
	case isStream:
		return KafkaTopic{Streams: []string{name}}
	}
	return KafkaTopic{}
}

func invalidTopic(format string, values ...any) KafkaTopic {
	return KafkaTopic{Invalid: fmt.Sprintf(format, values...)}
}

func superTopic(x *SuperStream) KafkaTopic {
	bound := make(map[string]bool, len(x.Partitions))
	for i, p := range x.Partitions {
		if bound[p.Stream] {
			return invalidTopic("the super stream %q binds %q twice", x.Name, p.Stream)
		}
		if x.Order(i) != i {
			return invalidTopic("the partitions of the super stream %q are not in the order 0 to %d", x.Name, len(x.Partitions)-1)
		}
		bound[p.Stream] = true
	}
	return KafkaTopic{Streams: x.Streams(), Super: true, Keyed: !isNumbered(x)}
}

// isNumbered reports whether each binding key is its partition's number.
func isNumbered(x *SuperStream) bool {
	for i, p := range x.Partitions {
		if p.Key != strconv.Itoa(i) {
			return false
		}
	}
	return true
}

// numberedOwner returns T if the stream is the partition T-N of a numbered super stream.
func (s *State) numberedOwner(vhost, stream string) (owner string, ok bool) {
	at := strings.LastIndexByte(stream, '-')
	n, err := strconv.Atoi(stream[at+1:])
	if at < 0 || err != nil {
		return "", false
	}
	x, ok := s.SuperStream(vhost, stream[:at])
	return stream[:at], ok && n < len(x.Partitions) && x.Partitions[n].Stream == stream && isNumbered(x)
}

// SameTopicsAndPermissions reports whether two states surely have the same topics with the same streams, and give users the
// same permissions. It takes no time, so that callers can keep what they have derived from those.
func (s *State) SameTopicsAndPermissions(other *State) bool {
	return s.SameTopics(other) && s.permissions.root == other.permissions.root
}

// SameTopics is SameTopicsAndPermissions without the permissions.
func (s *State) SameTopics(other *State) bool {
	return s.names.root == other.names.root && s.exchanges.root == other.exchanges.root
}

// kafkaTopics finds topics in one state, each only once.
type kafkaTopics struct {
	state    *State
	found    map[[2]string]KafkaTopic
	switched map[[2]string]string // the results of firstSwitched
}

func newKafkaTopics(s *State) *kafkaTopics {
	return &kafkaTopics{state: s, found: map[[2]string]KafkaTopic{}, switched: map[[2]string]string{}}
}

func (ts *kafkaTopics) find(vhost, name string) KafkaTopic {
	t, ok := ts.found[[2]string{vhost, name}]
	if !ok {
		t = ts.state.KafkaTopic(vhost, name)
		ts.found[[2]string{vhost, name}] = t
	}
	return t
}

// stream returns a partition, or nil.
func (ts *kafkaTopics) stream(vhost, topic string, partition int32) *Stream {
	if streams := ts.find(vhost, topic).Streams; int(partition) < len(streams) {
		stream, _ := ts.state.Stream(vhost, streams[partition])
		return stream
	}
	return nil
}

// firstSwitched returns a partition that a switch has moved to another site, or "".
func (ts *kafkaTopics) firstSwitched(vhost, topic string) string {
	first, known := ts.switched[[2]string{vhost, topic}]
	if known {
		return first
	}
	for _, name := range ts.find(vhost, topic).Streams {
		if stream, ok := ts.state.Stream(vhost, name); ok && stream.Mirror.Switched {
			first = name
			break
		}
	}
	ts.switched[[2]string{vhost, topic}] = first
	return first
}
