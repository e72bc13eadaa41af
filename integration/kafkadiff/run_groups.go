package kafkadiff

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// On Kafka a member leads the group and computes the assignment, whereas Millrace assigns the partitions itself.
// So the members here do all that a real client does, and the answer has what an application would notice: how a
// join ends, and whether each partition then has exactly one member.

// stranger is the id of a member that has never got one.
const stranger = "stranger"

func (s *session) member(name string) *member {
	for _, m := range s.members {
		if m.name == name {
			return m
		}
	}
	return nil
}

// memberName replaces a quoted id with the member's name.
func (s *session) memberName(id string) string {
	for _, m := range s.members {
		if m.id != "" && showText(m.id) == id {
			return m.name
		}
	}
	if _, isChosen := s.consumers[strings.Trim(id, `"`)]; isChosen || id == "null" || id == `""` || id == showText(stranger) || id == "-1" {
		return id
	}
	return "another id"
}

func (s *session) activeMembers(group string) []*member {
	return slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return !m.active || m.join.Group != group })
}

// join lets a new member join, or a known one again with another request.
func (s *session) join(step Step, q *kmsg.JoinGroupRequest) (Answer, error) {
	m := s.member(step.member)
	if m == nil {
		clientID := *cmp.Or(q.InstanceID, &step.member)
		c, err := logIn(s.addr, clientID)
		if err != nil {
			return nil, err
		}
		m = &member{name: step.member, clientID: clientID, conn: c, id: q.MemberID}
		s.members = append(s.members, m)
	}
	m.join = *q
	m.versions = *step.rebalance
	answer := Answer{}
	return answer, s.rebalance(q.Group, m, answer)
}

// rebalance runs until no member of a group is told to join. A joiner, if there is one, begins with a join.
//
// Kafka answers a join only once all members have joined. So each join runs in its own goroutine, while the other
// members send heartbeats until they are told to follow. A busy member belongs to its goroutine. The group is stable
// after a round in which nobody was busy, and every heartbeat succeeded.
func (s *session) rebalance(group string, joiner *member, answer Answer) error {
	var (
		joins sync.WaitGroup

		mu      sync.Mutex // guards the rest
		busy    = map[*member]bool{}
		failure error
		first   []*kmsg.JoinGroupResponse // to the joiner's first join
	)
	start := func(m *member) {
		busy[m] = true
		joins.Go(func() {
			got, err := m.joinAndSync()
			mu.Lock()
			defer mu.Unlock()
			if m == joiner && first == nil {
				first = got
			}
			failure = errors.Join(failure, err)
			delete(busy, m)
		})
	}
	members := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return m.join.Group != group })
	if joiner != nil {
		mu.Lock()
		start(joiner)
		mu.Unlock()
	}
	err := await("the group is stable", func() (bool, error) {
		mu.Lock()
		defer mu.Unlock()
		for _, m := range members {
			if busy[m] || !m.active {
				continue
			}
			switch result, err := m.heartbeat(); {
			case err != nil:
				return false, err
			case result == kerr.RebalanceInProgress.Code, result == kerr.IllegalGeneration.Code:
				start(m)
			case result != 0:
				m.active = false
			}
		}
		return len(busy) == 0, failure
	})
	joins.Wait()
	path := subject("group", group)
	s.addJoin(answer, path, first)
	if err != nil {
		return err
	}
	return s.addAssignment(answer, path, s.activeMembers(group))
}

// addJoin enters the last response to a join, and whether the broker has first asked for a member id.
func (s *session) addJoin(answer Answer, path string, responses []*kmsg.JoinGroupResponse) {
	if len(responses) == 0 {
		return
	}
	last := responses[len(responses)-1]
	last.Members = nil // only a leader has them, which LeaderID shows
	if last.ErrorCode == 0 && slices.ContainsFunc(s.members, func(m *member) bool { return m.id == last.LeaderID }) {
		last.LeaderID = "" // which member leads depends on the order of their requests
	}
	answer.add(path, reflect.ValueOf(last), s.meaning)
	answer[path+"idRequired"] = strconv.FormatBool(responses[0].ErrorCode == kerr.MemberIDRequired.Code)
}

// addAssignment enters the members, and the partitions that don't have exactly one of their subscribers.
func (s *session) addAssignment(answer Answer, path string, members []*member) error {
	var names []string
	holders := map[string]int{}
	for _, m := range members {
		names = append(names, m.name)
		for _, topic := range subscribedTopics(m.join.Protocols[0].Metadata) {
			count, err := partitionCount(s.conn, topic)
			if err != nil {
				return err
			}
			for partition := range int32(count) {
				at := subject("topic", topic) + subject("partition", partition)
				holders[at] += 0
				if m.holds(topic, partition) {
					holders[at]++
				}
			}
		}
	}
	answer[path+"members"] = strings.Join(names, " ")
	for at, count := range holders {
		answer[path+at+"holders"] = strconv.Itoa(count)
	}
	return nil
}
