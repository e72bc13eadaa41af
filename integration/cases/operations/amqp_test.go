//go:build cases

package operations

import (
	"net"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/node/config"
)

// If the AMQP port is in use, dev says so and starts without it. A port that a flag names must be
// free.
func TestAMQP_devTakesItsPortIfFree(t *testing.T) {
	if dev, server := config.Dev(), config.Server(); dev.AMQPAddr+dev.AMQPTLSAddr+server.AMQPAddr+server.AMQPTLSAddr != "" {
		t.Error("a default configuration opens an AMQP port")
	}
	taken, err := net.Listen("tcp", "127.0.0.1:5672")
	if err != nil {
		t.Skipf("another program has the port: %v", err)
	}
	defer taken.Close()
	dev := func(args ...string) *harness.Command {
		const free = "127.0.0.1:0"
		return harness.StartCommand(t, nil, append([]string{
			"dev", "--data-dir", t.TempDir(), "--stream-addr", free, "--http-addr", free, "--management-addr", free, "--node-addr", free, "--gossip-addr", free,
		}, args...)...)
	}
	wantReady := func(text string) {
		t.Helper()
		c := dev()
		rig.Eventually(t, "dev is ready", func() bool { return strings.Contains(c.Out(), "try:") })
		if !strings.Contains(c.Out(), text) {
			t.Errorf("the ready line lacks %q: %s", text, c.Out())
		}
	}
	wantReady("no AMQP, because localhost:5672 is in use")
	if c := dev("--amqp-addr", "localhost:5672"); c.Wait(rig.UsableWithin) != 1 || !strings.Contains(c.Err(), "--amqp-addr localhost:0") {
		t.Errorf("with the flag, dev says %s%s", c.Out(), c.Err())
	}
	taken.Close()
	wantReady("· AMQP localhost:5672")
}
