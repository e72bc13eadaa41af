package clients

// The folders kafka-clickhouse, kafka-flink and kafka-spark each run a data tool in one process, which copies
// the topic orders to a durable output. A program is told BROKERS, LOGIN and PASSWORD, and keeps its output and its
// checkpoints in the folder STATE. It prints the tool's version, and then runs until the test kills it.

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	// orderPartitions is the topic's size before it grows.
	orderPartitions = 6
	// firstStreamOrder is the first id that goes through the stream port. Those of the Kafka port stay below it.
	firstStreamOrder = 1_000_000
	orderFormat      = `{"id":%d,"amount":9.5}`
)

func orderKey(id int) string { return fmt.Sprint("customer-", id%100) }

// A dataRun is a data tool that reads from three nodes, while orders arrive through both ports.
type dataRun struct {
	t *testing.T
	countingCluster
	cluster  *harness.Cluster
	producer *countedProducer
	streamed *streamedOrders
	program  program
	state    string
	tool     *process
	version  string
}

// A dataOutput is a place to which a tool copies the orders.
type dataOutput struct {
	name string
	ids  func() []int // with repeats
	// exactlyOnce is set if the tool commits the output with its checkpoints, so that only the broker could cause a repeat.
	exactlyOnce bool
}

func TestKafkaDataTools_clickHouse(t *testing.T) {
	r := startDataRun(t, language{name: "kafka-clickhouse", build: pipInstall, command: python})
	statements := codeOf(t, kafkaGuide, "sql", kafkaGuideAddress, strings.Join(r.addrs, ","))
	r.program.env = append(r.program.env, "STATEMENTS="+strings.Replace(statements, "'sales'", "'"+countedTopic+"'", 1))
	r.check("clickhouse", dataOutput{name: "ClickHouse's table", ids: r.clickHouseRows})
}

