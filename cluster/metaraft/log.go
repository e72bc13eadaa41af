package metaraft

import (
	"strings"

	"github.com/hashicorp/go-hclog"
)

// quietLog lowers the level of the library's lines. Raft warns about ordinary events, such as
// elections and lagging nodes. Millrace warns about their consequences instead: a node that
// does not answer, or a lost majority.
type quietLog struct{ hclog.Logger }

func (r *Raft) raftLogger() hclog.Logger { return quietLog{r.config.Log} }

// routine lists the errors that raft repeats for as long as another node is down.
var routine = []string{"failed to heartbeat", "failed to appendEntries", "failed to make requestVote", "failed to make requestPreVote",
	"failed to start pipeline", "failed to decode incoming command", "failed to accept connection", "failed to install snapshot", "failed to flush response"}

func (c quietLog) Error(message string, pairs ...any) {
	for _, r := range routine {
		if strings.HasPrefix(message, r) {
			c.Logger.Debug(message, pairs...)
			return
		}
	}
	c.Logger.Error(message, pairs...)
}

func (c quietLog) Named(name string) hclog.Logger      { return quietLog{c.Logger.Named(name)} }
func (c quietLog) With(pairs ...any) hclog.Logger      { return quietLog{c.Logger.With(pairs...)} }
func (c quietLog) ResetNamed(name string) hclog.Logger { return quietLog{c.Logger.ResetNamed(name)} }
func (c quietLog) Info(message string, pairs ...any)   { c.Logger.Debug(message, pairs...) }
func (c quietLog) Warn(message string, pairs ...any)   { c.Logger.Debug(message, pairs...) }
