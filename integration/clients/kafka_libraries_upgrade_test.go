package clients

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Behind one address, a client can't tell the nodes apart, so it may send one node the versions that another has
// announced. Each library must go on through a rolling upgrade from the last release, and must start in each stage.
func TestKafkaUpgrade_libraries(t *testing.T) {
	forLibrarySets(t, func(t *testing.T, programs []countingProgram) {
		c, addr := startBehindOneAddress(t, harness.LastRelease.StartCluster)
		createBothTopics(t, c.Nodes[0], libraryPartitions)
		r := &librariesRun{topicsRun: newTopicsRunAt(t, []string{addr}, libraryPartitions), cluster: millraceNodes(t, c)}
		halt := r.start(programs)
		for _, n := range c.Nodes {
			r.phase(phaseRolling, func() {
				n.Stop()
				harness.Must(t, n.TryUpgrade())
				r.cluster.awaitHealthy()
			})
			r.phase(phaseRestart, r.restartApplications)
		}
		r.end(halt)
	})
}

// Kafka's scripts work in each stage of that upgrade. Afterwards they show a group that uses the consumer protocol.
func TestKafkaUpgrade_tools(t *testing.T) {
	needKafkaTools(t)
	c, addr := startBehindOneAddress(t, func(t testing.TB, nodes int, args ...string) *harness.Cluster {
		return harness.LastRelease.StartCluster(t, nodes, append(args, "--kafka-anonymous-user=guest")...)
	})
	k := kafkaToolbox{t: t, dir: build(t, "kafka-tools", mavenBuild), cluster: c, brokers: addr}
	rig.WantCommand(t, c.Nodes[0], "super create orders --partitions 2", 0, "")
	k.produce(10)
	stop := k.startConsumer("billing")
	k.awaitCommitted("billing", 10)
	const member = `\S+ /127\.0\.0\.1 worker-7`
	for _, n := range c.Nodes {
		n.Stop()
		harness.Must(t, n.TryUpgrade())
		awaitHealthyCluster(t, c)
		k.want(kafkaTopics, "--describe --topic orders", `Topic: orders .*PartitionCount: 2 .*`)
		k.wantWords(kafkaConsumerGroups, "--list", "billing")
		k.want(kafkaConsumerGroups, "--describe --group billing", "billing orders 0 10 10 0 "+member, "billing orders 1 10 10 0 "+member)
	}
	k.want(kafkaConsumerGroups, "--list --type", "billing Classic")
	stop()

	k.produce(5)
	k.startConsumer("billing", consumerProtocol)
	k.awaitCommitted("billing", 15)
	k.want(kafkaConsumerGroups, "--list --type --state", "billing Consumer Stable")
	k.want(kafkaConsumerGroups, "--describe --group billing", "billing orders 0 15 15 0 "+member, "billing orders 1 15 15 0 "+member)
	k.want(kafkaConsumerGroups, "--describe --group billing --state", `billing \S+:\d+\s*\(\d+\) uniform Stable 1`)
}
