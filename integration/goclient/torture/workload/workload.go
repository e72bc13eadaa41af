// Package workload is what clients do during a torture run.
//
// It runs the clients and records what they see. It judges nothing; package check does that. Read
// startClients first. Each client is a function that works over one connection, and is called again
// whenever it returns.
package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

// NodeArgs are the settings that the nodes need. They make handovers, retention and compaction
// happen within seconds. Stored offsets stay in memory long enough that their loss would show.
var NodeArgs = []string{
	"--stream-group-patience", "3s", "--retention-interval", "1s",
	"--tracking-control-roll-bytes", "512", "--tracking-interval-min", "2s",
}

// BucketArgs make the nodes save to a folder. Within seconds, only that has most messages.
func BucketArgs(folder string) []string {
	return []string{
		"--bucket-url", "file://" + folder, "--bucket-interval", "1s", "--bucket-uploads-per-second", "50", "--bucket-keep-deleted", "10s",
		"--bucket-local-max-bytes", "256KiB", "--bucket-local-max-age", "5s",
	}
}

var (
	ledger    = &history.Stream{Name: "ledger", MessageBytes: 100, SegmentBytes: 256 << 10}
	official  = &history.Stream{Name: "official", MessageBytes: 100}
	contended = &history.Stream{Name: "contended", MessageBytes: 100, SegmentBytes: 256 << 10}
	sized     = &history.Stream{Name: "sized", MessageBytes: 2000, SegmentBytes: 64 << 10, BytesMax: 512 << 10}
	aged      = &history.Stream{Name: "aged", MessageBytes: 100, AgeMax: 20 * time.Second}
	compacted = &history.Stream{Name: "compacted", MessageBytes: 30}
	// bulk has large chunks and many frames in flight, so a returning replica has megabytes to copy.
	bulk     = &history.Stream{Name: "bulk", MessageBytes: 2000, SegmentBytes: 2 << 20, BytesMax: 32 << 20}
	overAMQP = &history.Stream{Name: "amqp", MessageBytes: 100, SegmentBytes: 256 << 10}

	streams = []*history.Stream{ledger, official, contended, sized, aged, compacted, bulk, overAMQP}
)

// The thin streams have only three replicas. The other nodes relay them to their consumers.
var (
	relayed = &history.Stream{Name: "relayed", MessageBytes: 1000, SegmentBytes: 256 << 10}
	thin    []*history.Stream
)

// AddThin is for a cluster of more than three nodes. Call it before Start.
func AddThin() {
	streams = append(streams, relayed)
	thin = []*history.Stream{relayed, overAMQP, compacted}
}

// quiet are further streams with one slow publisher each. Their writes share the nodes' syncs.
var quiet []*history.Stream

// AddQuiet adds quiet streams until there are that many streams in all. Call it before Start.
func AddQuiet(all int) {
	for len(streams) < all {
		quiet = append(quiet, &history.Stream{Name: fmt.Sprint("quiet-", len(quiet)), MessageBytes: 1000})
		streams = append(streams, quiet[len(quiet)-1])
	}
}

// The operator changes these streams. The publisher of idle often rests, so all its messages grow old.
var (
	busy   = &history.Stream{Name: "operated-busy", MessageBytes: 2000, SegmentBytes: 64 << 10, Operated: true}
	steady = &history.Stream{Name: "operated-steady", MessageBytes: 2000, SegmentBytes: 64 << 10, Operated: true}
	idle   = &history.Stream{Name: "operated-idle", MessageBytes: 100, Operated: true}
)

// AddOperated adds the operator's streams, and returns their names. Call it before Start.
func AddOperated() []string {
	streams = append(streams, busy, steady, idle)
	return []string{busy.Name, steady.Name, idle.Name}
}

// Streams names the streams that the operator leaves alone. Those in everywhere have a replica on
// every node, and the first has the most clients.
func Streams() (everywhere, all []string) {
	for _, s := range streams {
		if s.Operated {
			continue
		}
		all = append(all, s.Name)
		if !slices.Contains(thin, s) {
			everywhere = append(everywhere, s.Name)
		}
	}
	return everywhere, all
}

