package whole

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/segstore/chunk"
)

// These steps run Kafka's clients beside the application, and check the rules K1 to K26:
//
//	kafka direct|one-address        turns the port and its probes on; it follows traffic, and precedes the first start of a node
//	pack                            lets the topics pack, and keeps switching that; it follows kafka, see kafka_packing.go
//	produce CODEC…                  starts an idempotent producer for each codec, one that is not idempotent, two that give
//	                                batches up, the rovers, three readers, a topic whose records expire, and the tools of K16
//	burst PACE [STEP PARTITION]     lets each producer send batches at about that distance, and returns in the middle;
//	                                the step is kill, stop, drain or cut, and hits that partition's leader at that moment
//	visit                           starts a producer through each node, which writes to each partition once and leaves
//
// These steps need a settled cluster:
//
//	calls [large|RULE…]             checks the answers to single requests: the usual ones, the costly ones, or those of
//	                                some rules; see kafka_calls.go
//	lengthen cut|freeze             lengthens the limits of topics while their leader is away, and lets it lead again
//	salvage                         lets a topic lose its quorum and its newest records under a group, and recovers it;
//	                                it needs five nodes, and leaves two of them killed
//	groups ASSIGNOR                 starts the groups of kafka_groups.go; it precedes produce
//	deploy                          rolls two of them from a known assignor to a custom one; it follows produce
//	grow k COUNT                    adds so many partitions to that topic
//	rebalance STEP member|metadata  causes a rebalance, and hits a stopping member's node or the metadata's leader in the middle;
//	                                the step is kill, stop or cut, and the cluster settles again
//	roll DURATION                   restarts the nodes in turn, and keeps each one away for so long
//	evict cut|hang                  cuts a member off, or blocks its handler, until the others have its partitions
//	trials                          lets scripted members try each rule of groups; the last one cuts a node off briefly
//
// The clients are franz-go's. They need the build tag synctests, or their locks stop the virtual clock.

const (
	kafkaPort  = 9092
	kafkaTopic = "k"
	// balancerMachine has the one address in front of all nodes, and kafkaMachine runs the clients that are no services.
	balancerMachine = firstServiceMachine - 1
	kafkaMachine    = machinesMax
)

// kafkaApp is those clients. Only the operator's goroutine uses its lists.
type kafkaApp struct {
	*platform
	oneAddress    bool
	packs         bool // the topics may have packed entries
	forms         storedForms
	policyChanges int
	topics        []*flow // the first one is kafkaTopic
	ledger        kafkaLedger
	searches      searchLog
	bursts        []chan time.Duration // one for each lasting producer
	readers       []*kafkaReader
	rovers        []*roving
	tools         []*adminTool
	impatient     []int // the ledger's ids of those producers
	probed        []int // machines
	// mixed changes its members and their protocols, static has lasting members, and absent runs only at the end. Each may be nil.
	mixed, static, absent *kafkaGroup
	led                   []*kafkaGroup // in the order of ledGroups
	beating               *beatingGroup // or nil

	partitions atomic.Int32 // of kafkaTopic
	disasters  atomic.Int32 // the failovers and restores of kafkaTopic
	paused     atomic.Bool  // the producers send nothing new
	finishing  atomic.Bool  // the probes end
	groupsEnd  atomic.Bool  // the beaters end
	rolling    atomic.Bool  // K6 applies
}

func newKafkaApp(p *platform) *kafkaApp {
	k := &kafkaApp{platform: p}
	k.forms.scanned = map[replicaCounter]chunk.Offset{}
	k.forms.forms = map[partitionOffset]storedForm{}
	k.partitions.Store(firstPartitions)
	return k
}

// doForKafka carries out a step if it is one of the above.
func (w *world) doForKafka(s step) (done bool) {
	switch {
	case s.verb == "kafka":
		w.kafka = newKafkaApp(w.workload.platform)
		w.kafka.oneAddress = s.words[0] == "one-address"
		w.events.add("kafka "+s.words[0], 1)
	case s.verb == "pack":
		w.kafka.packs = true
	case s.verb == "produce":
		w.startKafkaClients(s.words)
	case s.verb == "burst":
		if len(s.words) > 1 {
			defer w.awaitProtocols(s.words[1])()
		}
		if len(s.words) > 1 && s.words[1] == "kill" {
			go w.kafka.commitInBurst(kafkaPartition(int32(w.number(s.words[2]))), w.duration(s.words[0]))
		}
		w.burst(w.duration(s.words[0]))
		if len(s.words) > 1 {
			w.hitPartition(s.words[1], w.number(s.words[2]))
		}
	case s.verb == "visit":
		for _, m := range w.where((*machine).runs) {
			w.kafka.startVisitor(m.number)
		}
	case s.verb == "groups":
		w.startKafkaGroups(s.words[0])
	case s.verb == "deploy":
		w.deployAssignor()
	case s.verb == "grow" && s.words[0] == kafkaTopic:
		w.growTopic(w.number(s.words[1]))
	case s.verb == "rebalance":
		w.hitRebalance(s.words[0], s.words[1])
	case s.verb == "roll" && len(s.words) > 0:
		w.rollSlowly(w.duration(s.words[0]))
	case s.verb == "evict":
		w.evictMember(s.words[0])
	case s.verb == "trials":
		w.runTrials()
	case s.verb == "calls" && slices.Contains(s.words, "large"):
		w.runLargeTrials()
	case s.verb == "calls" && len(s.words) > 0:
		w.runCallTrials(s.words...)
	case s.verb == "calls":
		w.runCallTrials()
		w.runBackupTrial()
	case s.verb == "lengthen":
		w.lengthenBehindLeader(s.words[0])
	case s.verb == "salvage":
		w.recoverTopic()
	default:
		return false
	}
	return true
}

