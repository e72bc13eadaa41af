package peers

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/wait"
)

var (
	groupMembers    = flag.Int("members", 0, "Kafka members; TestRebalance, TestJoin and TestCrowd run only with it")
	groupPartitions = flag.Int("partitions", 500, "partitions of that group's topic")
)

const (
	groupName  = "app"
	groupTopic = "orders"
	// groupPace is the time between two records of a partition, and so the shortest pause that can be measured.
	groupPace = 250 * time.Millisecond
	// groupCalm is how long nothing must change in a settled group. It spans three of franz-go's heartbeats.
	groupCalm = 10 * time.Second
)

// A groupBroker is one node with a Kafka port.
type groupBroker struct {
	name, addr string
	millrace   *harness.Node // nil for Kafka
	// writes lists what the broker has stored about groups, apart from their offsets. It may stop the broker.
	writes func() []groupWrite
}

type groupWrite struct {
	at    time.Time
	bytes int
}

// groupProtocols are the options that make franz-go use each protocol.
var groupProtocols = map[string][]kgo.Opt{
	"eager":       {kgo.Balancers(kgo.RangeBalancer())},
	"cooperative": {kgo.Balancers(kgo.CooperativeStickyBalancer())},
	"consumer":    {kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()}, // the assignor `uniform`
}

// forGroupBrokers runs a subtest for each protocol on a new node of Millrace, and then on one of Kafka.
func forGroupBrokers(t *testing.T, protocols []string, test func(t *testing.T, b groupBroker, protocol string)) {
	if *groupMembers == 0 {
		t.Skip("measures for minutes; scripts/bench.sh runs it")
	}
	check(t, os.MkdirAll(*outDir, 0o755))
	for _, protocol := range protocols {
		t.Run("Millrace/"+protocol, func(t *testing.T) { test(t, startMillraceForGroup(t), protocol) })
		t.Run("Kafka/"+protocol, func(t *testing.T) { test(t, startKafkaForGroup(t), protocol) })
	}
}

// TestRebalance starts all members but one together, lets them settle, and adds the last, while records arrive.
// They have franz-go's default settings, apart from the assignor.
func TestRebalance(t *testing.T) {
	forGroupBrokers(t, []string{"eager", "cooperative"}, func(t *testing.T, b groupBroker, protocol string) {
		g := startMeasuredGroup(t, b.addr, protocol)
		g.startProducer()
		first := g.add(*groupMembers - 1)
		calm := g.phase(func() { time.Sleep(groupCalm) })
		last := g.add(1)
		g.close()
		writes := b.writes()
		fmt.Printf("FIGURE %s, %s: %d members on %d partitions settle in %.1f s, with %s\n",
			b.name, protocol, *groupMembers-1, *groupPartitions, first.settled.Seconds(), first.written(writes))
		fmt.Printf("FIGURE %s, %s: one more joins in %.1f s, with %s; %d partitions move, and the longest pause is %.1f s (%.1f s without a join)\n",
			b.name, protocol, last.settled.Seconds(), last.written(writes), last.moved, last.pauseMax.Seconds(), calm.pauseMax.Seconds())
	})
}

// A measuredGroup reads groupTopic.
type measuredGroup struct {
	t        *testing.T
	options  []kgo.Opt
	members  []*kgo.Client
	producer *kgo.Client
	halt     func() // stops the producer; nil until it has started

	mu       sync.Mutex // guards what follows
	holders  map[int32]*kgo.Client
	changed  time.Time // when a member last got or lost a partition
	lastRead map[int32]time.Time
	pauseMax time.Duration // in this phase
}

// A groupPhase is what happened between two times.
type groupPhase struct {
	began, ended      time.Time
	settled, pauseMax time.Duration
	moved             int
}