// Workload is the running clients of one cluster.
type Workload struct {
	// Timeout is how long Finish waits for the cluster to recover.
	Timeout time.Duration

	t        testing.TB
	cluster  *harness.Cluster
	recorder *history.Recorder
	nodes    atomic.Pointer[[]node]
	ids      atomic.Uint32 // numbers producers and sessions
	replicas sync.Map      // by a stream's name, the nodes that its leader has last listed
	names    sync.Map      // of the streams, by incarnation

	ctx       context.Context // ends with Stop
	cancel    context.CancelFunc
	running   sync.WaitGroup
	finishing atomic.Bool // publishers rest no more
	// succeeded holds the start of each client's last successful operation. Clients that take turns
	// share a name.
	succeeded map[string]*atomic.Int64

	table *table // nil without Kafka's clients

	bucket    string          // the folder that WatchParts lists, or ""
	seenParts map[string]bool // by file
}

// node is a copy of a node's addresses, because a restart writes to the harness.Node.
type node struct{ name, stream, http, amqp, kafka string }

// Start creates the streams and starts the clients. The seed sets their pace.
func Start(t testing.TB, cluster *harness.Cluster, recorder *history.Recorder, seed uint64) *Workload {
	t.Helper()
	w := &Workload{Timeout: 150 * time.Second, t: t, cluster: cluster, recorder: recorder, succeeded: map[string]*atomic.Int64{}}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	t.Cleanup(w.Stop)
	w.SetNodes(cluster.Nodes)
	if err := w.createStreams(); err != nil {
		t.Fatal(err)
	}
	w.running.Go(w.watchLeaders)
	w.startClients(time.Duration(80+seed%5*10) * time.Millisecond)
	return w
}

func (w *Workload) startClients(pace time.Duration) {
	w.start(ledger, "named publisher", pace, namedPublisher(w.ids.Add(1), declareAt(theLeader)))
	w.start(ledger, "forwarded publisher", 2*pace, namedPublisher(w.ids.Add(1), declareAt(anyNode)))
	w.start(ledger, "unnamed publisher", 2*pace, unnamedPublisher(declareAt(anyNode)))
	w.start(ledger, "patient publisher", 3*pace, waitingPublisher(w.ids.Add(1), declareAt(theLeader)))
	w.start(ledger, "patient forwarded publisher", 3*pace, waitingPublisher(w.ids.Add(1), declareAt(anyNode)))
	w.start(ledger, "filtering consumer", pace, consumer(red, stayMax))
	w.start(ledger, "roaming consumer", pace, consumer("", stayMax/3))
	w.start(ledger, "offset writer", pace, offsetWriter("single", theLeader, rising()))

	w.start(official, "named publisher", 3*pace, namedPublisher(w.ids.Add(1), declareOfficial))
	w.start(official, "unnamed publisher", 3*pace, unnamedPublisher(declareOfficial))
	w.start(official, "official consumer", 3*pace, officialConsumer())
	w.start(official, "offset writer", 3*pace, officialOffsetWriter(rising()))

	w.start(sized, "named publisher", 2*pace, namedPublisher(w.ids.Add(1), declareAt(theLeader)))
	w.start(sized, "offset writer", 2*pace, offsetWriter("single", anyNode, rising()))
	w.start(aged, "named publisher", 4*pace, namedPublisher(w.ids.Add(1), declareAt(anyNode)))
	w.start(compacted, "named publisher", 5*pace, namedPublisher(w.ids.Add(1), declareAt(theLeader)))
	w.start(bulk, "named publisher", pace, namedPublisher(w.ids.Add(1), declareAt(anyNode)))

	if slices.Contains(streams, relayed) {
		w.start(relayed, "named publisher", pace, namedPublisher(w.ids.Add(1), declareAt(anyNode)))
		w.start(relayed, "patient consumer", pace, withoutReplica(consumer("", forever)))
		w.start(relayed, "filtering consumer", pace, withoutReplica(consumer(red, stayMax)))
		w.start(relayed, "replaying consumer", 10*pace, withoutReplica(func(s *session) error { return consumer("", 4*stayMax)(s) }))
		member := withoutReplica(groupMember())
		for range 2 {
			w.start(relayed, "group", pace, member)
		}
	}
	if slices.Contains(streams, busy) {
		w.start(busy, "named publisher", 2*pace, namedPublisher(w.ids.Add(1), declareAt(theLeader)))
		w.start(busy, "patient publisher", 2*pace, waitingPublisher(w.ids.Add(1), declareAt(anyNode)))
		w.start(steady, "named publisher", 2*pace, namedPublisher(w.ids.Add(1), declareAt(anyNode)))
		w.start(idle, "named publisher", 2*pace, namedPublisher(w.ids.Add(1), declareAt(anyNode)))
	}
	if slices.Contains(streams, overKafka) {
		w.start(overKafka, "Kafka producer", pace, kafkaProducer(theLeader))
		w.start(overKafka, "forwarded Kafka producer", pace, kafkaProducer(anyNode))
		w.start(overKafka, "Kafka committer", pace, kafkaCommitter("plain", withoutMetadata()))
		w.start(overKafka, "Kafka committer with metadata", pace, kafkaCommitter("noted", withMetadata(rising())))
		offsets := scattered()
		for i := range 3 {
			w.start(overKafka, fmt.Sprint("Kafka committer ", i), 3*pace, kafkaCommitter("joint", withMetadata(offsets)))
		}
		w.startTable(pace)
	}
	if slices.Contains(streams, packing) {
		options := []kgo.Opt{kgo.WithCompressor(newAnyCodec()), kgo.ProducerBatchMaxBytes(packedBatchBytes)}
		w.start(packing, "Kafka producer", pace, kafkaProducer(theLeader, options...))
		w.start(packing, "forwarded Kafka producer", pace, kafkaProducer(anyNode, options...))
		w.start(packing, KafkaReplayer, 10*pace, kafkaReplayer())
		w.start(packing, "replaying consumer", 10*pace, streamReplayer())
	}
	for _, s := range quiet {
		w.start(s, "named publisher", 10*pace, namedPublisher(w.ids.Add(1), declareAt(anyNode)))
	}
	if w.randomNode().amqp != "" {
		w.start(overAMQP, "AMQP publisher", 2*pace, unnamedPublisher(declareAMQP))
		w.start(overAMQP, "AMQP consumer", pace, withoutReplica(amqpConsumer()))
		w.start(overAMQP, "acking consumer", pace, withoutReplica(ackingConsumer()))
		w.start(overAMQP, "offset reader", 2*pace, offsetReader(ackedReference))
	} else { // the binary under test is older than its AMQP port
		w.start(overAMQP, "unnamed publisher", 3*pace, unnamedPublisher(declareOfficial))
	}

	member := groupMember()
	values := scattered()
	for i := range 3 {
		w.start(ledger, "group", pace, member)
		w.start(contended, "contenders", pace, contender)
		w.start(compacted, fmt.Sprint("offset writer ", i), 2*pace, offsetWriter("shared", anyNode, values))
		w.start(&history.Stream{Name: "temporary"}, fmt.Sprint("creator ", i), 8*pace, creator())
	}
	for _, s := range streams {
		w.start(s, "consumer", pace, consumer("", forever))
	}
}

