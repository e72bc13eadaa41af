//go:build cases

package management

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

func TestManagement_noEditLocksTheAdministratorOut(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	before := m.get("definitions")
	m.want(204, "PUT users/guest", m.get("users/guest"))
	m.want(204, "PUT users/guest", `{"tags": "administrator", "password_hash": "", "hashing_algorithm": "rabbit_password_hashing_sha256"}`)
	m.want(400, "PUT users/guest", `{"password": "other"}`, "tags")
	m.get("definitions", before)

	m.want(201, "PUT users/robot", `{"tags": "administrator"}`) // it has no password
	m.want(412, "DELETE users/guest", "", "last administrator")
	m.want(412, "PUT users/guest", `{"tags": "monitoring"}`)
	m.command(7, "user", "passwd", "guest", "--no-password")
	m.command(7, "user", "tags", "guest")
	m.command(7, "user", "delete", "guest", "--yes")

	m.command(0, "MILLRACE_NEW_PASSWORD=forgotten", "user", "passwd", "guest")
	m.want(401, "GET whoami", "")
	if said := m.command(1, "MILLRACE_NEW_PASSWORD=x", "user", "reset", "root", "--data-dir", m.node.DataDir); !strings.Contains(said, `["guest" "robot"]`) {
		t.Errorf("the reset of an unknown user does not name the administrators: %s", said)
	}
	m.command(0, "MILLRACE_NEW_PASSWORD=guest", "user", "reset", "guest", "--data-dir", m.node.DataDir)
	m.get("whoami", `"tags":["administrator"]`)
}
