package clients

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

var springTopic = managedTopic{name: "orders", partitions: 2, configs: map[string]string{"retention.ms": "86400000", "compression.type": "zstd"}}

func installSpringAdmin(t *testing.T) program {
	needKafkaTools(t)
	spring := countingClientNamed("kafka-spring").language
	spring.name = "kafka-spring-admin"
	return spring.install(t)
}

// deploySpring starts two instances that declare a topic at the same moment. It returns the output of each, which
// has only the errors that Spring has logged and the program's last line.
func deploySpring(c managedCluster, p program, user string, topic managedTopic, env ...string) (outputs []string) {
	c.t.Helper()
	p.env = append(c.env(user), "TOPIC="+topic.name, fmt.Sprint("PARTITIONS=", topic.partitions), "CONFIGS="+topic.configList())
	instances := []*process{p.start(c.t, "the first instance", env...), p.start(c.t, "the second instance", env...)}
	for _, instance := range instances {
		instance.expect("waiting")
	}
	for _, instance := range instances {
		_, err := fmt.Fprintln(instance.input)
		harness.Must(c.t, err)
	}
	for _, instance := range instances {
		lines := []string{instance.next()}
		for !strings.HasPrefix(lines[len(lines)-1], "end: ") {
			lines = append(lines, instance.next())
		}
		outputs = append(outputs, strings.Join(lines, "\n"))
	}
	return outputs
}

// wantSpringDeploys checks that both instances start without an error, and that the topic is then as declared.
func wantSpringDeploys(c managedCluster, p program, user string, topic managedTopic) {
	c.t.Helper()
	for _, output := range deploySpring(c, p, user, topic) {
		if output != "end: started" {
			c.t.Fatalf("an instance that declares %v printed:\n%s", topic, output)
		}
	}
	c.wantTopic(topic)
}

func TestKafkaSpringAdmin(t *testing.T) {
	p := installSpringAdmin(t)
	onKafkaAndMillrace(t, func(t *testing.T, c managedCluster) {
		wantSpringDeploys(c, p, taggedUser, springTopic)
		c.fill(springTopic, 0)
		// Spring throws if DescribeConfigs lacks a config that the topic has not declared so far.
		grown := springTopic.with(6, "retention.ms", "604800000", "segment.ms", "3600000", "flush.ms", "1000", "max.message.bytes", "2000000")
		wantSpringDeploys(c, p, taggedUser, grown)
		c.fill(grown, 2)
		wantSpringDeploys(c, p, taggedUser, grown)
		c.wantRecords("orders", 0, 0, 0, 0, 0, 0)
	})
}

// An application that has sent these calls in vain so far must go on starting, and must still change nothing.
func TestKafkaSpringAdmin_withoutTheTag(t *testing.T) {
	p := installSpringAdmin(t)
	c := manageMillrace(t)
	wantSpringDeploys(c, p, untaggedUser, springTopic)
	c.fill(springTopic, 0)
	wantSpringDeploys(c, p, untaggedUser, springTopic)
	shorter := springTopic.with(2, "retention.ms", "1000")
	for _, topic := range []managedTopic{shorter, springTopic.with(4)} {
		for _, output := range deploySpring(c, p, untaggedUser, topic) {
			wantParts(t, output, "Could not configure topics", "TopicAuthorizationException", "kafka-alter", "end: started")
		}
	}
	for _, output := range deploySpring(c, p, untaggedUser, shorter, "SPRING_KAFKA_ADMIN_FAILFAST=true") {
		wantParts(t, output, "kafka-alter", "end: failed")
	}
	c.wantTopic(springTopic)
	c.wantRecords("orders", 0, 0)
}
