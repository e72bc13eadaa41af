package remote

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cmd/millrace/exit"
)

// candidates are the nodes that a command may ask.
type candidates struct {
	nodes  []string // as httpAddresses returns them; nil: not read yet
	picked bool     // api.addr is the one that is asked
}

// probeWithin is how long one of several nodes has to say that it is ready: many
// times what that takes, and short for a person whose first node has vanished.
const probeWithin = 2 * time.Second

// pick settles which of the nodes in a.addr is asked, before anything is sent that
// may change something: the first that is ready, else the first that answers at
// all. A single node is asked without a probe.
func (a *API) pick(ctx context.Context) (err error) {
	if a.nodes == nil {
		if a.nodes, err = httpAddresses(a.Addr, a.Trust.given()); err != nil {
			return err
		}
		if len(a.nodes) == 0 {
			return exit.Usage("--addr names no node").Suggest("--addr http://localhost:" + httpPort)
		}
	}
	switch {
	case a.picked:
		return nil
	case len(a.nodes) == 1:
		a.Addr, a.picked = a.nodes[0], true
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
			a.Addr, a.picked = node, true
			return nil
		case unready == "":
			unready = node
		}
	}
	if unready == "" {
		a.Addr = strings.Join(a.nodes, ", ")
		return a.unreachable(failures)
	}
	a.Addr, a.picked = unready, true
	return nil
}

// probe asks a node whether it serves clients.
func (a *API) probe(ctx context.Context, node string) (ready bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, node+"/readyz", nil)
	if err != nil {
		return false, err
	}
	res, err := a.client.Do(req)
	var request *url.Error
	if errors.As(err, &request) {
		err = request.Err // people did not type the rest
	}
	if err != nil {
		return false, err
	}
	res.Body.Close()
	return res.StatusCode == http.StatusOK, nil
}

// send sends a request to the picked node. If that one has gone since, another node
// gets the request, but only where it can't have been carried out already: it
// changes nothing, or it has not left.
func (a *API) send(ctx context.Context, method, path string, body any) (*http.Response, error) {
	for tried := 1; ; tried++ {
		if err := a.pick(ctx); err != nil {
			return nil, err
		}
		var left atomic.Bool
		traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { left.Store(true) }})
		req, err := a.request(traced, method, path, body)
		if err != nil {
			return nil, err
		}
		res, err := a.client.Do(req)
		if err == nil {
			return res, nil
		}
		failure := exit.Explain(a.unreachable(err))
		if left.Load() && method != http.MethodGet {
			failure = doubtful(failure)
			tried = len(a.nodes)
		}
		if a.passOver(); tried >= len(a.nodes) || ctx.Err() != nil {
			return nil, failure
		}
	}
}

// passOver has the next call pick anew, and ask the present node last.
func (a *API) passOver() {
	others := slices.DeleteFunc(slices.Clone(a.nodes), func(node string) bool { return node == a.Addr })
	a.nodes, a.picked = append(others, a.Addr), false
}

// doubtful says of a change without an answer what is known. To repeat it at another
// node could do it twice.
func doubtful(p *exit.Problem) *exit.Problem {
	p.Try = nil
	return p.Because("the node has got the request, and may have carried it out").
		Suggest("look whether it was done before you repeat it")
}
