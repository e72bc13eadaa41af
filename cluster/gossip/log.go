package gossip

import (
	"log"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/pace"
)

// throttledLog passes on one line of memberlist a second at most. Memberlist logs a line for
// every packet from a stranger.
type throttledLog struct {
	log      hclog.Logger
	lines    pace.Limiter
	stopping func() bool
}

func newThrottledLog(to hclog.Logger, stopping func() bool) *log.Logger {
	return log.New(&throttledLog{log: to, stopping: stopping}, "", 0)
}

func (h *throttledLog) Write(b []byte) (int, error) {
	line, level := splitLevel(string(b))
	if h.stopping() && strings.Contains(line, net.ErrClosed.Error()) { // the node has closed its own socket
		level = min(level, hclog.Debug)
	}
	if level < h.log.GetLevel() { // a hidden line must not suppress a visible one
		return len(b), nil
	}
	if dropped, ok := h.lines.Allow(time.Second); ok {
		h.log.Log(level, line, "others", dropped)
	}
	return len(b), nil
}

// splitLevel takes the level from the front of a line and lowers it. Most of memberlist's
// errors are about packets from strangers, which are no fault of this node.
func splitLevel(line string) (string, hclog.Level) {
	line = strings.TrimSpace(line)
	for mark, level := range map[string]hclog.Level{"[ERR]": hclog.Warn, "[WARN]": hclog.Info, "[INFO]": hclog.Debug, "[DEBUG]": hclog.Trace} {
		if rest, ok := strings.CutPrefix(line, mark); ok {
			return strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(rest), "memberlist:")), level
		}
	}
	return line, hclog.Debug
}
