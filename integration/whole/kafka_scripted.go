package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// scriptedMember sends the calls of a member one by one, so that it can do what no library would: fall silent, ignore
// a rebalance, or commit too late. It reads no records. Its methods return the answer's error, or nil.
type scriptedMember struct {
	trial              *trial
	client             *kgo.Client
	protocolType       string
	assignor           string
	topics             []string
	static             *string // or nil
	session, rebalance time.Duration
	// via is the index of the node that gets its calls. While it is anyNode, each call goes to a random one.
	via int

	id         string
	generation int32
	held       []topicPartition
	listed     []kmsg.JoinGroupResponseMember // in its last join's answer, if it leads
}

const anyNode = -1

func (t *trial) newMember(assignor string, topics ...string) *scriptedMember {
	return t.newMemberOn(t.open(), assignor, topics...)
}

func (t *trial) newMemberOn(client *kgo.Client, assignor string, topics ...string) *scriptedMember {
	return &scriptedMember{
		trial: t, client: client, protocolType: "consumer", assignor: assignor, topics: topics,
		session: lastingSession, rebalance: lastingSession, via: anyNode, generation: -1,
	}
}

func (m *scriptedMember) node() kmsg.Requestor {
	nodes := m.client.SeedBrokers()
	if m.via == anyNode {
		return nodes[rand.IntN(len(nodes))]
	}
	return nodes[m.via]
}

// call repeats a request for as long as a client would, and then ends the trial.
func (m *scriptedMember) call(what string, send func(context.Context, kmsg.Requestor) (code int16, _ error)) error {
	ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
	defer cancel()
	for ; ; time.Sleep(100 * time.Millisecond) {
		code, err := send(ctx, m.node())
		if err == nil {
			if err = kerr.ErrorForCode(code); !kerr.IsRetriable(err) {
				m.trial.app.log.say(fmt.Sprintf("in %s, %s of %q gives %d, and it holds %v", m.trial.group, what, m.id, code, m.held))
				return err
			}
		}
		if ctx.Err() != nil {
			m.trial.fail("%s keeps failing: %v", what, err)
		}
	}
}

// join gives up all partitions, unless the member is cooperative.
func (m *scriptedMember) join() error {
	if !m.isCooperative() {
		m.held = nil
	}
	for range joinAttemptsMax {
		if err := m.joinOnce(); !errors.Is(err, kerr.MemberIDRequired) && !errors.Is(err, kerr.RebalanceInProgress) {
			return err
		}
	}
	return kerr.RebalanceInProgress
}

// joinAttemptsMax allows for the answer with the id, and for a few changes between JoinGroup and SyncGroup.
const joinAttemptsMax = 5

func (m *scriptedMember) joinOnce() error { return m.sendJoin(true) }

func (m *scriptedMember) sendJoin(thenSync bool) error {
	subscription := kmsg.ConsumerMemberMetadata{Version: 2, Topics: m.topics, Generation: m.generation}
	for _, p := range m.held {
		owned := kmsg.ConsumerMemberMetadataOwnedPartition{Topic: p.topic, Partitions: []int32{p.number}}
		subscription.OwnedPartitions = append(subscription.OwnedPartitions, owned)
	}
	return m.call("JoinGroup", func(ctx context.Context, node kmsg.Requestor) (int16, error) {
		q := kmsg.JoinGroupRequest{
			Group: m.trial.group, MemberID: m.id, InstanceID: m.static, ProtocolType: m.protocolType,
			SessionTimeoutMillis: int32(m.session.Milliseconds()), RebalanceTimeoutMillis: int32(m.rebalance.Milliseconds()),
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: m.assignor, Metadata: subscription.AppendTo(nil)}},
		}
		a, err := q.RequestWith(ctx, node)
		switch {
		case err != nil:
			return 0, err
		case a.ErrorCode == kerr.MemberIDRequired.Code:
			m.id = a.MemberID
		case a.ErrorCode == 0 && a.Generation == m.generation && !m.isLed():
			m.trial.fail("two joins of a member give the generation %d", a.Generation)
		case a.ErrorCode == 0:
			m.id = a.MemberID
			m.generation = a.Generation
			m.listed = a.Members
			if thenSync {
				return m.sync(ctx, node)
			}
		}
		return a.ErrorCode, nil
	})
}

func (m *scriptedMember) sync(ctx context.Context, node kmsg.Requestor) (code int16, _ error) {
	q := kmsg.SyncGroupRequest{Group: m.trial.group, MemberID: m.id, InstanceID: m.static, Generation: m.generation, GroupAssignment: m.deal()}
	a, err := q.RequestWith(ctx, node)
	if err != nil {
		return 0, err
	}
	if a.ErrorCode != 0 {
		return a.ErrorCode, nil
	}
	var assignment kmsg.ConsumerMemberAssignment
	if err := assignment.ReadFrom(a.MemberAssignment); err != nil {
		m.trial.fail("an assignment can't be read: %v", err)
	}
	m.held = nil
	for _, t := range assignment.Topics {
		for _, number := range t.Partitions {
			m.held = append(m.held, topicPartition{topic: t.Topic, number: number})
		}
	}
	return 0, nil
}

func (m *scriptedMember) holds(p topicPartition) bool { return slices.Contains(m.held, p) }

func (m *scriptedMember) heartbeat() error {
	return m.call("Heartbeat", func(ctx context.Context, node kmsg.Requestor) (int16, error) {
		q := kmsg.HeartbeatRequest{Group: m.trial.group, MemberID: m.id, InstanceID: m.static, Generation: m.generation}
		a, err := q.RequestWith(ctx, node)
		if err != nil {
			return 0, err
		}
		return a.ErrorCode, nil
	})
}

func (m *scriptedMember) commit(at partitionOffset) error {
	return m.call("OffsetCommit", func(ctx context.Context, node kmsg.Requestor) (int16, error) {
		q := commitRequest(m.trial.group, at)
		q.MemberID = m.id
		q.InstanceID = m.static
		q.Generation = m.generation
		a, err := q.RequestWith(ctx, node)
		if err != nil {
			return 0, err
		}
		return a.Topics[0].Partitions[0].ErrorCode, nil
	})
}

// leave ignores the answer, because a member that is unknown has left too.
func (m *scriptedMember) leave() {
	_ = m.call("LeaveGroup", func(ctx context.Context, node kmsg.Requestor) (int16, error) {
		q := kmsg.LeaveGroupRequest{Group: m.trial.group, MemberID: m.id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.static}}}
		a, err := q.RequestWith(ctx, node)
		if err != nil {
			return 0, err
		}
		if len(a.Members) > 0 && a.ErrorCode == 0 {
			return a.Members[0].ErrorCode, nil
		}
		return a.ErrorCode, nil
	})
}

// follow sends a heartbeat, and joins as a library would if that is due. It tells whether there was nothing to do.
func (m *scriptedMember) follow() (wasQuiet bool) {
	err := error(kerr.RebalanceInProgress)
	if m.generation >= 0 {
		err = m.heartbeat()
	}
	if err == nil {
		return true
	}
	m.trial.expect("the heartbeat of a live member", err, kerr.RebalanceInProgress)
	before := m.held
	m.trial.expect("the join of a live member", m.join(), nil)
	if m.isCooperative() && slices.ContainsFunc(before, func(p topicPartition) bool { return !m.holds(p) }) {
		m.trial.expect("the join that gives a partition up", m.join(), nil)
	}
	return false
}
