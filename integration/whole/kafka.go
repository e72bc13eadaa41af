package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/node/config"
)

// These steps run Kafka's clients beside the application, and check the rules K1, K2, K4 and K5:
//
//	kafka direct|one-address        turns the port and its probes on; it follows traffic, and precedes the first start of a node
//	produce CODEC…                  starts an idempotent producer for each codec, and two readers
//	burst PACE [STEP PARTITION]     lets each producer send batches at about that distance, and returns in the middle;
//	                                the step is kill, stop, drain or cut, and hits that partition's leader at that moment
//	visit                           starts a producer through each node, which writes to each partition once and leaves
//
// The clients are franz-go's. They need the build tag synctests, or their locks stop the virtual clock.

const (
	kafkaPort  = 9092
	kafkaTopic = "k"
	// balancerMachine has the one address in front of all nodes, and kafkaMachine runs the clients.
	balancerMachine = firstServiceMachine - 1
	kafkaMachine    = machinesMax
)

// kafkaApp is those clients. Only the operator's goroutine uses its lists.
type kafkaApp struct {
	*platform
	oneAddress bool
	ledger     kafkaLedger
	bursts     []chan time.Duration // one for each lasting producer
	readers    []*kafkaReader
	probed     []int        // machines
	finishing  atomic.Bool  // the producers send their last records
	producing  atomic.Int32 // the producers that have not finished
}

// doForKafka carries out a step if it is one of the above.
func (w *world) doForKafka(s step) (done bool) {
	switch s.verb {
	case "kafka":
		w.kafka = &kafkaApp{platform: w.workload.platform, oneAddress: s.words[0] == "one-address"}
		w.events.add("kafka "+s.words[0], 1)
	case "produce":
		w.startKafkaClients(s.words)
	case "burst":
		w.burst(w.duration(s.words[0]))
		if len(s.words) > 1 {
			w.hitPartition(s.words[1], w.number(s.words[2]))
		}
	case "visit":
		for _, m := range w.where((*machine).runs) {
			w.kafka.startVisitor(m.number)
		}
	default:
		return false
	}
	return true
}

func (w *world) startKafkaClients(codecs []string) {
	k := w.kafka
	w.pass(func() { k.declare(&flow{name: kafkaTopic, super: true, declared: make(chan struct{})}, false) })
	for _, name := range codecs {
		codec, known := kafkaCodecs[name]
		if !known {
			w.fail("the script has an unknown codec: %s", name)
		}
		w.events.add("codec "+name, 1)
		k.startProducer(codec)
	}
	k.startReader("steady", time.Hour)
	k.startReader("restless", 4*time.Second)
}

func (w *world) burst(pace time.Duration) {
	for _, bursts := range w.kafka.bursts {
		select {
		case bursts <- pace:
		default: // the producer has yet to begin the last one
		}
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
	c.KafkaAddr = address(machine, kafkaPort)
	c.KafkaAnonymousUser = "guest"
	if k.oneAddress {
		c.KafkaAdvertised = address(balancerMachine, kafkaPort)
	}
	if !slices.Contains(k.probed, machine) {
		k.probed = append(k.probed, machine)
		k.startProbes(machine)
	}
}

// open returns a client that first calls the balancer, unless an option says otherwise. With direct addresses, the
// balancer acts as a name in DNS for all nodes.
func (k *kafkaApp) open(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(address(balancerMachine, kafkaPort)), kgo.Dialer(k.dial), kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // otherwise it takes a kill just after a connect for a missing login
	}, options...)...)
	if err != nil {
		panic(err) // an option is wrong
	}
	return c
}

// dial lets the balancer choose any node that takes connections.
func (k *kafkaApp) dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	dial := sockets{network: k.network, machine: kafkaMachine, life: context.Background()}.DialContext
	if machineAt(addr) != balancerMachine {
		return dial(ctx, network, addr)
	}
	for _, i := range rand.Perm(nodesMax) {
		if c, err = dial(ctx, network, address(i+1, kafkaPort)); err == nil {
			break
		}
	}
	return c, err
}

func (k *kafkaApp) report(violation error) {
	if violation != nil {
		k.fail("%v", violation)
	}
}

// checkKafka lets the clients finish. It reads the logs through the stream port, so that no fault of Fetch can hide one of Produce.
func (w *world) checkKafka() {
	k := w.kafka
	if k == nil {
		return
	}
	k.finishing.Store(true)
	w.demand("K5", func() string {
		return unless(k.producing.Load() == 0, fmt.Sprintf("the producers still wait for %d records", k.ledger.unanswered()))
	})
	logs := w.readLogs(kafkaTopic, true)
	k.report(k.ledger.compare(logs))
	for _, r := range k.readers {
		w.demand("K5", func() string { return r.backlog(logs) })
	}
	c := k.open()
	defer c.Close()
	for _, commit := range k.ledger.allCommits() {
		w.demand("K5", func() string {
			return unless(k.checkCommit(context.Background(), c, commit), "no node gives the offset of "+commit.group)
		})
	}
	w.reportWorkload()
}
