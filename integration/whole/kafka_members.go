package whole

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/wait"
)

// This file has the processes of a kafkaGroup. All start at the end of a partition that has no offset, so a lost
// offset makes them skip.

const (
	heartbeatEvery = time.Second
	// sessionTimeout is shorter than a node's absence in K6, so the members must find another node.
	sessionTimeout = 10 * time.Second
	// rebalanceTimeout is longer than slowBatch.
	rebalanceTimeout = 30 * time.Second
	// lastingSession is longer than all faults of a run together.
	lastingSession = 5 * time.Minute
	commitEvery    = 2 * time.Second
	// slowBatch is how long a batch takes in K6.
	slowBatch = 25 * time.Second
)

// memberKind is the client of a process.
type memberKind struct {
	assignor string // or "" for Millrace's client, on the stream port
	static   bool
	// beats selects the consumer protocol, in which sticky is called uniform.
	beats bool
	// custom gives the assignor another name, so that a client leads. With fallsBack, the member offers both names.
	custom, fallsBack bool
}

func (kind memberKind) protocol() memberProtocol {
	switch {
	case kind.assignor == "":
		return streamProtocol
	case kind.beats:
		return consumerProtocol
	}
	return classicProtocol
}

func (kind memberKind) String() string {
	switch {
	case kind.assignor == "":
		return "stream"
	case kind.custom:
		return "custom " + kind.assignor
	case kind.beats && kind.static:
		return "beating static"
	case kind.beats:
		return "beating " + kind.assignor
	case kind.static:
		return "static"
	}
	return kind.assignor
}

const (
	rangeAssignor       = "range"
	roundRobinAssignor  = "roundrobin"
	stickyAssignor      = "sticky"
	cooperativeAssignor = "cooperative-sticky"
)

var kafkaAssignors = map[string]func() kgo.GroupBalancer{
	rangeAssignor: kgo.RangeBalancer, roundRobinAssignor: kgo.RoundRobinBalancer,
	stickyAssignor: kgo.StickyBalancer, cooperativeAssignor: kgo.CooperativeStickyBalancer,
}

func (kind memberKind) balancers() []kgo.GroupBalancer {
	known := kafkaAssignors[kind.assignor]()
	switch {
	case kind.fallsBack:
		return []kgo.GroupBalancer{customAssignor{known}, known}
	case kind.custom:
		return []kgo.GroupBalancer{customAssignor{known}}
	}
	return []kgo.GroupBalancer{known}
}

func (g *kafkaGroup) run(in *instance) error {
	kind := g.nextKind(in)
	in.events.add(fmt.Sprint(kind, " members"), 1)
	in.log.say(fmt.Sprintf("machine %d starts a %v member of %s", in.machine, kind, g.name))
	if kind.assignor == "" {
		return g.consumeStreams(in)
	}
	m := &kafkaMember{group: g, in: in}
	g.addKafkaMember(m)
	m.consume(kind)
	return nil
}

// consumeStreams is a member on the stream port. Its group reads only kafkaTopic.
func (g *kafkaGroup) consumeStreams(in *instance) error {
	c := in.open("")
	if c == nil {
		return nil
	}
	defer c.Close()
	options := client.BatchOptions{Start: client.Next(), Linger: 200 * time.Millisecond, Rebalanced: func(stream string, assigned bool) {
		if t := (kafkaActivation{member: in, partition: partitionIn(stream)}); assigned {
			g.begin(t, time.Now())
		} else {
			g.end(t)
		}
	}}
	return c.ConsumeBatch(in.signaled, kafkaTopic, g.name, options, func(_ context.Context, batch []client.Message) error {
		time.Sleep(100 * time.Millisecond) // so that handovers meet running handlers
		for _, m := range batch {
			g.handle(in, numberIn(m.Body), partitionIn(m.Stream).at(int64(m.Offset)))
		}
		return in.life.Err()
	})
}

// kafkaMember is a member on franz-go. It commits now and then, and before it gives partitions up.
type kafkaMember struct {
	group  *kafkaGroup
	in     *instance
	synced atomic.Pointer[time.Time] // when it last read an answer with an assignment
	joined atomic.Pointer[time.Time] // when it got the assignment that it last reported
	fenced atomic.Bool
	// hangsUntil blocks the next poll's handler until that channel is closed. The handler resets it.
	hangsUntil atomic.Pointer[chan struct{}]
}

func staticName(machine int) string { return fmt.Sprint("machine-", machine) }

func (m *kafkaMember) open(kind memberKind) *kgo.Client {
	g := m.group
	options := []kgo.Opt{
		kgo.WithContext(m.in.life), g.app.dialer(m.in.life, m.in.machine), kgo.WithHooks(m), kgo.WithLogger(m),
		kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.topics...), kgo.Balancers(kind.balancers()...),
		kgo.SessionTimeout(sessionTimeout), kgo.RebalanceTimeout(rebalanceTimeout), kgo.HeartbeatInterval(heartbeatEvery),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.OnPartitionsAssigned(m.assigned), kgo.OnPartitionsRevoked(m.revoked), kgo.OnPartitionsLost(m.lost),
	}
	if kind.static {
		options = append(options, kgo.InstanceID(staticName(m.in.machine)))
	}
	if kind.beats {
		options = append(options, kgo.ServerSideBalancer(), kgo.OnPartitionsLost(m.removed))
	}
	if kind.custom { // only the leader notices added partitions
		options = append(options, kgo.MetadataMaxAge(10*time.Second))
	}
	if g.lasting {
		options = append(options, kgo.SessionTimeout(lastingSession), kgo.RebalanceTimeout(lastingSession))
	}
	return g.app.open(options...)
}

