package rig

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// ExitFailed is the exit code of a node that does not start.
const ExitFailed = 1

// WantCommand is Node.Run and Want for a command that is written as one line.
func WantCommand(t *testing.T, n *harness.Node, line string, exit int, part string) {
	t.Helper()
	n.Run(t, strings.Fields(line)...).Want(exit, part)
}

// WantData runs a command that must succeed, and whose output shows that an invariant holds.
func WantData(t *testing.T, n *harness.Node, invariant, line, part string) {
	t.Helper()
	n.Run(t, strings.Fields(line)...).WantData(invariant, part)
}