// addTopic creates a super stream with so many partitions, or a plain stream for 0, unless the application has it.
func (w *world) addTopic(name string, partitions int) *flow {
	k := w.kafka
	if at := slices.IndexFunc(k.topics, func(f *flow) bool { return f.name == name }); at >= 0 {
		return k.topics[at]
	}
	f := &flow{name: name, super: partitions > 0, packs: k.packs, declared: make(chan struct{})}
	w.pass(func() { k.declare(f, partitions, false) })
	k.topics = append(k.topics, f)
	return f
}

// createTopic is for configs that only Kafka's calls can set.
func (w *world) createTopic(c *kgo.Client, topic kmsg.CreateTopicsRequestTopic) {
	w.demand("K5", func() string {
		a, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: 5000}).RequestWith(context.Background(), c)
		return unless(err == nil && a.Topics[0].ErrorCode == 0, fmt.Sprint("CreateTopics gives ", a, err))
	})
}

func (w *world) startKafkaClients(codecs []string) {
	k := w.kafka
	w.addTopic(kafkaTopic, firstPartitions)
	for _, name := range codecs {
		codec, known := kafkaCodecs[name]
		if !known {
			w.fail("the script has an unknown codec: %s", name)
		}
		w.events.add("codec "+name, 1)
		k.startProducer(codec)
	}
	k.startPlainProducer()
	for _, p := range k.partitionsOf(kafkaTopic)[:firstPartitions] {
		k.startImpatientProducer(p)
	}
	k.startResendingProducers()
	k.startCommitters()
	w.startExpiringTopic()
	w.startAdminTools()
	if k.packs {
		go k.switchPacking()
	}
	k.startReader("steady", time.Hour)
	k.startReader("restless", 4*time.Second)
	k.startSessionReader()
}

func (w *world) burst(pace time.Duration) {
	for _, bursts := range w.kafka.bursts {
		select {
		case bursts <- pace:
		default: // the producer has yet to begin the last one
		}
	}
	if w.kafka.packs && w.route == nil {
		w.switchPackingPolicy()
	}
	w.sleep(pace*kafkaBurstRounds/8 + rand.N(pace*kafkaBurstRounds/4))
}

func (w *world) hitPartition(verb string, partition int) {
	if leader, _ := w.streamLeader(partitionName(kafkaTopic, partition)); leader != nil {
		w.events.add(verb+"s in a burst", min(w.kafka.ledger.unanswered(), 1))
		w.perform(parseStep(verb + " " + leader.name()))
	}
}

// equip gives a node that is about to start the port, and its probes.
func (k *kafkaApp) equip(machine int, c *config.Config) {
	openKafkaPort(c, machine, k.oneAddress)
	c.Tracking.Publishers = 4 * kafkaProducersMax // Kafka's producers get a quarter
	if !k.autoCreates() {
		c.KafkaAutoCreate = "off"
	}
	if !slices.Contains(k.probed, machine) {
		k.probed = append(k.probed, machine)
		k.startProbes(machine)
	}
}

// autoCreates is the setting kafka.auto_create. It follows the addresses only so that both values occur.
func (k *kafkaApp) autoCreates() bool { return !k.oneAddress }

func openKafkaPort(c *config.Config, machine int, oneAddress bool) {
	c.KafkaAddr = address(machine, kafkaPort)
	c.KafkaAnonymousUser = "guest"
	c.KafkaSessionTimeout = sessionTimeout
	if oneAddress {
		c.KafkaAdvertised = address(balancerMachine, kafkaPort)
	}
}

// open returns a client that first calls the balancer, unless an option says otherwise. With direct addresses, the
// balancer acts as a name in DNS for all nodes.
func (k *kafkaApp) open(options ...kgo.Opt) *kgo.Client {
	defaults := []kgo.Opt{
		kgo.SeedBrokers(address(balancerMachine, kafkaPort)), k.dialer(context.Background(), kafkaMachine), kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // otherwise it takes a kill just after a connect for a missing login
		kgo.WithDecompressor(decompressor),
	}
	if k.vhost != "/" {
		defaults = append(defaults, kgo.SASL(plain.Auth{User: k.vhost + ":guest", Pass: "guest"}.AsMechanism()))
	}
	c, err := kgo.NewClient(append(defaults, options...)...)
	if err != nil {
		panic(err) // an option is wrong
	}
	return c
}

