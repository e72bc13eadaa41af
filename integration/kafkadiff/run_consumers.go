package kafkadiff

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// In the consumer protocol, the brokers choose different epochs and holders, and need different numbers of heartbeats.
// So a step's answer has the code of its own heartbeat, and how the partitions are shared once the group is stable.

// consumer is a member that speaks the consumer protocol. Its id is also its client id.
type consumer struct {
	conn  *conn
	join  *kmsg.ConsumerGroupHeartbeatRequest
	epoch int32
	owned []kmsg.ConsumerGroupHeartbeatRequestTopic
}

// consumersOf returns a group's members in the order of their ids.
func (s *session) consumersOf(group string) (members []*consumer) {
	for _, id := range slices.Sorted(maps.Keys(s.consumers)) {
		if c := s.consumers[id]; c.join.Group == group && c.epoch > 0 {
			members = append(members, c)
		}
	}
	return members
}

func (s *session) consumerHeartbeat(step Step, q *kmsg.ConsumerGroupHeartbeatRequest) (Answer, error) {
	c := s.consumers[q.MemberID]
	if c == nil {
		conn, err := logIn(s.addr, q.MemberID)
		if err != nil {
			return nil, err
		}
		c = &consumer{conn: conn, join: q}
		s.consumers[q.MemberID] = c
	}
	sent := *q
	if q.MemberEpoch > 0 {
		sent.MemberEpoch = max(c.epoch, 1) + q.MemberEpoch - ownEpoch
	}
	a, err := c.send(&sent)
	if err != nil {
		return nil, err
	}
	a.Assignment = nil // Kafka sends it only after a change
	answer := s.read(step, a)
	if a.ErrorCode != 0 || q.MemberEpoch == pauseEpoch {
		return answer, nil
	}
	if err := s.awaitStable(q.Group); err != nil {
		return nil, err
	}
	return answer, s.addShares(answer, q.Group)
}

// send follows the answer at once, as a client without work would.
func (c *consumer) send(q *kmsg.ConsumerGroupHeartbeatRequest) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	a, err := ask[*kmsg.ConsumerGroupHeartbeatResponse](c.conn, q)
	if err != nil || a.ErrorCode != 0 {
		return a, err
	}
	c.epoch = a.MemberEpoch
	if a.Assignment != nil || q.MemberEpoch == joinEpoch {
		c.owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range cmp.Or(a.Assignment, new(kmsg.ConsumerGroupHeartbeatResponseAssignment)).Topics {
			c.owned = append(c.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
	return a, nil
}

// awaitStable sends heartbeats until the broker calls the group stable, and a further round has changed no epoch.
func (s *session) awaitStable(group string) error {
	return await("the group is stable", func() (bool, error) {
		members := s.consumersOf(group)
		described, err := ask[*kmsg.ConsumerGroupDescribeResponse](s.conn, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}})
		if err != nil || len(members) == 0 {
			return true, err
		}
		isStable := described.Groups[0].State == "Stable"
		for _, c := range members {
			before := c.epoch
			a, err := c.send(&kmsg.ConsumerGroupHeartbeatRequest{
				Version: 1, Group: group, MemberID: c.join.MemberID, MemberEpoch: c.epoch, InstanceID: c.join.InstanceID, RebalanceTimeoutMillis: -1, Topics: c.owned,
			})
			if err == nil {
				err = kerr.ErrorForCode(a.ErrorCode)
			}
			if err != nil {
				return false, err
			}
			isStable = isStable && c.epoch == before
		}
		return isStable, nil
	})
}

func (c *consumer) holds(topic [16]byte, partition int32) bool {
	return slices.ContainsFunc(c.owned, func(t kmsg.ConsumerGroupHeartbeatRequestTopic) bool {
		return t.TopicID == topic && slices.Contains(t.Partitions, partition)
	})
}

// addShares enters how many members each partition has, and how many partitions the members have.
func (s *session) addShares(answer Answer, group string) error {
	members := s.consumersOf(group)
	if len(members) == 0 {
		return nil
	}
	path := subject("group", group)
	shares := make([]int, len(members))
	for _, topic := range members[0].join.SubscribedTopicNames {
		count, err := partitionCount(s.conn, topic)
		if err != nil {
			return err
		}
		for partition := range int32(count) {
			holders := 0
			for i, c := range members {
				if c.holds(s.topics[topic], partition) {
					holders++
					shares[i]++
				}
			}
			answer[path+subject("topic", topic)+subject("partition", partition)+"holders"] = strconv.Itoa(holders)
		}
	}
	slices.Sort(shares)
	answer[path+"shares"] = showText(fmt.Sprint(shares))
	return nil
}

// nameConsumer makes a commit that of its partition's holder. It reports whether the group has such a member.
func (s *session) nameConsumer(request kmsg.Request) bool {
	q, commits := request.(*kmsg.OffsetCommitRequest)
	if !commits {
		return false
	}
	for _, c := range s.consumersOf(q.Group) {
		if c.holds(s.topics[q.Topics[0].Topic], q.Topics[0].Partitions[0].Partition) {
			q.MemberID = c.join.MemberID
			q.InstanceID = c.join.InstanceID
			q.Generation += c.epoch - ownEpoch
			return true
		}
	}
	return false
}

// dropIfOwned empties a described assignment that is just what its member has been told.
func (c *consumer) dropIfOwned(a *kmsg.Assignment) {
	var described, owned []string
	for _, t := range a.TopicPartitions {
		for _, partition := range t.Partitions {
			described = append(described, fmt.Sprint(t.TopicID, partition))
		}
	}
	for _, t := range c.owned {
		for _, partition := range t.Partitions {
			owned = append(owned, fmt.Sprint(t.TopicID, partition))
		}
	}
	a.TopicPartitions = nil
	if !slices.Equal(slices.Sorted(slices.Values(described)), slices.Sorted(slices.Values(owned))) {
		a.TopicPartitions = []kmsg.AssignmentTopicPartition{{Topic: "not as told", Partitions: []int32{int32(len(described)), int32(len(owned))}}}
	}
}
