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
func addPolicymaker(t *testing.T, n *harness.Node) []string {
	t.Helper()
	n.Request("PUT", "/api/v1/users/maker", map[string]any{"password": "secret", "tags": []string{"policymaker"}}).Want(t, 204)
	n.Request("PUT", "/api/v1/permissions/%2F/maker", map[string]string{"configure": ".*", "write": ".*", "read": ".*"}).Want(t, 204)
	return []string{"MILLRACE_USER=maker", "MILLRACE_PASSWORD=secret"}
}

// An old node may carry out a dry run, so the command must not even send that.
func TestCommand_refusesANodeBelowTheFloor(t *testing.T) {
	t.Parallel()
	n := harness.BelowFloor.Start(t)
	login := addPolicymaker(t, n)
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
	old.Run(t, append(addPolicymaker(t, old), "policy", "set", "week", "^orders", "--max-age", "7D")...).Want(0)
	n := harness.Start(t)
	addPolicymaker(t, n)
	for _, line := range []string{
		"stream create orders", "tracking set orders app 7 --yes", "tracking delete orders app --yes", "stream retention orders --max-age 30D --yes",
		"check stream orders", "replica balance", "status", "events", "user delete maker --yes", "stream delete orders --yes",
	} {
		old.Run(t, strings.Fields(line)...).Want(0)
		rig.Site{T: t, Node: n}.RunRelease(harness.LastRelease, line)
	}
}