func TestKafkaDataTools_flink(t *testing.T) {
	r := startDataRun(t, language{name: "kafka-flink", build: mavenBuild, command: dataJVM(t, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")})
	operator := rig.Site{T: t, Node: r.cluster.Nodes[0]}
	operator.Run("super create copies --partitions 3")
	operator.Run("permission set "+countingUser, "--read", `^orders(-\d+)?$`, "--write", `^copies(-\d+)?$`)
	r.check("flink",
		dataOutput{name: "Flink's files", ids: r.flinkFiles, exactlyOnce: true},
		dataOutput{name: "Flink's topic", ids: r.followTopic("copies")})
}

func TestKafkaDataTools_spark(t *testing.T) {
	r := startDataRun(t, language{name: "kafka-spark", build: mavenBuild, command: dataJVM(t, "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED")})
	r.program.env = append(r.program.env, "SPARK_LOCAL_IP=127.0.0.1")
	r.check("", dataOutput{name: "Spark's files", ids: r.sparkFiles, exactlyOnce: true})
}

// dataJVM has the smallest heap that Spark accepts, and a folder for the temporary files that a kill leaves behind.
func dataJVM(t *testing.T, option string) []string {
	return slices.Concat(smallJVM, []string{"-Xmx512m", "-Djava.io.tmpdir=" + t.TempDir(), option, "-cp", ".:lib/*", "Program"})
}

// startDataRun returns once each partition has orders. The tool does not run yet.
func startDataRun(t *testing.T, tool language) *dataRun {
	harness.LongCase(t)
	skipUnlessChosen(t, "kafka-data-tools")
	r := &dataRun{t: t, program: tool.install(t), state: t.TempDir()}
	r.cluster = harness.StartCluster(t, 3, harness.WithKafka)
	r.countingCluster = countOnMillrace(t, r.cluster, orderPartitions)
	r.program.env = []string{
		"BROKERS=" + strings.Join(r.addrs, ","), "LOGIN=" + countingUser, "PASSWORD=" + countingPassword,
		"STATE=" + r.state, "TMPDIR=" + t.TempDir(),
	}
	r.permit(true)
	r.awaitHealthy()
	r.streamed = startStreamedOrders(t, r.cluster.Addrs())
	r.producer = startCountedProducer(t, r.addrs, orderPartitions, func(id int) *kgo.Record {
		return kgo.KeyStringRecord(orderKey(id), fmt.Sprintf(orderFormat, id))
	})
	return r
}

// check takes the tool through all faults. The group is empty if the tool has none.
func (r *dataRun) check(group string, outputs ...dataOutput) {
	phase := func(name string, step func()) {
		begin := time.Now()
		step()
		r.producer.awaitRound()
		r.awaitCopied(outputs)
		r.t.Logf("%s: caught up after %.0f s", name, time.Since(begin).Seconds())
	}
	phase("start", r.startTool)
	if group != "" {
		rig.Retry(r.t, countedWithin, func() error { return r.producer.hasCommitted(group) })
	}
	phase("the tool is killed, and the topic grows meanwhile", func() {
		r.producer.awaitRound() // so that the kill meets records that no checkpoint covers
		r.tool.kill()
		r.grow()
		r.startTool()
	})
	victim := r.leaderAndCoordinator(group)
	phase("a node is killed", victim.Kill)
	phase("the node returns", func() {
		victim.Restart()
		r.awaitHealthy()
	})
	phase("the topic grows", r.grow)

	r.producer.stop()
	r.streamed.stop()
	r.awaitCopied(outputs)
	orders := r.acknowledged()
	for _, output := range outputs {
		copied := output.ids()
		missed, repeated := compareOrders(orders, copied)
		r.t.Logf("FIGURE %s, version %s: %d records (%d through the stream port) on %d partitions, %d missed, %d repeated",
			output.name, r.version, len(orders), r.streamed.confirmed.Load(), r.producer.partitions, len(missed), repeated)
		if output.exactlyOnce && repeated > 0 {
			r.t.Errorf("%s: %d records are repeated", output.name, repeated)
		}
		if slices.Contains(copied[slices.Index(copied, 0)+1:], 0) {
			r.t.Errorf("%s: the first order is repeated, so the tool started over instead of resuming", output.name)
		}
	}
}

func (r *dataRun) startTool() {
	r.tool = r.program.start(r.t, r.program.name)
	r.version = r.tool.next()
}

// grow adds a partition, and returns once it has orders. The stream port's publisher never restarts, so it risks nothing.
func (r *dataRun) grow() {
	partitions := r.producer.partitions + 1
	rig.Site{T: r.t, Node: r.cluster.Nodes[0]}.Run(fmt.Sprint("stream grow ", countedTopic, " --yes --accept publisher --partitions ", partitions))
	r.producer.usePartitions(partitions)
}

// leaderAndCoordinator returns a node that leads a partition, and coordinates the group unless that is empty.
func (r *dataRun) leaderAndCoordinator(group string) *harness.Node {
	for partition := range r.producer.partitions {
		leader := r.cluster.Leader(fmt.Sprint(countedTopic, "-", partition))
		if group == "" || r.coordinates(leader, group) {
			return leader
		}
	}
	r.t.Fatalf("the coordinator of %s leads no partition", group)
	return nil
}

func (r *dataRun) coordinates(n *harness.Node, group string) bool {
	answer, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: group}).RequestWith(r.t.Context(), r.producer.client)
	harness.Must(r.t, err)
	return fmt.Sprint(answer.Port) == portOf(r.t, n.Kafka)
}

func (r *dataRun) acknowledged() (ids []int) {
	for _, record := range r.producer.acknowledged(0) {
		ids = append(ids, record.number)
	}
	for i := range int(r.streamed.confirmed.Load()) {
		ids = append(ids, firstStreamOrder+i)
	}
	return ids
}

// awaitCopied waits until each output has all orders that are acknowledged by now. The tool must not end by itself.
func (r *dataRun) awaitCopied(outputs []dataOutput) {
	r.t.Helper()
	orders := r.acknowledged()
	for _, output := range outputs {
		rig.Retry(r.t, countedWithin, func() error {
			select {
			case line, open := <-r.tool.lines:
				if !open {
					r.t.Fatalf("K5: %s has ended by itself", r.tool.name)
				}
				r.t.Logf("%s printed %q", r.tool.name, line)
			default:
			}
			if missed, _ := compareOrders(orders, output.ids()); len(missed) > 0 {
				return fmt.Errorf("K3: %s: %d of %d acknowledged records are missing, such as id %d", output.name, len(missed), len(orders), missed[0])
			}
			return nil
		})
	}
}

func compareOrders(acknowledged, copied []int) (missed []int, repeated int) {
	seen := map[int]bool{}
	for _, id := range copied {
		seen[id] = true
	}
	return slices.DeleteFunc(slices.Clone(acknowledged), func(id int) bool { return seen[id] }), len(copied) - len(seen)
}

// orderID checks a line with an order's key and value.
func (r *dataRun) orderID(line string) (id int) {
	var key string
	if _, err := fmt.Sscanf(line, "%s "+orderFormat, &key, &id); err != nil || key != orderKey(id) {
		r.t.Fatalf("the output has %q, which nobody sent", line)
	}
	return id
}

func (r *dataRun) idsInFiles(paths []string) (ids []int) {
	for _, path := range paths {
		for line := range strings.Lines(string(rig.ReadFile(r.t, path))) {
			ids = append(ids, r.orderID(line))
		}
	}
	return ids
}

func (r *dataRun) outputFiles(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(r.state, "output", pattern))
	harness.Must(r.t, err)
	return paths
}

