//go:build cases

package operations

import (
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// This file checks the output of the commands that need more than the single node of
// cmd/millrace's scripts. TestEveryCommandHasAnOutputTest reads the calls of prints.

// prints runs a command line, which must succeed with an output that matches pattern.
func prints(t *testing.T, node *harness.Node, line, pattern string) {
	t.Helper()
	wantOutput(t, node.StartCommand(t, nil, strings.Fields(line)[1:]...), 0, pattern)
}

func TestOutputs_cluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n := c.Named("n1")
	prints(t, n, "millrace check quorum n3", "n3 may be stopped")
	n2 := rig.GetJSON[admin.Cluster](t, n, "/api/v1/cluster").Members[1]
	prints(t, n, "millrace cluster join "+n2.Addresses["node"], "is n2, of the same cluster")
	prints(t, n, "millrace stream create s --replicas 1 --leader-locator client-local", "^created s")
	prints(t, n, "millrace replica add s n2 --wait", `n1 +leads.*\nn2 +follows`)
	prints(t, n, "millrace replica move s n2 n3 --wait", `n1 +leads[^\n]*\nn3 +follows`)
	prints(t, n, "millrace replica remove s n3 --yes --wait", `n1 +leads[^\n]*\n$`)
	prints(t, n, "millrace replica unpin s", "pin")
	prints(t, n, "millrace cluster remove n3 --yes", "^n3 is ")
	c.Named("n2").Kill()
	n.Kill()
	prints(t, n, "millrace cluster recover --i-understand-data-loss --data-dir "+n.DataDir, "Node n1 goes on alone.*1 kept")
}

func TestOutputs_clients(t *testing.T) {
	t.Parallel()
	secure := harness.StartSecure(t)
	n := secure.Node
	prints(t, n, "millrace check tls --insecure --warning 1h --critical 1h "+secure.StreamTLS, "clients +CN=localhost ")
	prints(t, n, "millrace stream create s", "^created s")
	if _, err := rig.Dial(t, n).Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Deliver: func(*client.Delivery) {},
		Properties: map[string]string{"name": "app", "single-active-consumer": "true"},
	}); err != nil {
		t.Fatal(err)
	}
	prints(t, n, "millrace consumer activate s app", `^GROUP .* ACTIVE .*\napp +s +- +1 +\S+ -> `)
	name := rig.GetJSON[admin.Across[admin.Connection]](t, n, "/api/v1/connections").Items[0].Name
	prints(t, n, "millrace connection close "+strings.Fields(name)[0], "^closed .* on dev\n")
}

func TestOutputs_bucket(t *testing.T) {
	t.Parallel()
	url := "file://" + t.TempDir()
	n := harness.Start(t, "--bucket-url", url, "--bucket-interval", "500ms")
	prints(t, n, "millrace stream create s", "^created s")
	rig.Eventually(t, "the stream is saved", func() bool { return strings.Contains(n.Run(t, "bucket", "status").Out, " saved ") })
	prints(t, n, "millrace bucket status", `STREAM .* UNSAVED.*\ns +/ +saved +0 `)
	prints(t, n, "millrace bucket check", `dev +file://\S+ +\d+ ms +ok`)
	prints(t, n, "millrace bucket verify s --read", `checked the keys of 1 stream, and read 1 object `)
	prints(t, n, "millrace bucket resume --dry-run", "nothing is halted, and the bucket matches the streams")
	n.Publish(t, "s", []byte("saved"))
	rig.Eventually(t, "the message is saved", func() bool { return n.Run(t, "bucket", "cat", url, "s").Out != "" })
	prints(t, n, "millrace bucket cat "+url+" s", `^saved\nnote: "s" is complete up to \S+\n$`)
	prints(t, n, "millrace bucket list "+url, `FOLDER .* COMPLETE UP TO.*\nfile://\S+ +\S+ \S+ +1 `)
	prints(t, n, "millrace bucket list --streams "+url, `\ns +/ +\w{16} +0 +1 `)
	prints(t, n, "millrace bucket off --yes", "forgot file://.* uploads begin again in a new folder")
}

func TestOutputs_start(t *testing.T) {
	t.Parallel()
	printsAtStart(t, "millrace dev", `millrace is ready after .*: streams 127.0.0.1:\d+ .*try: millrace stream create`)
	printsAtStart(t, "millrace server", `millrace is ready after .*: streams 127.0.0.1:\d+ .*try: millrace stream create`)
}

// printsAtStart starts a node, stops it when it is ready, and matches pattern against its output.
func printsAtStart(t *testing.T, line, pattern string) {
	t.Helper()
	const free = "127.0.0.1:0"
	c := harness.StartCommand(t, nil, strings.Fields(line)[1], "--data-dir", t.TempDir(),
		"--stream-addr", free, "--http-addr", free, "--management-addr", free, "--node-addr", free)
	rig.Eventually(t, "the node is ready", func() bool { return strings.Contains(c.Out()+c.Err(), "ready") })
	c.Signal(syscall.SIGTERM)
	wantOutput(t, c, 0, pattern)
}
