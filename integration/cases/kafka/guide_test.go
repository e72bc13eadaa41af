//go:build cases

package kafka

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The shell blocks of the guide, and of the page on applications, run in their order, and only the address is replaced.
func TestGuide_commandsRunAsWritten(t *testing.T) {
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip("install kcat, as .ci/run does")
	}
	n, _ := start(t)
	guide, err := os.ReadFile("../../../docs/kafka.md")
	harness.Must(t, err)
	applications, err := os.ReadFile("../../../docs/reference/kafka-applications.md")
	harness.Must(t, err)
	binary, err := harness.Binary()
	harness.Must(t, err)
	dir := t.TempDir()
	harness.Must(t, os.Symlink(binary, filepath.Join(dir, "millrace")))

	outputs := []string{"customer-7:paid\n", "paid\n", "billing in /:", `topic "payments" with 6 partitions`, "terraform in /:", "connect in /:", "registry in /:", "tally in /:"}
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(guide)+string(applications), -1)
	same(t, "the guide's shell blocks", len(blocks), len(outputs))
	for i, block := range blocks {
		shell := exec.CommandContext(bounded(t), "sh", "-ec", strings.ReplaceAll(block[1], "localhost:9092", n.Kafka))
		shell.Dir = dir
		shell.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "KCAT_CONFIG="+os.DevNull, "MILLRACE_ADDR="+n.HTTP, "MILLRACE_STREAM="+n.Stream)
		out, err := shell.CombinedOutput()
		if err != nil || !strings.Contains(string(out), outputs[i]) {
			t.Fatalf("%s(%v) lacks %q:\n%s", block[1], err, outputs[i], out)
		}
	}
}

// The guide's minute is shortened, and the test does the work of Kafka's own tool, which needs Java.
func TestGuide_compaction(t *testing.T) {
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip("install kcat, as .ci/run does")
	}
	n, c := start(t, "--retention-interval=200ms")
	guide := strings.NewReplacer("localhost:9092", n.Kafka, "=60000", "=4000").Replace(string(rig.ReadFile(t, "../../../docs/compaction.md")))
	steps := regexp.MustCompile("(?m)^\\$ (.*)\n((?:[^$`].*\n)*)").FindAllStringSubmatch(guide, -1)
	same(t, "the guide's commands", len(steps), 4)
	var configs []string
	for _, config := range regexp.MustCompile(`--config (\S+)`).FindAllStringSubmatch(steps[0][1], -1) {
		configs = append(configs, config[1])
	}
	c.create("customers", 1, configs...)
	for _, step := range steps[1:] {
		rig.Retry(t, hangs, func() error {
			shell := exec.CommandContext(bounded(t), "sh", "-ec", step[1])
			shell.Env = append(os.Environ(), "KCAT_CONFIG="+os.DevNull)
			if out, err := shell.Output(); err != nil || string(out) != step[2] {
				return fmt.Errorf("%s (%v) prints\n%sbut the guide shows\n%s", step[1], err, out, step[2])
			}
			return nil
		})
	}
}