func (m *kafkaMember) consume(kind memberKind) {
	c := m.open(kind)
	defer c.CloseAllowingRebalance()
	for committed := time.Now(); m.in.signaled.Err() == nil && !m.fenced.Load(); {
		m.poll(c)
		if time.Since(committed) >= commitEvery {
			m.commit(m.in.life, c)
			committed = time.Now()
		}
		c.AllowRebalance()
		wait.Sleep(m.in.signaled, around(m.in.random, 300*time.Millisecond))
	}
}

func (m *kafkaMember) poll(c *kgo.Client) {
	g := m.group
	ctx, cancel := context.WithTimeout(m.in.signaled, commitEvery)
	defer cancel()
	fetches := c.PollFetches(ctx)
	fetches.EachError(func(topic string, number int32, err error) {
		if errors.Is(err, kerr.OffsetOutOfRange) {
			g.app.fail("K4: %s is told that its offset in %v is out of range", g.name, topicPartition{topic: topic, number: number})
		}
	})
	for r := range fetches.RecordsAll() {
		g.handle(m.in, numberIn(r.Value), topicPartition{topic: r.Topic, number: r.Partition}.at(r.Offset))
	}
	if released := m.hangsUntil.Swap(nil); released != nil {
		<-*released
	}
	if g.app.rolling.Load() && fetches.NumRecords() > 0 {
		for end := time.Now().Add(slowBatch); g.app.rolling.Load() && time.Now().Before(end); {
			time.Sleep(pollEvery)
		}
		g.app.events.add("slow batches", 1)
	}
}

// commit leaves a failure to the checks of repeats and of stored offsets.
func (m *kafkaMember) commit(ctx context.Context, c *kgo.Client) {
	if err := c.CommitUncommittedOffsets(ctx); err != nil {
		m.Log(kgo.LogLevelWarn, "a commit has failed", "err", err)
	}
}

func (m *kafkaMember) eachActivation(partitions map[string][]int32, do func(kafkaActivation)) {
	for topic, numbers := range partitions {
		for _, number := range numbers {
			do(kafkaActivation{member: m.in, partition: topicPartition{topic: topic, number: number}})
		}
	}
}

func (m *kafkaMember) assigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	m.Log(kgo.LogLevelInfo, "it gets", "partitions", partitions)
	given := m.synced.Load()
	m.joined.Store(given)
	m.eachActivation(partitions, func(t kafkaActivation) { m.group.begin(t, *given) })
}

func (m *kafkaMember) revoked(ctx context.Context, c *kgo.Client, partitions map[string][]int32) {
	m.commit(ctx, c)
	m.lost(ctx, c, partitions)
}

func (m *kafkaMember) lost(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	m.Log(kgo.LogLevelInfo, "it gives up", "partitions", partitions)
	m.eachActivation(partitions, m.group.end)
}

// removed is for the consumer protocol, in which franz-go joins anew without reporting an error.
func (m *kafkaMember) removed(ctx context.Context, c *kgo.Client, partitions map[string][]int32) {
	m.lost(ctx, c, partitions)
	if len(partitions) > 0 && m.in.signaled.Err() == nil {
		m.noteRemoval(m.joined.Swap(nil), kerr.FencedMemberEpoch)
	}
}

// noteRemoval takes the time of the member's last assignment, or nil.
func (m *kafkaMember) noteRemoval(joined *time.Time, err error) {
	g := m.group
	g.app.events.add("removed members", 1)
	switch {
	case g.app.rolling.Load():
		g.app.fail("K6: during a rolling restart, a member of %s is removed: %v", g.name, err)
	case joined != nil && g.mustKeep(*joined):
		g.app.fail("K7: a member of %s is removed within its session: %v", g.name, err)
	}
}

// OnGroupManageError implements kgo.HookGroupManageError.
func (m *kafkaMember) OnGroupManageError(err error) {
	g := m.group
	var answer *kerr.Error
	if !errors.As(err, &answer) || answer.Retriable || m.in.life.Err() != nil {
		return
	}
	joined := m.joined.Swap(nil)
	switch answer {
	case kerr.FencedInstanceID: // a fault may have delayed a join of the process before it
		m.fenced.Store(true)
		if joined != nil && g.app.calm.since(joined.Add(-recoveryTime)) {
			g.app.fail("K7: without any fault, the newest process of a static member of %s is fenced", g.name)
		}
	case kerr.UnknownMemberID, kerr.IllegalGeneration:
		m.noteRemoval(joined, err)
	case kerr.UnreleasedInstanceID: // the process before it was killed, and franz-go tries again
	default:
		g.app.fail("K5: a member of %s gets an error that ends other clients: %v", g.name, err)
	}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (m *kafkaMember) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if k := m.group.app; key == int16(kmsg.JoinGroup) && k.rolling.Load() {
		k.fail("K6: during a rolling restart, a member of %s joins again", m.group.name)
	}
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (m *kafkaMember) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if assigns := key == int16(kmsg.SyncGroup) || key == int16(kmsg.ConsumerGroupHeartbeat); assigns && err == nil {
		m.synced.Store(new(time.Now()))
	}
}

// Level implements kgo.Logger.
func (m *kafkaMember) Level() kgo.LogLevel { return kgo.LogLevelWarn }

// Log implements kgo.Logger.
func (m *kafkaMember) Log(_ kgo.LogLevel, text string, pairs ...any) {
	fmt.Fprintln(m.in, time.Now().Format("04:05.000"), "machine", m.in.machine, "in", m.group.name+":", text, pairs)
}
