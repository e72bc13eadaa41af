package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission"
)

// httpServers serves the HTTP ports.
type httpServers struct {
	tasks   *tasks
	log     hclog.Logger
	servers []*http.Server
	// main and management answer health checks until serveOperators opens the APIs.
	main, management *admin.Front
	api              *admin.Server // nil until then
}

// serveHealth opens the HTTP ports before any step of the start that can take long.
func (n *Node) serveHealth(context.Context) error {
	n.startup.wait("it opens its data directory")
	h := &n.http
	guard := n.limits.http
	h.main = admin.NewFront(n.Health)
	h.management = admin.NewFront(n.Health)
	h.main.Console = true
	guard.SkipHeader = n.config.Broker.HTTPProxyHeader()
	h.serve(guard, h.main, guard.Listen(n.ports.HTTP))
	h.serve(guard, h.main, n.certificates.WrapHTTP(guard.Listen(n.ports.HTTPTLS)))
	h.serve(guard, h.management, guard.Listen(n.ports.Management))
	h.serve(guard, h.management, n.certificates.WrapHTTP(guard.Listen(n.ports.ManagementTLS)))
	return nil
}

// serve sets no time limit for answers, because a profile or a verification may take long.
func (h *httpServers) serve(guard *admission.HTTPGuard, handler http.Handler, listeners []net.Listener) {
	server := guard.Server(handler, h.log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}))
	h.servers = append(h.servers, server)
	h.tasks.serve("HTTP", listeners, http.ErrServerClosed, server.Serve)
}

// shutdown gives running answers a second and then closes the connections. Browsers and
// scrapers would keep theirs open forever.
func (h *httpServers) shutdown(ctx context.Context) (err error) {
	for _, server := range h.servers {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		if server.Shutdown(ctx) != nil {
			err = errors.Join(err, server.Close())
		}
		cancel()
	}
	return err
}
