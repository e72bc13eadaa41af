package kafkadiff

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's controller answers a change of topics before the broker has carried it out. These waits keep the next
// step from seeing either state by chance.

func (s *session) awaitCreated(q *kmsg.CreateTopicsRequest, a *kmsg.CreateTopicsResponse) error {
	for _, t := range a.Topics {
		if t.ErrorCode != 0 || q.ValidateOnly {
			continue
		}
		if err := s.awaitServed(t.Topic, 1); err != nil {
			return err
		}
		described, err := ask[*kmsg.MetadataResponse](s.conn, &kmsg.MetadataRequest{Version: 10, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.Topic}}})
		if err != nil {
			return err
		}
		s.topics[t.Topic] = described.Topics[0].TopicID
	}
	return nil
}

func (s *session) awaitGrown(q *kmsg.CreatePartitionsRequest, a *kmsg.CreatePartitionsResponse) error {
	for _, t := range a.Topics {
		if t.ErrorCode != 0 || q.ValidateOnly {
			continue
		}
		asked := slices.IndexFunc(q.Topics, func(asked kmsg.CreatePartitionsRequestTopic) bool { return asked.Topic == t.Topic })
		if err := s.awaitServed(t.Topic, int(q.Topics[asked].Count)); err != nil {
			return err
		}
	}
	return nil
}

// awaitServed waits until a topic has at least some partitions, and all have their leader.
func (s *session) awaitServed(topic string, partitionsMin int) error {
	return await("the broker serves "+topic, func() (bool, error) {
		count, err := partitionCount(s.conn, topic)
		if err != nil || count < partitionsMin {
			return false, err
		}
		return s.allPartitionsGet(0, topic, count)
	})
}

func partitionCount(c *conn, topic string) (int, error) {
	a, err := ask[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
	if err != nil {
		return 0, err
	}
	return len(a.Topics[0].Partitions), nil
}

func (s *session) allPartitionsGet(errorCode int16, topic string, count int) (bool, error) {
	q := &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic}}}
	for partition := range int32(count) {
		q.Topics[0].Partitions = append(q.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: partition, Timestamp: latest})
	}
	a, err := ask[*kmsg.ListOffsetsResponse](s.conn, q)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(a.Topics[0].Partitions, func(p kmsg.ListOffsetsResponseTopicPartition) bool { return p.ErrorCode != errorCode }), nil
}

func (s *session) awaitDeleted(a *kmsg.DeleteTopicsResponse) error {
	for _, t := range a.Topics {
		if t.ErrorCode != 0 {
			continue
		}
		delete(s.topics, *t.Topic)
		if err := await("the broker has forgotten "+*t.Topic, func() (bool, error) { return s.isForgotten(*t.Topic) }); err != nil {
			return err
		}
	}
	return nil
}

// isForgotten reports whether a topic has gone from the metadata, the logs and the groups' offsets.
func (s *session) isForgotten(topic string) (bool, error) {
	if count, err := partitionCount(s.conn, topic); err != nil || count > 0 {
		return false, err
	}
	if gone, err := s.allPartitionsGet(kerr.UnknownTopicOrPartition.Code, topic, partitionsMax); !gone {
		return false, err
	}
	for group := range s.groups {
		a, err := ask[*kmsg.OffsetFetchResponse](s.conn, &kmsg.OffsetFetchRequest{Version: 7, Group: group})
		if err != nil || slices.ContainsFunc(a.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return t.Topic == topic }) {
			return false, err
		}
	}
	return true, nil
}
