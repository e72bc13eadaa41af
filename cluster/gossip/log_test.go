package gossip

import (
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// A probe that is in flight when the node stops fails on the closed socket. Only other failures warn.
func TestLog_stopIsNoWarning(t *testing.T) {
	for _, row := range []struct {
		cause           error
		stopping, warns bool
	}{
		{net.ErrClosed, true, false},
		{net.ErrClosed, false, true}, // the guard has evicted a connection
		{syscall.ENETUNREACH, true, true},
	} {
		var out strings.Builder
		log := newThrottledLog(hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Info}), func() bool { return row.stopping })
		log.Printf("[ERR] memberlist: Failed to send ack: %s from=127.0.0.1:7946", &net.OpError{Op: "write", Net: "udp", Err: row.cause})
		if strings.Contains(out.String(), "[WARN]") != row.warns {
			t.Errorf("%v: logged %q", row, out.String())
		}
	}
}