func (w *Workload) createStreams() error {
	conn, err := client.Dial(w.ctx, client.Config{Addrs: w.cluster.Addrs(), Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer conn.Abort()
	for _, s := range streams {
		arguments := map[string]string{"initial-cluster-size": fmt.Sprint(len(w.cluster.Nodes)), "queue-leader-locator": "balanced"}
		if s.Operated || slices.Contains(thin, s) {
			arguments["initial-cluster-size"] = "3"
		}
		if s.SegmentBytes > 0 {
			arguments["stream-max-segment-size-bytes"] = fmt.Sprint(s.SegmentBytes)
		}
		if s.BytesMax > 0 {
			arguments["max-length-bytes"] = fmt.Sprint(s.BytesMax)
		}
		if s.AgeMax > 0 {
			arguments["max-age"] = fmt.Sprintf("%.0fs", s.AgeMax.Seconds())
		}
		if s.Packs {
			arguments["compression.type"] = "producer"
		}
		if err := conn.Create(w.ctx, s.Name, arguments); err != nil {
			return fmt.Errorf("create stream %s: %w", s.Name, err)
		}
		w.recorder.Record(history.Event{Stream: s})
	}
	return nil
}

// SetNodes tells the clients which nodes they may connect to.
func (w *Workload) SetNodes(nodes []*harness.Node) {
	var list []node
	for _, n := range nodes {
		list = append(list, node{name: n.Name, stream: n.Stream, http: n.HTTP, amqp: n.AMQP, kafka: n.Kafka})
	}
	w.nodes.Store(&list)
}

func (w *Workload) randomNode() node {
	nodes := *w.nodes.Load()
	return nodes[rand.N(len(nodes))]
}

// Stop ends the clients, and waits until they have recorded their last operations.
func (w *Workload) Stop() {
	w.cancel()
	w.running.Wait()
}

// sleep returns false if the workload has been stopped.
func (w *Workload) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-w.ctx.Done():
	}
	return w.ctx.Err() == nil
}
