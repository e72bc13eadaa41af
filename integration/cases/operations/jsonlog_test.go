//go:build cases

package operations

import (
	"encoding/json"
	"net"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func wantJSONLines(t *testing.T, log string, texts ...string) {
	t.Helper()
	for line := range strings.Lines(log) {
		var entry map[string]any
		if err := json.Unmarshal([]byte(line), &entry); err != nil || entry["@timestamp"] == nil || entry["@level"] == nil || entry["@message"] == nil {
			t.Errorf("not a JSON log entry (%v): %s", err, line)
		}
	}
	for _, text := range texts {
		if !strings.Contains(log, text) {
			t.Errorf("the log lacks %q:\n%s", text, log)
		}
	}
}

// The nodes' logs hold standard output and standard error, from the start to the exit.
func TestJSONLog_everyLineOfACluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--log-format", "json", "--log-level", "trace")
	c.Nodes[0].Run(t, "stream", "create", `"orders"`).Want(0)
	logs := func() string { return c.Nodes[0].Log() + c.Nodes[1].Log() + c.Nodes[2].Log() }
	cluster := rig.GetJSON[admin.Cluster](t, c.Nodes[0], "/api/v1/cluster")
	rig.Eventually(t, "the gossip library logs a line", func() bool {
		if conn, err := net.Dial("tcp", cluster.Members[0].Addresses["gossip"]); err == nil {
			_, _ = conn.Write([]byte("hello")) // the node logs what it can't understand
			_ = conn.Close()
		}
		return strings.Contains(logs(), `"others":`)
	})
	c.Nodes[2].Stop()
	const fromRaft = "entering leader state"
	wantJSONLines(t, logs(), fromRaft, `"@module":"millrace.gossip"`, "is ready after", `"stream":"\"orders\""`, `"@message":"stopping"`)
}

func TestJSONLog_failedStart(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	const free = "127.0.0.1:0"
	c := harness.StartCommand(t, nil, "dev", "--log-format", "json", "--log-level", "off", "--data-dir", t.TempDir(),
		"--stream-addr", taken.Addr().String(), "--http-addr", free, "--management-addr", free, "--node-addr", free, "--gossip-addr", free)
	if code := c.Wait(rig.UsableWithin); code != 1 {
		t.Errorf("exit code %d", code)
	}
	wantJSONLines(t, c.Out()+c.Err(), `"@level":"error"`, "the node does not start", `"why":`, `"try":[`)
}
