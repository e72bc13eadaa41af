package peers

import (
	"cmp"
	"fmt"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
)

func hasJava() error {
	for _, program := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("it needs Java 25 and Maven: %w", err)
		}
	}
	return nil
}

func startKafka(t *testing.T, run *run, s *subject) *broker {
	b := startKafkaWith(t, s.nodes, "")
	run.versions["Kafka"] = harness.Kafka4
	return b
}

// startKafkaWith starts nodes that are both brokers and controllers, with the heap of Kafka's own start script.
func startKafkaWith(t *testing.T, nodes int, moreSettings string) *broker {
	b := new(broker)
	for id, n := range harness.PrepareKafka(t, harness.Kafka4, nodes, moreSettings) {
		cmd := n.Command("-Xms1g", "-Xmx1g")
		logTo(t, cmd, fmt.Sprint("kafka-", id))
		startProcess(t, cmd)
		b.addrs = append(b.addrs, n.Addr)
		b.pids = append(b.pids, cmd.Process.Pid)
		b.dataDir = cmp.Or(b.dataDir, n.DataDir)
	}
	probe, err := kgo.NewClient(kgo.SeedBrokers(b.addrs...))
	check(t, err)
	defer probe.Close()
	b.awaitStart(t, func() error { return probe.Ping(t.Context()) })
	return b
}
