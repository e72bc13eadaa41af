package whole

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
)

// callTimeout is how long the operator waits for the HTTP API.
const callTimeout = 6 * time.Second

// removal is what the operator's calls say about a node.
type removal int

const (
	staying  removal = iota
	mayLeave         // a removal has an unknown outcome, or an undrain may have ended it
	mustLeave
	removed // the cluster has settled without it
)

// call is a request to the HTTP API.
type call struct {
	done   chan struct{}
	status int // 0 without an answer
	body   []byte
	record func(status int) // notes the outcome, on the operator's goroutine
}

// refused tells whether an answer promises that nothing has changed.
func refused(status int) bool  { return status >= 400 && status < 500 }
func accepted(status int) bool { return status >= 200 && status < 300 }

func (w *world) request(to *machine, method, path, body string) *call {
	return w.requestAt(to, httpPort, method, path, body)
}

func (w *world) requestAt(to *machine, port int, method, path, body string) *call {
	c := &call{done: make(chan struct{})}
	client := http.Client{Timeout: callTimeout, Transport: &http.Transport{
		DialContext: sockets{&w.network, 0, context.Background()}.DialContext, DisableKeepAlives: true,
	}}
	request, err := http.NewRequest(method, "http://"+address(to.number, port)+path, strings.NewReader(body))
	w.must(err)
	request.SetBasicAuth("guest", "guest")
	request.Header.Set("Content-Type", "application/json")
	go func() {
		defer close(c.done)
		if response, err := client.Do(request); err == nil {
			c.status = response.StatusCode
			c.body, _ = io.ReadAll(response.Body) // a reader notices a short body
			_ = response.Body.Close()
		}
		if method != http.MethodGet {
			w.log.say(fmt.Sprintf("%s answers %s %s %s: %d %.300s", to.name(), method, path, body, c.status, strings.Join(strings.Fields(string(c.body)), " ")))
		}
	}()
	return c
}

// change is a request whose outcome the rules need.
func (w *world) change(to *machine, method, path, body string, record func(status int)) *call {
	c := w.request(to, method, path, body)
	c.record = record
	w.calls = append(w.calls, c)
	return c
}

func (w *world) await(c *call) (status int) {
	w.pass(func() { <-c.done })
	return c.status
}

// recordCalls waits for all answers, and notes them in the order of the requests.
func (w *world) recordCalls() {
	for _, c := range w.calls {
		c.record(w.await(c))
	}
	w.calls = nil
}

// get decodes an answer into v, and returns "" or why it can't.
func (w *world) get(from *machine, path string, v any) (failure string) {
	c := w.request(from, http.MethodGet, path, "")
	if w.await(c) != http.StatusOK || json.Unmarshal(c.body, v) != nil {
		return fmt.Sprintf("%s answers GET %s with %d %.300s", from.name(), path, c.status, c.body)
	}
	return ""
}

// reports tells whether a node's status has a problem or an advice of a kind.
func (w *world) reports(m *machine, kind string) bool {
	_, found := w.problem(m, kind)
	return found
}

func (w *world) problem(m *machine, kind string) (admin.Problem, bool) {
	var c admin.Cluster
	w.get(m, "/api/v1/cluster", &c)
	for _, p := range slices.Concat(c.ProblemDetails, c.Advice) {
		if p.Kind == kind {
			return p, true
		}
	}
	return admin.Problem{}, false
}

// operate carries out a step that calls the HTTP API.
func (w *world) operate(s step) {
	via := w.machines[s.via]
	if s.via == 0 {
		ready := w.where(func(m *machine) bool {
			return m.node() != nil && m.removal == staying && !slices.Contains(s.nodes, m.number)
		})
		if len(ready) == 0 {
			return
		}
		via = ready[0]
	}
	var c *call
	switch s.verb {
	case "remove":
		c = w.remove(via, w.named(s.nodes))
	case "drain":
		c = w.change(via, http.MethodPut, memberPath(w.machine(s.nodes[0]))+"/drain?accept=last-node", "", func(int) {})
	case "undrain":
		c = w.undrain(via, w.machine(s.nodes[0]))
	case "define":
		c = w.define(via)
	}
	if !s.async {
		w.await(c)
		w.recordCalls()
	}
}

func memberPath(m *machine) string { return "/api/v1/cluster/members/" + m.name() }

func (w *world) remove(via *machine, leaving []*machine) *call {
	with := url.Values{}
	for _, m := range leaving[1:] {
		with.Add("with", m.name())
	}
	if via.number%2 == 1 { // the server then takes another way
		with.Set("accept", "last-node")
	}
	// A node that has not finished joining may join again as a new one, and an overlapping call may be an undrain.
	certain := len(w.calls) == 0 && !slices.ContainsFunc(leaving, func(m *machine) bool { return !m.isMember() })
	for _, m := range leaving {
		m.removal = max(m.removal, mayLeave)
	}
	return w.change(via, http.MethodDelete, memberPath(leaving[0])+"?"+with.Encode(), "", func(status int) {
		for _, m := range leaving {
			if accepted(status) && certain {
				m.removal = max(m.removal, mustLeave)
			}
		}
	})
}

func (w *world) undrain(via, m *machine) *call {
	return w.change(via, http.MethodDelete, memberPath(m)+"/drain", "", func(status int) {
		if m.removal == mustLeave && !refused(status) {
			m.removal = mayLeave
		}
	})
}
