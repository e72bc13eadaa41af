package peers

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/wait"
)

// Scripted members have the Java client's defaults.
const (
	classicHeartbeat       = 3 * time.Second
	sessionTimeoutMillis   = 45_000
	rebalanceTimeoutMillis = 300_000
	memberBackoff          = time.Second
	requestTimeout         = 30 * time.Second
)

// A scriptedMember only takes part in its group, through one connection, and reads nothing. Thousands of real clients
// would need more CPU time than the broker, and more connections than one address may have.
type scriptedMember struct {
	crowd    *crowd
	group    string
	conn     net.Conn
	id       string
	epoch    int32 // the generation, in the classic protocol
	isJoined bool
	owned    []int32
}

// run connects again after each error, as a client looks for its coordinator again.
func (m *scriptedMember) run(ctx context.Context, protocol string) {
	takePart := m.followClassic
	if protocol == "consumer" {
		m.id = rand.Text()
		takePart = m.followConsumer
	}
	for {
		err := m.connect(ctx, takePart)
		if ctx.Err() != nil {
			return
		}
		reason := "connection"
		if code, ok := errors.AsType[*kerr.Error](err); ok {
			reason = code.Message
		}
		m.crowd.noteRetry(reason)
		if errors.Is(err, kerr.FencedMemberEpoch) || errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.IllegalGeneration) {
			m.epoch = 0
			m.crowd.note(m, false, nil)
		}
		wait.Sleep(ctx, memberBackoff)
	}
}

func (m *scriptedMember) connect(ctx context.Context, takePart func(context.Context) error) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", m.crowd.addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	m.conn = conn
	return takePart(ctx)
}

func ask[A kmsg.Response](conn net.Conn, request kmsg.Request) (A, error) {
	answer := request.ResponseKind().(A)
	timeout := requestTimeout // a full listen queue can drop a connection in silence
	if request.Key() == kmsg.JoinGroup.Int16() {
		timeout = rebalanceTimeoutMillis * time.Millisecond
	}
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return answer, err
	}
	if _, err := conn.Write(frameOf(request)); err != nil {
		return answer, err
	}
	return answer, readAnswer(conn, new([]byte), answer)
}

// followConsumer heartbeats at the interval that the broker names, and at once to confirm a new assignment.
func (m *scriptedMember) followConsumer(ctx context.Context) error {
	sendsAll, sendsOwned := true, true
	for {
		request := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		request.Version = 1
		request.Group = m.group
		request.MemberID = m.id
		request.MemberEpoch = m.epoch
		if sendsAll {
			request.RebalanceTimeoutMillis = rebalanceTimeoutMillis
			request.SubscribedTopicNames = []string{groupTopic}
		}
		if sendsOwned {
			request.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			if len(m.owned) > 0 {
				request.Topics = append(request.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: m.crowd.topicID, Partitions: m.owned})
			}
		}
		answer, err := ask[*kmsg.ConsumerGroupHeartbeatResponse](m.conn, request)
		if err := errors.Join(err, kerr.ErrorForCode(answer.ErrorCode)); err != nil {
			return err
		}
		m.epoch = answer.MemberEpoch
		before := m.owned
		if answer.Assignment != nil {
			var owned []int32
			for _, topic := range answer.Assignment.Topics {
				owned = append(owned, topic.Partitions...)
			}
			m.crowd.note(m, true, owned)
		}
		sendsAll = false
		sendsOwned = !slices.Equal(before, m.owned)
		if !sendsOwned && !wait.Sleep(ctx, time.Duration(answer.HeartbeatIntervalMillis)*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// followClassic joins with cooperative-sticky, and again when it has given up a partition or a heartbeat says so.
func (m *scriptedMember) followClassic(ctx context.Context) error {
	for {
		before := m.owned
		err := m.joinClassic()
		hasGivenUp := slices.ContainsFunc(before, func(p int32) bool { return !slices.Contains(m.owned, p) })
		if err == nil && !hasGivenUp {
			err = m.heartbeatClassic(ctx)
		}
		if errors.Is(err, kerr.UnknownMemberID) {
			m.id = ""
		}
		if err != nil && !errors.Is(err, kerr.RebalanceInProgress) && !errors.Is(err, kerr.MemberIDRequired) {
			return err
		}
	}
}

func (m *scriptedMember) joinClassic() error {
	balancer := kgo.CooperativeStickyBalancer()
	metadata := balancer.JoinGroupMetadata([]string{groupTopic}, map[string][]int32{groupTopic: m.owned}, m.epoch)
	joined, err := ask[*kmsg.JoinGroupResponse](m.conn, &kmsg.JoinGroupRequest{
		Version: 7, Group: m.group, MemberID: m.id, SessionTimeoutMillis: sessionTimeoutMillis, RebalanceTimeoutMillis: rebalanceTimeoutMillis,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: balancer.ProtocolName(), Metadata: metadata}},
	})
	if joined.MemberID != "" {
		m.id = joined.MemberID
	}
	if err := errors.Join(err, kerr.ErrorForCode(joined.ErrorCode)); err != nil {
		return err
	}
	m.epoch = joined.Generation
	request := &kmsg.SyncGroupRequest{Version: 5, Group: m.group, MemberID: m.id, Generation: m.epoch, ProtocolType: joined.ProtocolType, Protocol: joined.Protocol}
	if joined.LeaderID == m.id {
		leader, _, err := balancer.MemberBalancer(joined.Members)
		if err != nil {
			return err
		}
		plan, err := leader.(kgo.GroupMemberBalancerOrError).BalanceOrError(map[string]int32{groupTopic: int32(m.crowd.partitions)})
		if err != nil {
			return err
		}
		request.GroupAssignment = plan.IntoSyncAssignment()
	}
	synced, err := ask[*kmsg.SyncGroupResponse](m.conn, request)
	if err := errors.Join(err, kerr.ErrorForCode(synced.ErrorCode)); err != nil {
		return err
	}
	assigned, err := balancer.ParseSyncAssignment(synced.MemberAssignment)
	if err == nil {
		m.crowd.note(m, true, assigned[groupTopic])
	}
	return err
}

func (m *scriptedMember) heartbeatClassic(ctx context.Context) error {
	for wait.Sleep(ctx, classicHeartbeat) {
		answer, err := ask[*kmsg.HeartbeatResponse](m.conn, &kmsg.HeartbeatRequest{Version: 4, Group: m.group, MemberID: m.id, Generation: m.epoch})
		if err := errors.Join(err, kerr.ErrorForCode(answer.ErrorCode)); err != nil {
			return err
		}
	}
	return ctx.Err()
}
