package remote

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// candidates are the nodes that a command may ask.
type candidates struct {
	nodes  []string // from httpAddresses; nil until --addr is parsed
	picked bool     // API.Addr is now the chosen node
}

// probeTimeout is the timeout of a readiness probe. It is ample for a healthy node, yet keeps the
// wait short when the first node is down.
const probeTimeout = 2 * time.Second

// pick chooses a node from a.Addr before any request is sent. It takes the first node that is
// ready, or else the first that answers. It does not probe if there is only one.
func (a *API) pick(ctx context.Context) (err error) {
	if a.nodes == nil {
		if a.nodes, err = httpAddresses(a.Addr, a.Trust.given()); err != nil {
			return err
		}
		if len(a.nodes) == 0 {
			return terminal.Usage("--addr names no node").Suggest("--addr http://localhost:" + httpPort)
		}
	}
	switch {
	case a.picked:
		return nil
	case len(a.nodes) == 1:
		a.Addr = a.nodes[0]
		a.picked = true
		return nil
	}
	unready := ""
	var failures error
	for _, node := range a.nodes {
		ready, err := a.probe(ctx, node)
		switch {
		case err != nil:
			failures = errors.Join(failures, fmt.Errorf("%s: %w", node, err))
		case ready:
			a.Addr = node
			a.picked = true
			return nil
		case unready == "":
			unready = node
		}
	}
	if unready == "" {
		a.Addr = strings.Join(a.nodes, ", ")
		return a.unreachable(failures)
	}
	a.Addr = unready
	a.picked = true
	return nil
}

// probe asks a node whether it serves clients.
func (a *API) probe(ctx context.Context, node string) (ready bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	why, err := a.askReadiness(ctx, node)
	return err == nil && why == "", err
}

// send sends a request to the chosen node. If that node does not answer, send tries another one,
// but only when that is safe: the request is a GET, or it was never written.
func (a *API) send(ctx context.Context, method, path string, body any) (*http.Response, error) {
	for tried := 1; ; tried++ {
		if err := a.pick(ctx); err != nil {
			return nil, err
		}
		if method != http.MethodGet {
			if err := a.refuseOldNode(ctx); err != nil {
				return nil, err
			}
		}
		var written atomic.Bool
		traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { written.Store(true) }})
		req, err := a.request(traced, method, path, body)
		if err != nil {
			return nil, err
		}
		res, err := a.client.Do(req)
		if err == nil {
			return res, nil
		}
		failure := terminal.Explain(a.unreachable(err))
		if written.Load() && method != http.MethodGet {
			failure = outcomeUnknown(failure)
			tried = len(a.nodes)
		}
		a.PassOver()
		if tried >= len(a.nodes) || ctx.Err() != nil {
			return nil, failure
		}
	}
}

// PassOver makes the next call choose again, with the current node last.
func (a *API) PassOver() {
	if !a.picked {
		return
	}
	others := slices.DeleteFunc(slices.Clone(a.nodes), func(node string) bool { return node == a.Addr })
	a.nodes = append(others, a.Addr)
	a.picked = false
}

// outcomeUnknown explains that an unanswered change may have been applied. It drops the advice to try
// another node, which could apply the change twice.
func outcomeUnknown(p *terminal.Problem) *terminal.Problem {
	p.Try = nil
	return p.Because("the node has got the request, and may have carried it out").
		Suggest("check whether it was done before you repeat it")
}
