// Package kafkaforms lets a test write a Kafka request once, and send it in any version.
//
// Later versions of FindCoordinator, OffsetFetch and DeleteTopics have moved their fields into lists, and kmsg has
// fields for both forms. Tests use those of the earlier one, unless they mean a list.
package kafkaforms

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Broker translates both ways. franz-go's client does so itself, but not its handle of a single broker.
type Broker struct{ kmsg.Requestor }

// Request implements kmsg.Requestor.
func (b Broker) Request(ctx context.Context, q kmsg.Request) (kmsg.Response, error) {
	a, err := b.Requestor.Request(ctx, WithList(q))
	Unlist(a)
	return a, err
}

// WithList returns a request that has the later form too. It does not change q.
func WithList(q kmsg.Request) kmsg.Request {
	switch q := q.(type) {
	case *kmsg.FindCoordinatorRequest:
		both := *q
		if q.CoordinatorKeys == nil {
			both.CoordinatorKeys = []string{q.CoordinatorKey}
		}
		return &both
	case *kmsg.OffsetFetchRequest:
		both := *q
		if q.Groups == nil {
			both.Groups = []kmsg.OffsetFetchRequestGroup{Group(q.Group, q.Topics)}
		}
		return &both
	case *kmsg.DeleteTopicsRequest:
		both := *q
		for _, name := range q.TopicNames {
			both.Topics = append(both.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
		}
		return &both
	}
	return q
}

// Group returns a group's entry in an OffsetFetch. With nil, it asks for all topics.
func Group(name string, topics []kmsg.OffsetFetchRequestTopic) kmsg.OffsetFetchRequestGroup {
	g := kmsg.OffsetFetchRequestGroup{Group: name, MemberEpoch: -1}
	if topics != nil {
		g.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(topics))
	}
	for i, t := range topics {
		g.Topics[i] = kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions}
	}
	return g
}

// Unlist gives the earlier form to an answer whose list has one entry.
func Unlist(a kmsg.Response) {
	switch a := a.(type) {
	case *kmsg.FindCoordinatorResponse:
		if len(a.Coordinators) == 1 {
			c := a.Coordinators[0]
			*a = kmsg.FindCoordinatorResponse{
				Version: a.Version, ThrottleMillis: a.ThrottleMillis, ErrorCode: c.ErrorCode, ErrorMessage: c.ErrorMessage, NodeID: c.NodeID, Host: c.Host, Port: c.Port,
			}
		}
	case *kmsg.OffsetFetchResponse:
		if len(a.Groups) == 1 {
			g := a.Groups[0]
			*a = kmsg.OffsetFetchResponse{Version: a.Version, ThrottleMillis: a.ThrottleMillis, ErrorCode: g.ErrorCode}
			for _, t := range g.Topics {
				topic := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
				}
				a.Topics = append(a.Topics, topic)
			}
		}
	}
}
