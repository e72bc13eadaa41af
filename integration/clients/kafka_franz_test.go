package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// franzTests are the tests of franz-go's package kgo that need only what the Kafka port serves.
var franzTests = []string{
	"TestAddRemovePartitions", "TestDirectPartitionPurge", "TestGroupETL", "TestGroupSimple", "TestHookPollStart",
	"TestIssue325", "TestIssue337", "TestIssue434", "TestIssue523", "TestIssue769", "TestIssue810", "TestIssue831", "TestIssue865",
	"TestPauseIssue489", "TestPauseIssueOct2023",
}

// TestKafkaFranzSuite runs franz-go's own tests against a node, in the version that go.mod pins. It leaves out their
// variants for the group protocol of KIP-848.
func TestKafkaFranzSuite(t *testing.T) {
	harness.LongCase(t)
	const kgo = "github.com/twmb/franz-go/pkg/kgo"
	binary := filepath.Join(t.TempDir(), "kgo.test")
	run(t, ".", "go", "test", "-c", "-vet=off", "-o", binary, kgo)
	n := harness.Start(t, harness.WithKafka)

	suite := exec.CommandContext(t.Context(), binary, "-test.v", "-test.timeout=10m", "-test.parallel=4",
		"-test.run=^("+strings.Join(franzTests, "|")+")$", "-test.skip=/.*/848")
	suite.Env = append(os.Environ(), "KGO_SEEDS="+n.Kafka, "KGO_TEST_RF=1", "KGO_TEST_RECORDS=2000")
	out, err := suite.CombinedOutput()
	if err != nil {
		t.Errorf("the suite has failed: %v", err)
	}
	for _, name := range franzTests {
		if !strings.Contains(string(out), "\n--- PASS: "+name+" (") {
			t.Errorf("%s has not passed", name)
		}
	}
	for line := range strings.Lines(string(out)) {
		if t.Failed() || strings.HasPrefix(strings.TrimSpace(line), "--- ") {
			t.Log(strings.TrimRight(line, "\n"))
		}
	}
}
