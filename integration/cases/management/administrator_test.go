//go:build cases

package management

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestLogins_firstAdministrator(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "password", "\ufeffadmin\r\n")
	setting := "MILLRACE_BOOTSTRAP__ADMIN_PASSWORD_FILE=" + file
	m := manager{t, harness.Start(t, setting), "admin"}
	m.get("users", `[{"limits":{},"name":"admin","password_hash":"","tags":["administrator"]}]`)
	m.command(0, setting, "stream", "create", "orders") // as in the node's container
	m.node.Stop()
	harness.Must(t, os.Remove(file))
	m.node.Restart()
	m.get("queues/%2F/orders")
}

// The node with the lowest name lacks the setting, and would create guest.
func TestLogins_aNodeWithAnAdministratorFounds(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes[1:] {
		n.AddArgs("MILLRACE_BOOTSTRAP__ADMIN_PASSWORD=admin")
	}
	c.Restart(c.Nodes...)
	manager{t, c.Nodes[0], "admin"}.get("users", `[{"limits":{},"name":"admin","password_hash":"","tags":["administrator"]}]`)
}

// nginx forwards by HTTP/1.0 and adds no header, unless it is told otherwise.
func TestLogins_guestThroughAPlainProxy(t *testing.T) {
	t.Parallel()
	m := manager{t, harness.Start(t), "guest"}
	conn, err := net.Dial("tcp", strings.TrimPrefix(m.node.HTTP, "http://"))
	harness.Must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "GET /api/v1/users HTTP/1.0\r\nHost: 127.0.0.1\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n\r\n")
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	harness.Must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized {
		t.Errorf("guest is answered %d", res.StatusCode)
	}
}

func TestLogins_adviceOnGuest(t *testing.T) {
	t.Parallel()
	const advice = "guest still has its default password"
	m := manager{t, harness.StartCluster(t, 1).Nodes[0], "guest"}
	rig.Eventually(t, "the log gives the advice", func() bool { return strings.Contains(m.node.Log(), advice) })
	if said := m.command(0, "status"); !strings.Contains(said, advice) {
		t.Fatalf("status gives no advice:\n%s", said)
	}
	rig.AwaitProblem(t, m.node, "guest_password").Names("user passwd")
	m.command(0, "MILLRACE_NEW_PASSWORD=other", "user", "passwd", "guest")
	if said := m.command(0, "MILLRACE_PASSWORD=other", "status"); strings.Contains(said, advice) {
		t.Errorf("the advice stays:\n%s", said)
	}
}

// In the image, RabbitMQ's variable for the user needs a password, but only for a new cluster.
func TestFirstAdministrator_ofRabbitMQWithoutPassword(t *testing.T) {
	t.Setenv("RABBITMQ_DEFAULT_USER", "app")
	n := harness.Start(t)
	n.Stop()
	n.AddArgs("MILLRACE_IMAGE=server")
	n.Restart()
	n.Stop()
	n.DataDir = t.TempDir()
	for range 2 {
		if n.TryRestart() == nil || !strings.Contains(n.LogSinceStart(), "set RABBITMQ_DEFAULT_PASS") {
			t.Fatal("the first start is not refused")
		}
	}
}
