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
	for cause, warns := range map[error]bool{net.ErrClosed: false, syscall.ENETUNREACH: true} {
		var out strings.Builder
		log := newThrottledLog(hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Info}))
		log.Printf("[ERR] memberlist: Failed to send ack: %s from=127.0.0.1:7946", &net.OpError{Op: "write", Net: "udp", Err: cause})
		if strings.Contains(out.String(), "[WARN]") != warns {
			t.Errorf("%v: logged %q", cause, out.String())
		}
	}
}
