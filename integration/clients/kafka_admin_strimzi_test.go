package clients

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// installReplay installs a Java program that repeats the calls of a tool which has no package of its own.
func installReplay(t *testing.T, name string) program {
	needKafkaTools(t)
	return language{name: name, build: mavenBuild, command: countingClientNamed("kafka-java").command}.install(t)
}

func startStrimzi(c managedCluster, p program, user string) *process {
	operator := p.start(c.t, "the operator", c.env(user)...)
	if got := operator.next(); !regexp.MustCompile(`^auto.create.topics.enable=(true|false) min.insync.replicas=\d$`).MatchString(got) {
		c.t.Fatalf("the brokers' configs are %q", got)
	}
	return operator
}

// applyLine reconciles a batch of topics, which all ask for the same number of replicas.
func applyLine(replicas int, batch ...managedTopic) string {
	line := "apply"
	for _, topic := range batch {
		line += fmt.Sprintf(" %s:%d:%d:%s", topic.name, topic.partitions, replicas, topic.configList())
	}
	return line
}

func TestKafkaStrimzi(t *testing.T) {
	p := installReplay(t, "kafka-strimzi")
	onKafkaAndMillrace(t, func(t *testing.T, c managedCluster) {
		operator := startStrimzi(c, p, taggedUser)
		orders := commonTopic
		bare := managedTopic{name: "bare", partitions: 1}
		operator.wantAnswer(applyLine(3, orders, bare), "orders created; bare created")
		c.wantTopic(orders)
		c.wantTopic(bare)
		c.fill(orders, 0)
		metadata, err := topicMetadata(t.Context(), c.client, "orders")
		harness.Must(t, err)
		operator.wantAnswer("id orders", base64.RawURLEncoding.EncodeToString(metadata.TopicID[:]))
		operator.wantAnswer(applyLine(3, orders, bare), "orders unchanged; bare unchanged")

		orders = orders.with(5, "retention.ms", "2592000000", "segment.ms", "", "retention.bytes", "")
		bare = bare.with(2, "retention.ms", "3600000")
		operator.wantAnswer(applyLine(3, orders, bare), "orders configured, grown; bare configured, grown")
		c.wantTopic(orders)
		c.wantTopic(bare)
		c.fill(orders, 3)
		operator.wantAnswer(applyLine(3, orders, bare), "orders unchanged; bare unchanged")
		operator.wantAnswer(applyLine(2, orders), "orders not ready: another replication factor")

		// A mistake in one resource does not hold up the others of its batch.
		bare = bare.with(2, "retention.ms", "")
		wantParts(t, operator.ask(applyLine(3, orders.with(5, "retention.days", "3"), bare)),
			"orders not ready: org.apache.kafka.common.errors.InvalidConfigurationException", "retention.days", "; bare configured")
		c.wantTopic(orders)
		c.wantTopic(bare)
		c.wantRecords("orders", 0, 0, 0, 0, 0)

		operator.wantAnswer("delete orders", "deleted")
		c.wantNoTopic("orders")
		operator.wantAnswer("delete orders", "deleted")
	})
}

func TestKafkaStrimzi_refusals(t *testing.T) {
	p := installReplay(t, "kafka-strimzi")
	c := manageMillrace(t)
	orders := managedTopic{name: "orders", partitions: 2, configs: map[string]string{"retention.ms": "86400000"}}

	untagged := startStrimzi(c, p, untaggedUser)
	untagged.wantAnswer(applyLine(1, orders), "orders created")
	c.wantTopic(orders)
	c.fill(orders, 0)
	untagged.wantAnswer(applyLine(1, orders), "orders not ready: another replication factor")
	untagged.wantAnswer(applyLine(3, orders), "orders unchanged")
	for _, changed := range []managedTopic{orders.with(2, "retention.ms", "1000"), orders.with(2, "retention.ms", ""), orders.with(4)} {
		wantParts(t, untagged.ask(applyLine(3, changed)), "not ready", "TopicAuthorizationException", "kafka-alter")
	}
	c.wantTopic(orders)

	// The operator reconciles every two minutes, and must undo neither a declared nor an undeclared limit of Millrace's own.
	operator := startStrimzi(c, p, taggedUser)
	c.operate("stream retention orders --set max-age=30d --set max-bytes=20GB", "")
	c.wantTopic(orders.with(2, "retention.ms", "2592000000"))
	wantParts(t, operator.ask(applyLine(3, orders)), "not ready", "PolicyViolationException", "set on the stream", "millrace stream retention")
	orders = orders.with(2, "retention.ms", "")
	operator.wantAnswer(applyLine(3, orders), "orders configured")
	c.wantTopic(orders)
	operator.wantAnswer(applyLine(3, orders), "orders unchanged")
	c.operate("stream retention orders-1", "max-age 30d, max-bytes 20 GB")
	c.wantRecords("orders", 0, 0)
}
