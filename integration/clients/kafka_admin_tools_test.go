package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The classes behind the scripts that administer a cluster.
const (
	kafkaConfigs       = "org.apache.kafka.tools.ConfigCommand"
	kafkaDeleteRecords = "org.apache.kafka.tools.DeleteRecordsCommand"
	kafkaLogDirs       = "org.apache.kafka.tools.LogDirsCommand"
	kafkaACLs          = "org.apache.kafka.tools.AclCommand"
)

var toolsTopic = managedTopic{name: "orders", partitions: 2, configs: map[string]string{"retention.ms": "86400000"}}

// toolboxOf runs the tools in dir as one user.
func toolboxOf(c managedCluster, dir, user string) kafkaToolbox {
	login := rig.WriteFile(c.t, "login.properties", fmt.Sprintf(`security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=%q password=%q;
`, user, countingPassword))
	return kafkaToolbox{t: c.t, dir: dir, cluster: c.millrace, brokers: strings.Join(c.addrs, ","), login: []string{"--command-config", login}}
}

// wantComplaint is wantRefusal for the tools that print an error and may still exit with 0.
func (k kafkaToolbox) wantComplaint(class, line string, parts ...string) {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), refusedWithin)
	defer cancel()
	out, err := k.java(ctx, k.toolArgs(class, line)...).CombinedOutput()
	harness.Must(k.t, ctx.Err())
	k.t.Logf("%s ended with %v:\n%.400s", line, err, out)
	wantParts(k.t, string(out), parts...)
}

// deletionLine returns the arguments that delete the records of a partition of orders below an offset.
func deletionLine(t *testing.T, partition, offset int) string {
	return "--offset-json-file " + rig.WriteFile(t, "offsets.json", fmt.Sprintf(`{"version":1,"partitions":[{"topic":"orders","partition":%d,"offset":%d}]}`, partition, offset))
}

func (c managedCluster) someBroker() string {
	metadata, err := topicMetadata(c.t.Context(), c.client, "orders")
	harness.Must(c.t, err)
	return fmt.Sprint("--entity-type brokers --entity-name ", metadata.Partitions[0].Leader)
}

func TestKafkaAdminTools(t *testing.T) {
	needKafkaTools(t)
	dir := build(t, "kafka-tools", mavenBuild)
	onKafkaAndMillrace(t, func(t *testing.T, c managedCluster) {
		k := toolboxOf(c, dir, taggedUser)
		c.create(toolsTopic)
		c.fill(toolsTopic, 0)
		orders := changeConfigs(c, k).with(3)

		k.wantWords(kafkaTopics, "--alter --topic orders --partitions 3")
		c.wantTopic(orders)
		k.wantRefusal(k.toolArgs(kafkaTopics, "--alter --topic orders --partitions 2"), "InvalidPartitionsException")
		c.fill(orders, 2)
		c.wantRecords("orders", 0, 0, 0)

		rig.Retry(t, hangs, func() error { return checkLogDirs(k) }) // the sizes are cached
		deleteGroups(c, k, orders)

		k.want(kafkaDeleteRecords, deletionLine(t, 0, 17), "partition: orders-0 low_watermark: 17")
		k.want(kafkaDeleteRecords, deletionLine(t, 0, 5), "partition: orders-0 low_watermark: 17")
		k.want(kafkaDeleteRecords, deletionLine(t, 1, -1), fmt.Sprint("partition: orders-1 low_watermark: ", filled))
		k.wantComplaint(kafkaDeleteRecords, deletionLine(t, 2, filled+1), "OffsetOutOfRangeException")
		c.wantRecords("orders", 17, filled, 0)

		// Kafka has no authorizer here, so it refuses too.
		causes := []string{"SecurityDisabledException"}
		if c.millrace != nil {
			causes = append(causes, "millrace permission")
		}
		const acl = " --allow-principal User:billing --operation Read --topic orders"
		for _, line := range []string{"--list", "--add" + acl, "--remove --force" + acl} {
			k.wantRefusal(k.toolArgs(kafkaACLs, line), causes...)
		}
	})
}

// changeConfigs returns what it has made of toolsTopic.
func changeConfigs(c managedCluster, k kafkaToolbox) managedTopic {
	const topic, updated = "--entity-type topics --entity-name orders ", `Completed updating config for topic orders\.`
	k.want(kafkaConfigs, topic+"--describe", "Dynamic configs for topic orders are:", "retention.ms=86400000 sensitive=false .*")
	k.want(kafkaConfigs, topic+"--alter --add-config retention.ms=604800000,compression.type=zstd,segment.ms=3600000", updated)
	orders := toolsTopic.with(2, "retention.ms", "604800000", "compression.type", "zstd", "segment.ms", "3600000")
	c.wantTopic(orders)
	k.want(kafkaConfigs, topic+"--alter --delete-config segment.ms", updated)
	orders = orders.with(2, "segment.ms", "")
	c.wantTopic(orders)
	k.wantRefusal(k.toolArgs(kafkaConfigs, topic+"--alter --add-config retention.days=3"), "InvalidConfigurationException", "retention.days")

	if out := k.want(kafkaConfigs, "--entity-type topics --describe", "compression.type=zstd .*", "retention.ms=604800000 .*"); strings.Contains(out, "segment.ms") {
		c.t.Errorf("a deleted config is still listed:\n%s", out)
	}
	k.want(kafkaConfigs, topic+"--describe --all", "retention.ms=604800000 .*", "segment.ms=604800000 .*", "cleanup.policy=delete .*")
	k.want(kafkaConfigs, c.someBroker()+" --describe --all", `min.insync.replicas=\d .*`, "delete.topic.enable=true .*")
	k.want(kafkaConfigs, "--entity-type brokers --describe", `Dynamic configs for broker \d+ are:`)
	return orders
}

