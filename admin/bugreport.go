package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/node/config"
)

// DiagnosisPath serves one part of a bug report from any node. So one address is enough to ask all.
const DiagnosisPath = "/api/v1/diagnosis"

const settingsPath = "/peer/settings"

// diagnosisParts names the call behind each part. None may show a secret or a message. That rules
// out traces, and the stacks with debug=2, which have the functions' arguments.
var diagnosisParts = map[string]string{
	"status.json":        "/api/v1/status",
	"settings.json":      settingsPath,
	"metrics.txt":        "/metrics",
	"stream-metrics.txt": "/metrics/streams",
	"goroutines.txt":     "/debug/pprof/goroutine?debug=1",
	"heap.pprof":         "/debug/pprof/heap",
	"cpu.pprof":          "/debug/pprof/profile?seconds=1",
}

// DiagnosisParts lists the parts that each node has. They are named like files.
func DiagnosisParts() []string { return slices.Sorted(maps.Keys(diagnosisParts)) }

// settingsRoute serves this node's settings. It is for peers only.
func settingsRoute(c *config.Config) Route {
	return NewRoute("GET", settingsPath, Administrator, func(*Request) (any, error) { return c.Shown(), nil })
}

func (p *Peers) diagnosis(r *Request) (any, error) {
	target, ok := diagnosisParts[r.Query("part")]
	if !ok {
		return nil, fmt.Errorf("%w: part must be one of %s", ErrBadQuery, strings.Join(DiagnosisParts(), ", "))
	}
	node := cmp.Or(r.Query("node"), p.self)
	if node != p.self {
		if err := cmp.Or(checkMember(r.View, node), p.checkUp(node)); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	answer, err := p.send(ctx, node, &PeerRequest{Method: http.MethodGet, Target: target, User: r.User})
	switch {
	case err != nil:
		return nil, err
	case answer.Status != http.StatusOK:
		return nil, fmt.Errorf("node %s answers %d: %.200s", node, answer.Status, strings.TrimSpace(string(answer.Body)))
	}
	return document("application/octet-stream", answer.Body), nil
}
