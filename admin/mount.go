package admin

import (
	"context"
	"net/http"

	"github.com/millrace/millrace/cluster/catalog"
)

// A Route is one call of an API.
type Route struct {
	Method, Path string
	Right        Right
	Handle       Handler
}

// NewRoute returns a route that the node that receives the request answers.
func NewRoute(method, path string, right Right, handle Handler) Route {
	return Route{method, path, right, handle}
}

// Mount serves another API with this server's logins, rights and limits.
func (s *Server) Mount(routes []Route, missing Handler, explain func(error) (int, any)) http.Handler {
	if explain == nil {
		explain = func(err error) (int, any) { return FailureOf(err) }
	}
	adapt := func(r Route) route {
		return route{r.Method, r.Path, r.Right, here, func(_ *Server, w http.ResponseWriter, req *http.Request) error {
			in := s.scope(req)
			result, err := r.Handle(&Request{req, in.user, in.view, in.all, in.access, false, w, s.log})
			if err == nil {
				respond(w, req, result)
			}
			return err
		}}
	}
	guard := func(r route) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			err := s.addressed(r.right, req)
			if err == nil {
				err = s.admit(r.right, req)
			}
			if err == nil {
				err = s.turns.handle(s, &r, w, req)
			}
			if err != nil {
				status, body := explain(err)
				writeJSON(w, status, body)
			}
		})
	}
	var list []route
	for _, r := range routes {
		list = append(list, adapt(r))
	}
	router, nothing := newRouter(list, guard, false), guard(adapt(Route{Right: Tenant, Handle: missing}))
	router.missing = func(w http.ResponseWriter, req *http.Request, _ []string) { nothing.ServeHTTP(w, req) }
	return http.NewCrossOriginProtection().Handler(router)
}

// Streams describes the streams of the cluster.
type Streams struct{ s *Server }

// Describe returns streams with their leaders' figures.
func (x *Streams) Describe(r *Request, streams []*catalog.Stream) []Stream {
	return x.s.views(r.Request, streams)
}

// Clients lists the clients of all nodes.
type Clients struct{ s *Server }

// Connections lists the connections that the user may see.
func (x *Clients) Connections(r *Request) (Across[Connection], error) {
	return x.s.connections(r.scoped())
}

// Publishers lists the publishers that the user may see.
func (x *Clients) Publishers(r *Request) (Across[Publisher], error) {
	return atStreams(x.s, r.scoped(), publishersPath, x.s.sessions.Publishers(), func(p *Publisher) *AtStream { return &p.AtStream })
}

// Consumers lists the consumers that the user may see.
func (x *Clients) Consumers(r *Request) (Across[Consumer], error) {
	return atStreams(x.s, r.scoped(), consumersPath, x.s.sessions.Consumers(), func(c *Consumer) *AtStream { return &c.AtStream })
}

// Close closes the connection {name}.
func (x *Clients) Close(r *Request) (any, error) {
	return http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), x.s.closeConnection(r.writer, r.Request)
}

// HealthView collects the health of all nodes.
type HealthView struct{ s *Server }

// Recent returns a result that is at most half a second old.
func (x *HealthView) Recent() *Seen { return x.s.lately() }

type scopeKey struct{}

func (r *Request) scoped() *http.Request {
	return r.WithContext(context.WithValue(r.Context(), scopeKey{}, scope{r.View, r.User, r.SeesAll, r.IsAdministrator}))
}