// checkLogDirs checks that each of three brokers reports a size for each of the three partitions of orders.
func checkLogDirs(k kafkaToolbox) error {
	out := k.run(kafkaLogDirs, "--describe --topic-list orders")
	var report struct {
		Brokers []struct {
			LogDirs []struct {
				Partitions []struct {
					Partition string
					Size      int
				}
			}
		}
	}
	_, object, _ := strings.Cut(out, "{")
	harness.Must(k.t, json.Unmarshal([]byte("{"+object), &report))
	var sized []string
	for _, broker := range report.Brokers {
		for _, dir := range broker.LogDirs {
			for _, p := range dir.Partitions {
				if p.Size >= filled {
					sized = append(sized, p.Partition)
				}
			}
		}
	}
	want := slices.Repeat([]string{"orders-0", "orders-1", "orders-2"}, 3)
	if !slices.Equal(slices.Sorted(slices.Values(sized)), slices.Sorted(slices.Values(want))) {
		return fmt.Errorf("kafka-log-dirs printed:\n%s", out)
	}
	return nil
}

func deleteGroups(c managedCluster, k kafkaToolbox, orders managedTopic) {
	c.commit("audit", 7, orders)
	stop := k.startConsumer("billing")
	rig.Within(c.t, "billing has committed the end", hangs, func() bool {
		offsets, _ := kafkaCommits(c.t.Context(), c.client, "billing")
		return slices.Equal(offsets, []int64{filled, filled, filled})
	})
	k.wantComplaint(kafkaConsumerGroups, "--delete --group billing", "GroupNotEmptyException")
	k.wantComplaint(kafkaConsumerGroups, "--delete-offsets --group billing --topic orders", "actively subscribed")
	stop()
	c.wantCommits("billing", filled, filled, filled)

	k.want(kafkaConsumerGroups, "--delete-offsets --group billing --topic orders:1", "orders 1 Successful")
	c.wantCommits("billing", filled, filled)
	k.want(kafkaConsumerGroups, "--delete --group billing", `Deletion of requested consumer groups \('billing'\) was successful\.`)
	c.wantCommits("billing")
	k.wantWords(kafkaConsumerGroups, "--list", "audit")
	k.wantComplaint(kafkaConsumerGroups, "--delete --group billing", "GroupIdNotFoundException")
	c.wantCommits("audit", 7, 7, 7)
}

func TestKafkaAdminTools_refusals(t *testing.T) {
	needKafkaTools(t)
	dir := build(t, "kafka-tools", mavenBuild)
	c := manageMillrace(t)
	c.create(toolsTopic)
	c.fill(toolsTopic, 0)
	c.commit("audit", 7, toolsTopic)

	k := toolboxOf(c, dir, untaggedUser)
	k.wantRefusal(k.toolArgs(kafkaConfigs, "--topic orders --alter --add-config retention.ms=1000"), "kafka-alter")
	k.wantRefusal(k.toolArgs(kafkaTopics, "--alter --topic orders --partitions 3"), "kafka-alter")
	k.wantComplaint(kafkaDeleteRecords, deletionLine(t, 0, -1), "TopicAuthorizationException")
	k.wantComplaint(kafkaConsumerGroups, "--delete --group audit", "GroupAuthorizationException")
	k.wantComplaint(kafkaConsumerGroups, "--delete-offsets --group audit --topic orders", "Group authorization failed")
	k.awaitLog("kafka-alter", untaggedUser)

	k = toolboxOf(c, dir, taggedUser)
	k.wantRefusal(k.toolArgs(kafkaConfigs, c.someBroker()+" --alter --add-config log.retention.ms=1000"), "PolicyViolationException")
	k.wantRefusal(k.toolArgs(kafkaConfigs, "--entity-type brokers --entity-default --alter --add-config log.retention.ms=1000"), "PolicyViolationException")
	k.wantRefusal(k.toolArgs(kafkaConfigs, "--topic orders --alter --add-config remote.storage.enable=true"), "remote.storage.enable")
	c.wantTopic(toolsTopic)
	c.wantRecords("orders", 0, 0)
	c.wantCommits("audit", 7, 7)
}
