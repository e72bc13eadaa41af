package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/millrace/millrace/admin/console/assets"
)

// Front answers on an HTTP port while the node starts. A node may wait hours for its peers,
// and an orchestrator would kill it if it stayed silent.
//
// Until Open, a Front serves health checks and basic metrics. Every other request gets a
// 503 that says what the node is waiting for.
type Front struct {
	// Console makes the Front serve the console's files too. The console then shows the reason.
	Console bool

	health  func() Health
	metrics http.Handler
	server  atomic.Pointer[http.Handler]
}

// NewFront returns a Front. health must never block.
func NewFront(health func() Health) *Front {
	read := func() *Seen { return &Seen{Nodes: []Health{health()}} }
	return &Front{health: health, metrics: promhttp.HandlerFor(newRegistry(collector[Seen]{readinessMetrics, read}), promhttp.HandlerOpts{})}
}

// Open passes all further requests to server.
func (f *Front) Open(server http.Handler) { f.server.Store(&server) }

func (f *Front) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if server := f.server.Load(); server != nil {
		(*server).ServeHTTP(w, req)
		return
	}
	securityHeaders(http.HandlerFunc(f.answer)).ServeHTTP(w, req)
}

// refreshSeconds is the delay after which a browser reloads the 503.
const refreshSeconds = "2"

func (f *Front) answer(w http.ResponseWriter, req *http.Request) {
	if f.Console && assets.Owns(req.URL.Path) {
		assets.Serve(w, req)
		return
	}
	h := f.health()
	switch req.URL.Path {
	case "/healthz":
		alive(w, req)
	case "/readyz":
		readiness(w, req, h)
	case "/metrics":
		f.metrics.ServeHTTP(w, req)
	default:
		w.Header().Set("Refresh", refreshSeconds)
		writeFailure(w, fmt.Errorf("%s %w: %s", h.Node, errNotReady, h.unready()))
	}
}

// alive answers /healthz, which shows only that the process responds.
func alive(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") }

// readiness answers /readyz, which shows whether the node serves clients. Only a balancer's probe
// fails on a drained node or a replaced cluster: an orchestrator would stop its rollout there.
func readiness(w http.ResponseWriter, req *http.Request, h Health) {
	why := h.unready()
	switch req.URL.Query().Get("for") {
	case "":
	case "balancer":
		why = cmp.Or(why, when(h.Drained, "it is drained"), when(h.Fenced, "another cluster has taken over this one's bucket"))
	default:
		http.Error(w, "for must be balancer", http.StatusBadRequest)
		return
	}
	if why != "" {
		http.Error(w, "not ready: "+why, http.StatusServiceUnavailable)
		return
	}
	_, _ = fmt.Fprintln(w, "ready")
}
