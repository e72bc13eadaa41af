package kafkadiff

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// session is one program's run on one broker.
type session struct {
	addr   string
	prefix string // of the program's names
	nodeID int32
	conn   *conn

	topics    map[string][16]byte  // the ids of those that the broker has created
	groups    map[string]bool      // those that any step has named
	members   []*member            // in the order of their first joins, also those that have left
	consumers map[string]*consumer // by id
	markers   int                  // see awaitConfigs
}

// Run returns the answer to each step. The broker must be a single node, which has not run this program before.
func Run(p Program, addr string) (answers []Answer, err error) {
	s := &session{addr: addr, prefix: p.prefix(), topics: map[string][16]byte{}, groups: map[string]bool{}, consumers: map[string]*consumer{}}
	if err := s.reconnect(); err != nil {
		return nil, err
	}
	defer s.close()
	if err := s.awaitReady(); err != nil {
		return nil, err
	}
	for i, step := range p.Steps {
		a, err := s.doUntilSettled(step)
		if errors.Is(err, errClosed) {
			a = Answer{pathOf(step) + outcome: "closed"}
			err = s.reconnect()
		}
		if err != nil {
			return answers, fmt.Errorf("seed %d, step %d, %v: %w", p.Seed, i, step, err)
		}
		answers = append(answers, a)
	}
	return answers, s.cleanUp()
}

// awaitReady waits until the broker is ready. Kafka creates its topic for offsets, and reserves producer ids, only when a
// first request needs them.
func (s *session) awaitReady() error {
	return await("the broker is ready", func() (bool, error) {
		producer, err := ask[*kmsg.InitProducerIDResponse](s.conn, &kmsg.InitProducerIDRequest{})
		if err != nil || producer.ErrorCode != 0 {
			return false, err
		}
		found, err := ask[*kmsg.FindCoordinatorResponse](s.conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: s.prefix})
		if err != nil || found.ErrorCode != 0 {
			return false, err
		}
		s.nodeID = found.NodeID
		offsets, err := ask[*kmsg.OffsetFetchResponse](s.conn, &kmsg.OffsetFetchRequest{Version: 7, Group: s.prefix, Topics: []kmsg.OffsetFetchRequestTopic{}})
		return err == nil && offsets.ErrorCode == 0, err
	})
}

func (s *session) reconnect() error {
	c, err := logIn(s.addr, "program")
	if err != nil {
		return err
	}
	if s.conn != nil {
		s.conn.close()
	}
	s.conn = c
	return nil
}

func (s *session) close() {
	s.conn.close()
	for _, m := range s.members {
		m.conn.close()
	}
	for _, c := range s.consumers {
		c.conn.close()
	}
}

// cleanUp removes the members and the topics, so that later programs don't get slower.
func (s *session) cleanUp() error {
	var errs []error
	for _, m := range s.members {
		_, err := s.conn.ask(&kmsg.LeaveGroupRequest{Version: 3, Group: m.join.Group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.join.InstanceID}}})
		errs = append(errs, err)
	}
	for id, c := range s.consumers {
		_, err := c.conn.ask(&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: c.join.Group, MemberID: id, MemberEpoch: leaveEpoch, RebalanceTimeoutMillis: -1})
		errs = append(errs, err)
	}
	_, err := s.conn.ask(&kmsg.DeleteTopicsRequest{Version: 5, TopicNames: slices.Collect(maps.Keys(s.topics)), TimeoutMillis: timeoutMillis})
	return errors.Join(append(errs, err)...)
}

// doUntilSettled repeats a step that changes nothing while a broker asks for that, as clients do. On a busy machine,
// a partition's reader may be slow to open, or another program's new topic may still await its leader.
func (s *session) doUntilSettled(step Step) (answer Answer, err error) {
	err = await("the broker has no temporary error", func() (bool, error) {
		answer, err = s.do(step)
		return step.changes() || !answer.hasCode(kerr.NotLeaderForPartition, kerr.CoordinatorLoadInProgress), err
	})
	return answer, err
}

func (s *session) do(step Step) (Answer, error) {
	if group, ok := step.group(); ok {
		s.groups[group] = true
	}
	if step.login != nil {
		return s.tryLogin(step)
	}
	switch q := step.request.(type) {
	case *kmsg.FetchRequest:
		return s.fetch(q)
	case *kmsg.JoinGroupRequest:
		return s.join(step, q)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		return s.consumerHeartbeat(step, q)
	case *kmsg.ProduceRequest:
		time.Sleep(time.Millisecond) // else the broker's speed would decide which batches share a time of appending
		if q.Acks == 0 {
			return s.produceSilently(q)
		}
	}
	q := s.complete(step)
	a, err := s.conn.ask(q)
	if err != nil {
		return nil, err
	}
	answer := s.read(step, a)
	switch a := a.(type) {
	case *kmsg.CreateTopicsResponse:
		err = s.awaitCreated(q.(*kmsg.CreateTopicsRequest), a)
	case *kmsg.CreatePartitionsResponse:
		err = s.awaitGrown(q.(*kmsg.CreatePartitionsRequest), a)
	case *kmsg.AlterConfigsResponse, *kmsg.IncrementalAlterConfigsResponse, *kmsg.AlterUserSCRAMCredentialsResponse:
		err = s.awaitConfigs()
	case *kmsg.DeleteTopicsResponse:
		err = s.awaitDeleted(a)
	case *kmsg.LeaveGroupResponse:
		err = s.rebalance(q.(*kmsg.LeaveGroupRequest).Group, nil, answer)
	}
	return answer, err
}

// produceSilently learns from a further request whether the broker has closed the connection.
func (s *session) produceSilently(q *kmsg.ProduceRequest) (Answer, error) {
	err := s.conn.send(q)
	if err == nil {
		_, err = s.conn.ask(&kmsg.ApiVersionsRequest{})
	}
	return Answer{outcome: "open"}, err
}