// dialer is for a process whose connections end with life. The balancer chooses any node that takes connections.
func (k *kafkaApp) dialer(life context.Context, machine int) kgo.Opt {
	dial := sockets{network: k.network, machine: machine, life: life}.DialContext
	return kgo.Dialer(func(ctx context.Context, network, addr string) (c net.Conn, err error) {
		if machineAt(addr) != balancerMachine {
			c, err = dial(ctx, network, addr)
			return c, k.retriable(err)
		}
		for _, i := range rand.Perm(nodesMax) {
			if k.route != nil {
				c, err = k.dialPrimary(ctx, dial, i+1)
			} else {
				c, err = dial(ctx, network, address(i+1, kafkaPort))
			}
			if err == nil {
				break
			}
		}
		return c, k.retriable(err)
	})
}

// retriable lets franz-go go on after a failed dial during K6. Otherwise it gives its partitions up whenever it asks a
// stopped broker for the coordinator twice in a row, which no broker can prevent.
func (k *kafkaApp) retriable(err error) error {
	if err == nil || !k.rolling.Load() {
		return err
	}
	return fmt.Errorf("%w: %w", err, kerr.BrokerNotAvailable)
}

func (k *kafkaApp) report(violation error) {
	if violation != nil {
		k.fail("%v", violation)
	}
}

// partitionsOf returns the present partitions of some topics.
func (k *kafkaApp) partitionsOf(topics ...string) (all []topicPartition) {
	for _, topic := range topics {
		count := int32(1)
		if topic == kafkaTopic {
			count = k.partitions.Load()
		}
		for number := range count {
			all = append(all, topicPartition{topic: topic, number: number})
		}
	}
	return all
}

func (k *kafkaApp) topicNames() (names []string) {
	for _, f := range k.topics {
		names = append(names, f.name)
	}
	return names
}

// kafkaLogs is what the partitions hold.
type kafkaLogs map[topicPartition]storedLog

// readTopics uses the stream port, so that no fault of Fetch can hide one of Produce.
func (w *world) readTopics() kafkaLogs {
	logs := kafkaLogs{}
	for _, f := range w.kafka.topics {
		for number, log := range w.readLogs(f.name, f.super) {
			logs[topicPartition{topic: f.name, number: int32(number)}] = log
		}
	}
	return logs
}

// catchUpKafka pauses the producers, lets the running groups catch up, and compares what all have seen with the logs.
func (w *world) catchUpKafka() kafkaLogs {
	k := w.kafka
	k.held.Store(true)
	began := time.Now()
	for _, p := range k.partitionsOf(k.topicNames()...) { // so each group commits again, whatever a crash has lost
		w.demand("K5", func() string { return unless(k.ledger.movesSince(began, p), fmt.Sprint("no new record reaches ", p)) })
	}
	for _, id := range k.impatient {
		w.demand("K10", func() string {
			return unless(k.ledger.succeedsSince(began, id), fmt.Sprint("no batch of producer ", id, " is stored any more"))
		})
	}
	k.paused.Store(true)
	w.awaitRovers()
	w.demand("K5", func() string {
		return unless(k.ledger.unanswered() == 0, fmt.Sprintf("the producers still wait for %d records", k.ledger.unanswered()))
	})
	if len(k.impatient) > 0 {
		w.sleep(promptly) // a batch that was given up may still be on its way
	}
	w.countStorage()
	searches := w.searchAtRest()
	logs := w.readTopics()
	k.report(cmp.Or(k.ledger.compare(logs), k.ledger.untold(), checkSearches(searches, logs)))
	for _, g := range k.runningGroups() {
		w.checkKafkaGroup(g, logs)
	}
	w.checkBeaters()
	w.reportWorkload()
	return logs
}

func (k *kafkaApp) resume() {
	k.paused.Store(false)
	k.held.Store(false)
}

// checkKafka ends a run.
func (w *world) checkKafka() {
	k := w.kafka
	if k == nil {
		return
	}
	k.finishing.Store(true)
	if len(k.topics) == 0 { // the step table has its own checks
		return
	}
	logs := w.catchUpKafka()
	for _, r := range k.readers {
		w.demand("K5", func() string { return r.backlog(logs) })
	}
	w.checkAdminTools()
	c := k.open()
	defer c.Close()
	for _, commit := range k.ledger.allCommits() {
		w.demand("K5", func() string {
			return unless(k.checkCommit(context.Background(), c, commit), "no node gives the offset of "+commit.group)
		})
	}
	if k.absent != nil {
		k.absent.members.start()
		w.checkKafkaGroup(k.absent, logs)
		w.endKafkaGroups()
	}
	w.reportWorkload()
}