// flinkFiles reads the committed files. The names of the others begin with a dot.
func (r *dataRun) flinkFiles() []int { return r.idsInFiles(r.outputFiles("*/part-*")) }

// sparkFiles reads the committed files, which are those in the sink's log. Every tenth part of that repeats the earlier ones.
func (r *dataRun) sparkFiles() []int {
	var paths []string
	for _, log := range r.outputFiles("_spark_metadata/[0-9]*") {
		for _, line := range strings.Split(string(rig.ReadFile(r.t, log)), "\n")[1:] { // the first line is a version
			var file struct{ Path string }
			harness.Must(r.t, json.Unmarshal([]byte(line), &file))
			location, err := url.Parse(file.Path)
			harness.Must(r.t, err)
			paths = append(paths, location.Path)
		}
	}
	slices.Sort(paths)
	return r.idsInFiles(slices.Compact(paths))
}

func (r *dataRun) clickHouseRows() (ids []int) {
	_, err := fmt.Fprintln(r.tool.input, "SELECT groupArray(id) FROM sales WHERE amount = 9.5")
	harness.Must(r.t, err)
	harness.Must(r.t, json.Unmarshal([]byte(r.tool.next()), &ids))
	return ids
}

// followTopic returns a function that reads the topic's new records, and returns the ids of all so far.
func (r *dataRun) followTopic(topic string) func() []int {
	const patience = time.Second
	reader := dialAsKafkaGuest(r.t, r.addrs, kgo.ConsumeTopics(topic))
	var ids []int
	return func() []int {
		ctx, cancel := context.WithTimeout(r.t.Context(), patience)
		defer cancel()
		for _, record := range reader.PollFetches(ctx).Records() {
			ids = append(ids, r.orderID(fmt.Sprintf("%s %s", record.Key, record.Value)))
		}
		return ids
	}
}

// streamedOrders publishes the orders from firstStreamOrder on through the stream port, one at a time.
type streamedOrders struct {
	confirmed atomic.Int64
	stop      func()
}

func startStreamedOrders(t *testing.T, addrs []string) *streamedOrders {
	// The reference keeps a resent order from being stored twice.
	publisher, err := client.Open(t.Context(), client.Config{Addrs: addrs}, client.Options{Reference: "shop", StoreKeys: true, Patience: countedWithin})
	harness.Must(t, err)
	s := &streamedOrders{}
	wanted, cancel := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for ticks := time.Tick(countedInterval); wanted.Err() == nil; <-ticks {
			id := firstStreamOrder + int(s.confirmed.Load())
			err := publisher.Publish(t.Context(), countedTopic, client.Message{RoutingKey: orderKey(id), Body: fmt.Appendf(nil, orderFormat, id)})
			if err != nil {
				if t.Context().Err() == nil {
					t.Errorf("the stream port's publisher gave up id %d: %v", id, err)
				}
				return
			}
			s.confirmed.Add(1)
		}
	})
	s.stop = func() { cancel(); sending.Wait() }
	t.Cleanup(func() { s.stop(); _ = publisher.Close() })
	return s
}
