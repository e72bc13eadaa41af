package kafkadiff

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/kafkaforms"
)

// This file translates between a program's names and the ids that a broker chooses.

// theBroker stands for the broker's id in a request. As the name of a resource, it is written in digits.
const theBroker = 1_234_567

// complete returns a step's request with the broker's id, and with its member's id and generation.
func (s *session) complete(step Step) kmsg.Request {
	q := kafkaforms.WithList(step.request)
	copied := kmsg.RequestForKey(q.Key())
	copied.SetVersion(q.GetVersion())
	if err := copied.ReadFrom(q.AppendTo(nil)); err != nil {
		panic(fmt.Sprintf("%v does not decode: %v", step, err))
	}
	s.nameBroker(reflect.ValueOf(copied).Elem())
	s.nameTopicsByID(copied)
	if step.member != "" && !s.nameConsumer(copied) {
		nameMember(copied, cmp.Or(s.sender(step), &member{generation: 1}))
	}
	return copied
}

func (s *session) nameBroker(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			s.nameBroker(field)
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for _, element := range v.Seq2() {
			s.nameBroker(element)
		}
	case v.Kind() == reflect.Int32 && v.Int() == theBroker:
		v.SetInt(int64(s.nodeID))
	case v.Kind() == reflect.String && v.String() == fmt.Sprint(theBroker):
		v.SetString(fmt.Sprint(s.nodeID))
	}
}

// nameTopicsByID replaces theTopicID.
func (s *session) nameTopicsByID(q kmsg.Request) {
	switch q := q.(type) {
	case *kmsg.MetadataRequest:
		for i, t := range q.Topics {
			if t.TopicID == theTopicID {
				q.Topics[i] = kmsg.MetadataRequestTopic{Topic: new(""), TopicID: s.topics[*t.Topic]}
			}
		}
	case *kmsg.DeleteTopicsRequest:
		for i, t := range q.Topics {
			if t.TopicID == theTopicID {
				q.Topics[i] = kmsg.DeleteTopicsRequestTopic{TopicID: s.topics[*t.Topic]}
			}
		}
	}
}

func nameMember(q kmsg.Request, m *member) {
	fields := reflect.ValueOf(q).Elem()
	id := cmp.Or(m.id, stranger)
	fields.FieldByName("MemberID").SetString(id)
	if generation := fields.FieldByName("Generation"); generation.IsValid() {
		generation.SetInt(generation.Int() + int64(m.generation))
	}
	if instance := fields.FieldByName("InstanceID"); instance.IsValid() && instance.IsNil() {
		instance.Set(reflect.ValueOf(m.join.InstanceID))
	}
	if leave, ok := q.(*kmsg.LeaveGroupRequest); ok {
		leave.Members = append(leave.Members, kmsg.LeaveGroupRequestMember{MemberID: id, InstanceID: m.join.InstanceID})
	}
}

// sender returns nil if the step's member has never asked to join.
func (s *session) sender(step Step) *member {
	if step.member != holder && step.member != nonHolder {
		return s.member(step.member)
	}
	commit := step.request.(*kmsg.OffsetCommitRequest)
	members := s.activeMembers(commit.Group)
	for _, m := range members {
		if m.holds(commit.Topics[0].Topic, commit.Topics[0].Partitions[0].Partition) == (step.member == holder) {
			return m
		}
	}
	return cmp.Or(members...)
}

// neutralize replaces the parts of a response that depend on the broker's id, or on who has got which partition.
func (s *session) neutralize(step Step, response kmsg.Response) {
	switch a := response.(type) {
	case *kmsg.SyncGroupResponse:
		if a.ErrorCode == 0 {
			a.MemberAssignment = describeAssignment(a.MemberAssignment, s.sender(step))
		}
	case *kmsg.DescribeGroupsResponse:
		for _, g := range a.Groups {
			for i := range g.Members {
				m := &g.Members[i]
				m.ProtocolMetadata = []byte(strings.Join(subscribedTopics(m.ProtocolMetadata), ","))
				m.MemberAssignment = describeAssignment(m.MemberAssignment, s.newestOf(m.ClientID))
			}
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, g := range a.Groups {
			for i := range g.Members {
				m := &g.Members[i]
				c := cmp.Or(s.consumers[m.ClientID], new(consumer))
				c.dropIfOwned(&m.Assignment)
				c.dropIfOwned(&m.TargetAssignment)
			}
		}
	case *kmsg.DescribeConfigsResponse, *kmsg.AlterConfigsResponse, *kmsg.IncrementalAlterConfigsResponse:
		for _, resource := range reflect.ValueOf(a).Elem().FieldByName("Resources").Seq2() {
			name := resource.FieldByName("ResourceName")
			name.SetString(ifEqual(name.String(), fmt.Sprint(s.nodeID), fmt.Sprint(theBroker)))
		}
	}
}

func (s *session) newestOf(clientID string) *member {
	for _, m := range slices.Backward(s.members) {
		if m.clientID == clientID {
			return m
		}
	}
	return nil
}

func describeAssignment(assignment []byte, m *member) []byte {
	if m != nil && slices.Equal(partitionsOf(assignment), partitionsOf(m.assigned)) {
		return []byte("as-synced")
	}
	return []byte(strings.Join(partitionsOf(assignment), ","))
}
