package peers

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/replication/link"
)

func hasJava() error {
	for _, program := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("it needs Java 25 and Maven: %w", err)
		}
	}
	return nil
}

// kafkaSecureSettings take a file with the key and its certificate, and let SCRAM users log in.
const kafkaSecureSettings = `ssl.keystore.type=PEM
ssl.keystore.location=%s
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
`

// startKafka starts a cluster for one row, or returns the single node that lasts for the whole run. Java compiles as
// it runs, so that node is as fast as one in production. Each row deletes its topics.
func startKafka(t *testing.T, run *run, s *subject) *broker {
	run.versions["Kafka"] = harness.Kafka4
	owner := run.t
	if s.nodes > 1 {
		owner = t
	}
	if run.kafkas[owner] == nil {
		run.kafkas[owner] = startSecureKafka(owner, s.nodes)
	}
	return new(*run.kafkas[owner])
}

// startSecureKafka adds listeners for TLS and for SCRAM to a single node.
func startSecureKafka(t *testing.T, size int) *broker {
	const deleteAtOnce = "log.segment.delete.delay.ms=0\nlog.initial.task.delay.ms=0\n" // and not during a later row
	if size > 1 {
		return startKafkaWith(t, size, deleteAtOnce)
	}
	authority, err := link.NewAuthority("peers", time.Now(), 24*time.Hour)
	check(t, err)
	pair, err := authority.IssueServer([]string{"localhost"}, time.Now(), 24*time.Hour)
	check(t, err)
	keyFile := filepath.Join(t.TempDir(), "tls.pem")
	check(t, os.WriteFile(keyFile, slices.Concat(pair.KeyPEM, pair.CertPEM), 0o600))
	nodes := harness.PrepareKafka(t, harness.Kafka4, 1, deleteAtOnce+fmt.Sprintf(kafkaSecureSettings, keyFile))
	addrs := nodes[0].AddListeners(t, "SSL", "SASL_PLAINTEXT")
	b := runKafka(t, nodes)
	b.tlsAddr, b.scramAddr = addrs[0], addrs[1]
	b.tls = (&harness.SecureNode{Authority: authority}).Client(t, "")
	return b
}

func startKafkaWith(t *testing.T, nodes int, moreSettings string) *broker {
	return runKafka(t, harness.PrepareKafka(t, harness.Kafka4, nodes, moreSettings))
}

// runKafka starts nodes that are both brokers and controllers, with the heap of Kafka's own start script.
func runKafka(t *testing.T, nodes []harness.KafkaNode) *broker {
	b := new(broker)
	for id, n := range nodes {
		cmd := n.Command("-Xms1g", "-Xmx1g")
		logTo(t, cmd, fmt.Sprintf("kafka-%d-of-%d", id+1, len(nodes)))
		startProcess(t, cmd)
		b.addrs = append(b.addrs, n.Addr)
		b.pids = append(b.pids, cmd.Process.Pid)
		b.dataDir = cmp.Or(b.dataDir, n.DataDir)
	}
	for _, addr := range b.addrs {
		probe, err := kgo.NewClient(kgo.SeedBrokers(addr))
		check(t, err)
		b.awaitStart(t, func() error { return probe.Ping(t.Context()) })
		probe.Close()
	}
	return b
}

// compilerTime returns the CPU time that Java's compilers have taken in some processes. It is 0 for other programs.
func compilerTime(pids []int) (used time.Duration) {
	const tick, userField, systemField = 10 * time.Millisecond, 11, 12
	for _, pid := range pids {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
		for _, file := range files {
			text, _ := os.ReadFile(file) // a thread may have ended
			if _, rest, isCompiler := strings.Cut(string(text), " CompilerThre) "); isCompiler {
				for _, field := range strings.Fields(rest)[userField : systemField+1] {
					ticks, _ := strconv.Atoi(field)
					used += time.Duration(ticks) * tick
				}
			}
		}
	}
	return used
}
