package peers

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

const kafkaVersion = "4.4.0"

func hasJava() error {
	for _, program := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("it needs Java 17 and Maven: %w", err)
		}
	}
	return nil
}

// kafkaClassPath fetches the broker's jars into build/.
var kafkaClassPath = sync.OnceValues(func() (string, error) {
	dir, err := filepath.Abs("../../build/kafka-" + kafkaVersion)
	if err != nil {
		return "", err
	}
	out, err := exec.Command("mvn", "-B", "-q", "-f", "kafka/pom.xml", "dependency:copy-dependencies",
		"-Dkafka.version="+kafkaVersion, "-DoutputDirectory="+dir, "-DexcludeArtifactIds=log4j-slf4j-impl").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("fetch Kafka: %w\n%s", err, out)
	}
	return filepath.Join(dir, "*"), nil
})

const kafkaSettings = `process.roles=broker,controller
node.id=%d
log.dirs=%s
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
offsets.topic.replication.factor=%d
`

func startKafka(t *testing.T, run *run, s *subject) *broker {
	b := startKafkaWith(t, s.nodes, "")
	run.versions["Kafka"] = kafkaVersion
	return b
}

// startKafkaWith starts nodes that are both brokers and controllers, with the heap of Kafka's own start script.
func startKafkaWith(t *testing.T, nodes int, moreSettings string) *broker {
	classPath, err := kafkaClassPath()
	check(t, err)
	b := new(broker)
	var controllers, voters []string
	for id := range nodes {
		b.addrs = append(b.addrs, loopback(freePort(t)))
		controllers = append(controllers, loopback(freePort(t)))
		voters = append(voters, fmt.Sprintf("%d@%s", id, controllers[id]))
	}
	for id := range nodes {
		dir := t.TempDir()
		data, settings := filepath.Join(dir, "data"), filepath.Join(dir, "server.properties")
		text := fmt.Appendf([]byte(moreSettings), kafkaSettings, id, data, b.addrs[id], controllers[id], strings.Join(voters, ","), nodes)
		check(t, os.WriteFile(settings, text, 0o600))
		format := exec.Command("java", "-cp", classPath, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", "cGVlcnMta2Fma2EtMDAwMQ", "-c", settings)
		if out, err := format.CombinedOutput(); err != nil {
			t.Fatalf("format Kafka's storage: %v\n%s", err, out)
		}
		cmd := exec.Command("java", "-cp", classPath, "-Xms1g", "-Xmx1g", "kafka.Kafka", settings)
		logTo(t, cmd, fmt.Sprint("kafka-", id))
		startProcess(t, cmd)
		b.pids = append(b.pids, cmd.Process.Pid)
		b.dataDir = cmp.Or(b.dataDir, data)
	}
	probe, err := kgo.NewClient(kgo.SeedBrokers(b.addrs...))
	check(t, err)
	defer probe.Close()
	b.awaitStart(t, func() error { return probe.Ping(t.Context()) })
	return b
}
