package rig

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// Command runs millrace against a node, and returns its exit code and all its output.
func Command(t testing.TB, n *harness.Node, args ...string) (exit int, output string) {
	t.Helper()
	return commandWithInput(t, n, "", args...)
}

func commandWithInput(t testing.TB, n *harness.Node, input string, args ...string) (exit int, output string) {
	t.Helper()
	path, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), path, args...)
	cmd.Env = append(os.Environ(), "MILLRACE_ADDR="+n.HTTP, "MILLRACE_STREAM="+n.Stream)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Errorf("millrace %q: %v", args, err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// CommandAt starts a command that connects to node.
func CommandAt(t *testing.T, node *harness.Node, in string, args ...string) *harness.Command {
	t.Helper()
	return harness.StartCommand(t, strings.NewReader(in), append([]string{"MILLRACE_ADDR=" + node.HTTP, "MILLRACE_STREAM=" + node.Stream}, args...)...)
}

// ExitFailed is the exit code of a node that does not start.
const ExitFailed = 1

// WantCommand runs a command line against a node, and checks the exit code and a part of the output.
func WantCommand(t *testing.T, n *harness.Node, line string, exit int, part string) {
	t.Helper()
	if code, out := Command(t, n, strings.Fields(line)...); code != exit || !strings.Contains(out, part) {
		t.Fatalf("millrace %s: want exit code %d and %q, got %d:\n%s", line, exit, part, code, out)
	}
}
