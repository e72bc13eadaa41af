package clients

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The classes behind Kafka's scripts.
const (
	kafkaTopics          = "org.apache.kafka.tools.TopicCommand"
	kafkaConsumerGroups  = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
	kafkaConsoleConsumer = "org.apache.kafka.tools.consumer.ConsoleConsumer"
)

// refusedWithin allows for a JVM's start on a busy machine. A client that retries takes at least a minute to give up.
const refusedWithin = 45 * time.Second

// kafkaToolbox runs Kafka's own tools against three nodes.
type kafkaToolbox struct {
	t       *testing.T
	dir     string
	cluster *harness.Cluster
	brokers string
	login   []string // the tools' arguments, unless they are anonymous
}

func startKafkaToolbox(t *testing.T) kafkaToolbox {
	needKafkaTools(t)
	dir := build(t, "kafka-tools", mavenBuild)
	c := harness.StartCluster(t, 3, harness.WithKafka, "--kafka-anonymous-user=guest")
	return kafkaToolbox{t: t, dir: dir, cluster: c, brokers: strings.Join(c.KafkaAddrs(), ",")}
}

func (k kafkaToolbox) java(ctx context.Context, args ...string) *exec.Cmd {
	line := slices.Concat(smallJVM, []string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", ".:lib/*"}, args)
	command := exec.CommandContext(ctx, line[0], line[1:]...)
	command.Dir = k.dir
	return command
}

func (k kafkaToolbox) toolArgs(class, line string) []string {
	return slices.Concat([]string{class, "--bootstrap-server", k.brokers}, k.login, strings.Fields(line))
}

// run returns the output of a tool, which must succeed. kafka-consumer-groups exits with 0 after most errors.
func (k kafkaToolbox) run(class, line string) string {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), hangs)
	defer cancel()
	out, err := k.java(ctx, k.toolArgs(class, line)...).CombinedOutput()
	if err != nil || regexp.MustCompile(`Error|ERROR|Exception`).Match(out) {
		k.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

// want checks that each pattern matches a whole line of a tool's output. One blank stands for any number.
func (k kafkaToolbox) want(class, line string, patterns ...string) string {
	k.t.Helper()
	out := k.run(class, line)
	for _, pattern := range patterns {
		if !regexp.MustCompile(`(?m)^\s*` + strings.ReplaceAll(pattern, " ", `[ \t]+`) + `\s*$`).MatchString(out) {
			k.t.Errorf("%s printed no line like %q:\n%s", line, pattern, out)
		}
	}
	return out
}

// wantWords checks a tool's whole output, in any order.
func (k kafkaToolbox) wantWords(class, line string, words ...string) {
	k.t.Helper()
	out := k.run(class, line)
	if got := slices.Sorted(strings.FieldsSeq(out)); !slices.Equal(got, words) {
		k.t.Errorf("%s printed %q, want %q", line, got, words)
	}
}

// wantRefusal checks that a program fails at once, and prints the cause.
func (k kafkaToolbox) wantRefusal(args []string, causes ...string) {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), refusedWithin)
	defer cancel()
	begin := time.Now()
	out, err := k.java(ctx, args...).CombinedOutput()
	if err == nil || ctx.Err() != nil {
		k.t.Fatalf("%q did not fail within %v: %v\n%s", args, refusedWithin, err, out)
	}
	k.t.Logf("FIGURE %s: refused after %.1f s, with the JVM's start", k.t.Name(), time.Since(begin).Seconds())
	for _, cause := range causes {
		if !strings.Contains(string(out), cause) {
			k.t.Errorf("%q did not print %q:\n%s", args, cause, out)
		}
	}
}

func (k kafkaToolbox) awaitLog(parts ...string) {
	k.t.Helper()
	rig.Eventually(k.t, fmt.Sprintf("a line in a node's log has %q", parts), func() bool {
		for _, n := range k.cluster.Nodes {
			for line := range strings.Lines(n.Log()) {
				if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
					return true
				}
			}
		}
		return false
	})
}

// produce adds count records to both partitions of orders.
func (k kafkaToolbox) produce(count int) {
	k.t.Helper()
	producer := dialAsKafkaGuest(k.t, k.cluster.KafkaAddrs(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	var records []*kgo.Record
	for i := range 2 * count {
		records = append(records, &kgo.Record{Topic: "orders", Partition: int32(i % 2), Value: []byte(strconv.Itoa(i))})
	}
	harness.Must(k.t, producer.ProduceSync(k.t.Context(), records...).FirstErr())
}

// startConsumer runs kafka-console-consumer in a group, until stop has closed it.
func (k kafkaToolbox) startConsumer(group string, settings ...string) (stop func()) {
	line := "--topic orders --from-beginning --command-property client.id=worker-7 --group " + group
	for _, setting := range settings {
		line += " --command-property " + setting
	}
	command := k.java(k.t.Context(), k.toolArgs(kafkaConsoleConsumer, line)...)
	harness.Must(k.t, command.Start())
	k.t.Cleanup(func() { _ = command.Wait() }) // the test's end has killed it
	return func() {
		harness.Must(k.t, command.Process.Signal(syscall.SIGTERM))
		_ = command.Wait() // the error only names the signal
	}
}

// awaitCommitted waits until a group has committed an offset on both partitions of orders.
func (k kafkaToolbox) awaitCommitted(group string, offset int64) {
	k.t.Helper()
	client := dialAsKafkaGuest(k.t, k.cluster.KafkaAddrs())
	defer client.Close()
	rig.Retry(k.t, hangs, func() error {
		got, err := kafkaCommits(k.t.Context(), client, group)
		if err == nil && !slices.Equal(got, []int64{offset, offset}) {
			return fmt.Errorf("V13: %s has committed %v, want %d on both partitions", group, got, offset)
		}
		return err
	})
}

func TestKafkaTools_topics(t *testing.T) {
	k := startKafkaToolbox(t)
	n := k.cluster.Nodes[0]
	k.want(kafkaTopics, "--create --topic orders --partitions 3 --replication-factor 3 --config retention.ms=86400000", `Created topic orders\.`)
	rig.WantCommand(t, n, "stream list", 0, "orders-2")
	k.wantRefusal(k.toolArgs(kafkaTopics, "--create --topic orders"), "TopicExistsException")
	k.run(kafkaTopics, "--create --topic orders --if-not-exists")
	rig.WantCommand(t, n, "stream create invoices", 0, "created")
	k.wantWords(kafkaTopics, "--list", "invoices", "orders")

	const partition = `Topic: orders Partition: %d Leader: \d+ Replicas: \d+,\d+,\d+ Isr: \d+,\d+,\d+\b.*`
	k.want(kafkaTopics, "--describe --topic orders", `Topic: orders .*PartitionCount: 3 ReplicationFactor: 3 Configs: .*retention\.ms=86400000.*`,
		fmt.Sprintf(partition, 0), fmt.Sprintf(partition, 1), fmt.Sprintf(partition, 2))
	k.wantWords(kafkaTopics, "--describe --unavailable-partitions")
	k.wantRefusal(k.toolArgs(kafkaTopics, "--alter --topic orders --partitions 4"), "kafka-alter", "millrace stream grow orders")

	k.wantWords(kafkaTopics, "--delete --topic orders")
	k.wantWords(kafkaTopics, "--list", "invoices")
	if streams := n.Run(t, "stream", "list").Want(0); strings.Contains(streams, "orders") {
		t.Errorf("the deleted topic has left streams:\n%s", streams)
	}
}

func TestKafkaTools_consumerGroups(t *testing.T) {
	k := startKafkaToolbox(t)
	n := k.cluster.Nodes[0]
	rig.WantCommand(t, n, "super create orders --partitions 2", 0, "")
	k.produce(10)
	for _, partition := range []string{"orders-0", "orders-1"} { // a group that has never had a member
		rig.WantCommand(t, n, "tracking set "+partition+" audit 3", 0, "")
	}
	stop := k.startConsumer("billing")
	k.awaitCommitted("billing", 10)

	const member = `\S+ /127\.0\.0\.1 worker-7`
	k.wantWords(kafkaConsumerGroups, "--list", "audit", "billing")
	k.want(kafkaConsumerGroups, "--list --state", "audit Empty", "billing Stable")
	k.want(kafkaConsumerGroups, "--describe --all-groups",
		"billing orders 0 10 10 0 "+member, "billing orders 1 10 10 0 "+member, "audit orders 0 4 10 6 - - -", "audit orders 1 4 10 6 - - -")
	k.want(kafkaConsumerGroups, "--describe --group billing --members --verbose", "billing "+member+` 2 .*orders:0,1\b.*`)
	k.want(kafkaConsumerGroups, "--describe --group billing --state", `billing \S+:\d+\s*\(\d+\) range Stable 1`)

	const reset = "--reset-offsets --group billing --execute "
	refusal, _ := k.java(t.Context(), k.toolArgs(kafkaConsumerGroups, reset+"--topic orders --to-earliest")...).CombinedOutput()
	if !strings.Contains(string(refusal), "is inactive, but the current state is Stable") {
		t.Errorf("the reset of a running group printed:\n%s", refusal)
	}

	stop()
	k.produce(5)
	k.want(kafkaConsumerGroups, "--describe --group billing",
		`Consumer group 'billing' has no active members\.`, "billing orders 0 10 15 5 - - -", "billing orders 1 10 15 5 - - -")
	k.want(kafkaConsumerGroups, "--describe --group billing --state", `billing \S+:\d+\s*\(\d+\) (- )?Empty 0`)
	k.want(kafkaConsumerGroups, "--describe --group billing --members", `Consumer group 'billing' has no active members\.`)

	for _, c := range []struct {
		how    string
		offset int64
	}{
		{"--topic orders --to-latest", 15},
		{"--all-topics --shift-by -3", 12},
		{"--topic orders --to-earliest", 0},
		{"--topic orders --to-offset 7", 7},
		{"--topic orders --to-datetime 2001-01-01T00:00:00.000", 0},
	} {
		k.want(kafkaConsumerGroups, reset+c.how, fmt.Sprint("billing orders 0 ", c.offset), fmt.Sprint("billing orders 1 ", c.offset))
		k.awaitCommitted("billing", c.offset)
	}
	// The consumer's own default is the end, so only the reset can give it these records.
	k.want(kafkaConsoleConsumer, "--topic orders --group billing --max-messages 30", "Processed a total of 30 messages")
}

// Each case has its own cluster, because a node logs only one refusal of a client in five seconds.
func TestKafkaTools_missingFeatures(t *testing.T) {
	start := func(t *testing.T) kafkaToolbox {
		k := startKafkaToolbox(t)
		rig.WantCommand(t, k.cluster.Nodes[0], "super create orders --partitions 2", 0, "")
		return k
	}
	t.Run("transactions", func(t *testing.T) {
		k := start(t)
		k.wantRefusal([]string{"Program", "transaction", k.brokers, "orders"}, "TransactionalIdAuthorizationException")
		k.awaitLog("no transactions", "transactional.id")
	})

}