// createGroupTopic returns a producer, and the topic's id, once each partition has stored a record.
func createGroupTopic(t *testing.T, addr string, partitions int) (producer *kgo.Client, id [16]byte) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(groupTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(t, err)
	t.Cleanup(producer.Close)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: groupTopic, NumPartitions: int32(partitions), ReplicationFactor: 1}}
	created, err := create.RequestWith(t.Context(), producer)
	check(t, err)
	check(t, kerr.ErrorForCode(created.Topics[0].ErrorCode))
	await(t, "the partitions", func() error { return produceRound(t.Context(), producer, partitions) })
	described, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(groupTopic)}}}).RequestWith(t.Context(), producer)
	check(t, err)
	return producer, described.Topics[0].TopicID
}

// produceRound adds a record to each partition.
func produceRound(ctx context.Context, producer *kgo.Client, partitions int) error {
	records := make([]*kgo.Record, partitions)
	for p := range records {
		records[p] = &kgo.Record{Partition: int32(p), Value: make([]byte, 100)}
	}
	return producer.ProduceSync(ctx, records...).FirstErr()
}

func startMeasuredGroup(t *testing.T, addr, protocol string) *measuredGroup {
	g := &measuredGroup{t: t, holders: map[int32]*kgo.Client{}, lastRead: map[int32]time.Time{}}
	g.producer, _ = createGroupTopic(t, addr, *groupPartitions)
	g.options = append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.ConsumerGroup(groupName), kgo.ConsumeTopics(groupTopic),
		kgo.OnPartitionsAssigned(g.assigned), kgo.OnPartitionsLost(g.lost),
		kgo.OnPartitionsRevoked(func(ctx context.Context, member *kgo.Client, partitions map[string][]int32) {
			_ = member.CommitUncommittedOffsets(ctx) // as the default callback does; a failure only repeats records
			g.lost(ctx, member, partitions)
		}),
	}, groupProtocols[protocol]...)
	t.Cleanup(g.close)
	return g
}

// startProducer gives all partitions records at groupPace.
func (g *measuredGroup) startProducer() {
	ctx, cancel := context.WithCancel(g.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for began := time.Now(); wait.Sleep(ctx, groupPace-time.Since(began)); {
			began = time.Now()
			if err := produceRound(ctx, g.producer, *groupPartitions); err != nil && ctx.Err() == nil {
				g.t.Errorf("produce: %v", err)
			}
		}
	})
	g.halt = func() { cancel(); running.Wait() }
}

func (g *measuredGroup) close() {
	if g.halt != nil {
		g.halt()
	}
	var closing sync.WaitGroup
	for _, member := range g.members {
		closing.Go(member.Close)
	}
	closing.Wait()
	g.members = nil
}

func (g *measuredGroup) assigned(_ context.Context, member *kgo.Client, partitions map[string][]int32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range partitions[groupTopic] {
		if g.holders[p] != nil {
			g.t.Errorf("V25: partition %d has two holders", p)
		}
		g.holders[p] = member
		g.changed = time.Now()
	}
}

func (g *measuredGroup) lost(_ context.Context, member *kgo.Client, partitions map[string][]int32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range partitions[groupTopic] {
		if g.holders[p] == member {
			delete(g.holders, p)
			g.changed = time.Now()
		}
	}
}

func (g *measuredGroup) poll(member *kgo.Client) {
	for {
		fetches := member.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return
		}
		g.mu.Lock()
		now := time.Now()
		for record := range fetches.RecordsAll() {
			if last, ok := g.lastRead[record.Partition]; ok {
				g.pauseMax = max(g.pauseMax, now.Sub(last))
			}
			g.lastRead[record.Partition] = now
		}
		g.mu.Unlock()
	}
}

// add starts members, and waits until the group has settled.
func (g *measuredGroup) add(count int) groupPhase {
	return g.phase(func() {
		for range count {
			member, err := kgo.NewClient(g.options...)
			check(g.t, err)
			g.members = append(g.members, member)
			go g.poll(member)
		}
		await(g.t, "the group", g.checkSettled)
	})
}

