package clients

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	kafkaGuide        = "docs/kafka.md"
	kafkaGuideAddress = "localhost:9092"
)

func TestKafkaGuide_python(t *testing.T) {
	n := startForKafkaGuide(t)
	command := pythonOf(t, kafkaGuide, kafkaGuideAddress, n.Kafka)
	language{name: "kafka-librdkafka", build: pipInstall, command: command}.install(t).start(t, "the example").expect("customer-7 paid")
}

func TestKafkaGuide_java(t *testing.T) {
	n := startForKafkaGuide(t)
	source := rig.WriteFile(t, "Orders.java", codeOf(t, kafkaGuide, "java", kafkaGuideAddress, n.Kafka))
	command := slices.Concat(smallJVM, []string{"-cp", "lib/*", source})
	language{name: "kafka-java", build: mavenBuild, command: command}.install(t).start(t, "the example").expect("customer-7 paid")
}

// startForKafkaGuide starts a node with the Kafka settings of millrace dev --kafka.
func startForKafkaGuide(t *testing.T) *harness.Node {
	harness.LongCase(t)
	skipUnlessChosen(t, "kafka-applications")
	return harness.Start(t, harness.WithKafka, "--kafka-anonymous-user=guest", "--kafka-auto-create=on")
}
