package peers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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
node.id=1
log.dirs=%s/data
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[3]s
`

func startKafka(t *testing.T, run *run, _ *subject) *broker {
	b := startKafkaWith(t, "")
	run.versions["Kafka"] = kafkaVersion
	return b
}

// startKafkaWith starts one node that is both broker and controller, with the heap of Kafka's own start script.
func startKafkaWith(t *testing.T, moreSettings string) *broker {
	classPath, err := kafkaClassPath()
	check(t, err)
	dir, addr := t.TempDir(), loopback(freePort(t))
	settings := filepath.Join(dir, "server.properties")
	check(t, os.WriteFile(settings, fmt.Appendf([]byte(moreSettings), kafkaSettings, dir, addr, loopback(freePort(t))), 0o600))
	format := exec.Command("java", "-cp", classPath, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", "cGVlcnMta2Fma2EtMDAwMQ", "-c", settings)
	if out, err := format.CombinedOutput(); err != nil {
		t.Fatalf("format Kafka's storage: %v\n%s", err, out)
	}
	cmd := exec.Command("java", "-cp", classPath, "-Xms1g", "-Xmx1g", "kafka.Kafka", settings)
	logTo(t, cmd, "kafka")
	startProcess(t, cmd)
	b := &broker{driver: kafkaDriver{}, addrs: []string{addr}, pids: []int{cmd.Process.Pid}}
	probe, err := kgo.NewClient(kgo.SeedBrokers(addr))
	check(t, err)
	defer probe.Close()
	b.awaitStart(t, func() error { return probe.Ping(t.Context()) })
	return b
}