// removeLast lets the newest member leave, and waits until the group has settled.
func (g *measuredGroup) removeLast() groupPhase {
	return g.phase(func() {
		last := len(g.members) - 1
		g.members[last].Close()
		g.members = g.members[:last]
		await(g.t, "the group", g.checkSettled)
	})
}

func (g *measuredGroup) phase(do func()) groupPhase {
	g.mu.Lock()
	before := maps.Clone(g.holders)
	g.pauseMax = 0
	g.mu.Unlock()
	began := time.Now()
	do()
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(before, func(p int32, holder *kgo.Client) bool { return g.holders[p] == holder })
	return groupPhase{began: began, ended: time.Now(), settled: g.changed.Sub(began), pauseMax: g.pauseMax, moved: len(before)}
}

// checkSettled wants equal shares that have lasted for groupCalm, and a record from each partition since, if any arrive.
func (g *measuredGroup) checkSettled() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	shares := make([]int, len(g.members))
	for p := range int32(*groupPartitions) {
		stalled := g.halt != nil && g.lastRead[p].Before(g.changed)
		if g.holders[p] == nil || stalled {
			return fmt.Errorf("nobody reads partition %d", p)
		}
		shares[slices.Index(g.members, g.holders[p])]++
	}
	if slices.Max(shares)-slices.Min(shares) > 1 || time.Since(g.changed) < groupCalm {
		return fmt.Errorf("the members have had the shares %v for %v", shares, time.Since(g.changed))
	}
	return nil
}

func (p groupPhase) written(writes []groupWrite) string {
	var count, bytes int
	for _, w := range writes {
		if w.at.After(p.began) && w.at.Before(p.ended) {
			count++
			bytes += w.bytes
		}
	}
	return fmt.Sprintf("%d kB in %d write(s)", (bytes+500)/1000, count)
}

// startMillraceForGroup counts all entries of the metadata's raft log as writes.
func startMillraceForGroup(t *testing.T) groupBroker {
	n := harness.Start(t, harness.WithKafka)
	return groupBroker{name: "Millrace", addr: n.Kafka, millrace: n, writes: func() (writes []groupWrite) {
		n.Kill() // a stop may take a snapshot
		store, err := raftstore.Open(n.DataDir, hclog.NewNullLogger(), func(error) {})
		check(t, err)
		defer store.Close()
		last, err := store.Logs.LastIndex()
		check(t, err)
		for index := uint64(1); index <= last; index++ {
			var entry raft.Log
			if err := store.Logs.GetLog(index, &entry); err != nil {
				t.Fatalf("raft entry %d of %d, which a snapshot may have replaced: %v", index, last, err)
			}
			writes = append(writes, groupWrite{at: entry.AppendedAt, bytes: len(entry.Data)})
		}
		return writes
	}}
}

// startKafkaForGroup counts the records in __consumer_offsets that describe a group. Their keys have version 2.
func startKafkaForGroup(t *testing.T) groupBroker {
	if err := hasJava(); err != nil {
		t.Skip(err)
	}
	addr := startKafkaWith(t, 1, "offsets.topic.num.partitions=1\n").addrs[0]
	reader, err := kgo.NewClient(kgo.SeedBrokers(addr))
	check(t, err)
	t.Cleanup(reader.Close)
	await(t, "the coordinator", func() error { // the first request creates its topic
		answer, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: groupName}).RequestWith(t.Context(), reader)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(answer.ErrorCode)
	})
	return groupBroker{name: "Kafka", addr: addr, writes: func() (writes []groupWrite) {
		reader.AddConsumeTopics("__consumer_offsets")
		for atEnd := false; !atEnd; {
			fetches := reader.PollFetches(t.Context())
			check(t, fetches.Err())
			fetches.EachPartition(func(p kgo.FetchTopicPartition) {
				for _, record := range p.Records {
					if record.Key[1] == 2 {
						writes = append(writes, groupWrite{at: record.Timestamp, bytes: len(record.Key) + len(record.Value)})
					}
					atEnd = record.Offset+1 >= p.HighWatermark
				}
			})
		}
		return writes
	}}
}
