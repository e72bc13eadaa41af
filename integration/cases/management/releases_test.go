//go:build cases

package management

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// addPolicymaker adds a user who may change policies, but may not read the node's status. It returns the user's login.
func addPolicymaker(s rig.Site, with *harness.Release) []string {
	s.T.Helper()
	s.RunRelease(with, "user add maker --tags policymaker")
	s.RunRelease(with, "permission set maker --configure .* --write .* --read .*")
	return []string{"MILLRACE_USER=maker", "MILLRACE_PASSWORD=" + rig.SourcePassword}
}

// An old node may carry out a dry run, so the command must not even send that.
func TestCommand_refusesANodeBelowTheFloor(t *testing.T) {
	t.Parallel()
	n := harness.BelowFloor.Start(t)
	login := addPolicymaker(rig.Site{T: t, Node: n}, harness.BelowFloor)
	for _, args := range [][]string{
		{"user", "delete", "maker"},
		{"user", "delete", "maker", "--yes"},
		{"stream", "create", "orders"},
		append(login, "policy", "set", "week", "^orders", "--max-age", "7D"),
		{"backup", t.TempDir()},
	} {
		n.Run(t, args...).Want(terminal.Failed, "a release before "+harness.LastRelease.Name, "upgrade the cluster first")
	}
	n.Run(t, "user", "list").Want(0, "maker")
	for _, kind := range []string{"stream", "policy"} {
		if names := n.Run(t, kind, "list", "-o", "name").Want(0); names != "" {
			t.Errorf("the refused commands have created the %s %s", kind, names)
		}
	}
}

// Commands and nodes are upgraded at different times.
func TestCommand_besideTheLastRelease(t *testing.T) {
	t.Parallel()
	old := harness.LastRelease.Start(t)
	login := addPolicymaker(rig.Site{T: t, Node: old}, harness.LastRelease)
	old.Run(t, append(login, "policy", "set", "week", "^orders", "--max-age", "7D")...).Want(0)
	current := rig.Site{T: t, Node: harness.Start(t)}
	addPolicymaker(current, harness.LastRelease)
	for _, line := range []string{
		"stream create orders", "tracking set orders app 7 --yes", "tracking delete orders app --yes", "stream retention orders --set max-age=30D --yes",
		"check stream orders", "replica balance", "status", "events", "user delete maker --yes", "stream delete orders --yes",
	} {
		old.Run(t, strings.Fields(line)...).Want(0)
		current.RunRelease(harness.LastRelease, line)
	}
}
