package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/nettest"
)

// The releases of Apache Kafka that tests compare Millrace with. They need Java 25 and Maven.
const (
	Kafka4 = "4.4.0"
	Kafka3 = "3.9.1" // the last line with the request versions that Kafka 4 has dropped
)

// A KafkaNode is a node of Apache Kafka that is both broker and controller. Its storage is formatted, and its
// caller starts it.
type KafkaNode struct {
	Addr, DataDir string

	classPath, settings, listeners string
}

// AddListeners gives a node that has not started a further listener for each security protocol, and returns their
// addresses.
func (n KafkaNode) AddListeners(t testing.TB, protocols ...string) (addrs []string) {
	t.Helper()
	listeners, protocolMap := n.listeners, "CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT"
	for i, protocol := range protocols {
		addrs = append(addrs, nettest.FreeAddress(t))
		listeners += fmt.Sprintf(",%s://%s", protocol, addrs[i])
		protocolMap += fmt.Sprintf(",%s:%[1]s", protocol)
	}
	text, err := os.ReadFile(n.settings)
	Must(t, err)
	Must(t, os.WriteFile(n.settings, fmt.Appendf(text, "\nlisteners=%s\nlistener.security.protocol.map=%s\n", listeners, protocolMap), 0o600))
	return addrs
}

// Command returns the command that runs the node, with options for the Java virtual machine.
func (n KafkaNode) Command(options ...string) *exec.Cmd {
	return n.java(options, "kafka.Kafka", n.settings)
}

func (n KafkaNode) java(options []string, args ...string) *exec.Cmd {
	return exec.Command("java", slices.Concat(options, []string{"-cp", n.classPath}, args)...)
}

// KafkaLogins returns the settings that make clients log in with SASL PLAIN. It knows guest, and the further users
// whose names and passwords are given in turn.
func KafkaLogins(users ...string) string {
	settings := `listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.clients.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  username="guest" password="guest" user_guest="guest"`
	for user := range slices.Chunk(users, 2) {
		settings += fmt.Sprintf(" user_%s=%q", user[0], user[1])
	}
	return settings + ";\n"
}

// kafkaSettings come first, so that a caller's settings override them.
const kafkaSettings = `process.roles=broker,controller
node.id=%d
log.dirs=%s
listeners=%s
listener.security.protocol.map=CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=CLIENTS
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
offsets.topic.replication.factor=%d
`

// PrepareKafka prepares a cluster of a release of Apache Kafka. Its nodes have the ids 0, 1 and so on.
func PrepareKafka(t testing.TB, version string, size int, settings string) []KafkaNode {
	t.Helper()
	classPath := KafkaClassPath(t, version)
	var controllers, voters []string
	for id := range size {
		controllers = append(controllers, nettest.FreeAddress(t))
		voters = append(voters, fmt.Sprint(id, "@", controllers[id]))
	}
	var nodes []KafkaNode
	for id := range size {
		dir := t.TempDir()
		n := KafkaNode{Addr: nettest.FreeAddress(t), DataDir: filepath.Join(dir, "data"), classPath: classPath, settings: filepath.Join(dir, "server.properties")}
		n.listeners = fmt.Sprintf("CLIENTS://%s,CONTROLLER://%s", n.Addr, controllers[id])
		text := fmt.Sprintf(kafkaSettings, id, n.DataDir, n.listeners, strings.Join(voters, ","), size) + settings
		Must(t, os.WriteFile(n.settings, []byte(text), 0o600))
		format := n.java([]string{"-XX:TieredStopAtLevel=1"}, "kafka.tools.StorageTool", "format", "-t", "cGVlcnMta2Fma2EtMDAwMQ", "-c", n.settings)
		if out, err := format.CombinedOutput(); err != nil {
			t.Fatalf("format Kafka's storage: %v\n%s", err, out)
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// KafkaClassPath returns the jars of a release of Apache Kafka, with its Java client.
func KafkaClassPath(t testing.TB, version string) string {
	t.Helper()
	classPath, err := fetchKafka(version)
	Must(t, err)
	return classPath
}

// fetchKafka downloads the broker's jars into the build folder, and returns their class path.
func fetchKafka(version string) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	dir, err := buildInTurn(root, "kafka-"+version, func(to string) error {
		pom := filepath.Join(root, "integration", "harness", "testdata", "kafka-pom.xml")
		out, err := exec.Command("mvn", "-B", "-q", "-f", pom, "dependency:copy-dependencies",
			"-Dkafka.version="+version, "-DoutputDirectory="+to, "-DexcludeArtifactIds=log4j-slf4j-impl").CombinedOutput()
		if err != nil {
			return fmt.Errorf("fetch Kafka %s, which needs Java 25 and Maven: %w\n%s", version, err, out)
		}
		return nil
	})
	return filepath.Join(dir, "*"), err
}
