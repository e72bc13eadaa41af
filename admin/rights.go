package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// Tags are what users may be tagged with. They mean what they mean in RabbitMQ,
// and concern the HTTP API alone:
//
//   - management: see one's own virtual hosts (those with a permission) with their
//     streams, and one's own connections, publishers and consumers.
//   - policymaker: change the retention of streams there, too. That is what
//     RabbitMQ's policies do for streams.
//   - monitoring: see all virtual hosts and clients, and the nodes.
//   - administrator: everything, also users, permissions and profiles.
var Tags = []string{administratorTag, managementTag, monitoringTag, policymakerTag}

const (
	administratorTag = "administrator"
	managementTag    = "management"
	monitoringTag    = "monitoring"
	policymakerTag   = "policymaker"
)

// A right is what a caller must prove before a route runs.
type Right int

const (
	unstated      Right = iota // nobody may; no route has it
	Anyone                     // no credentials: probes, metrics and the page's own files
	Tenant                     // sees what is in scope
	Policymaker                // changes the retention of streams in scope
	Monitor                    // sees everything but users and permissions
	Administrator              // may do everything
)

// tagsFor lists the tags that give each right.
var tagsFor = map[Right][]string{
	Tenant:        {managementTag, policymakerTag, monitoringTag, administratorTag},
	Policymaker:   {policymakerTag, administratorTag},
	Monitor:       {monitoringTag, administratorTag},
	Administrator: {administratorTag},
}

// guardedRoutes are the routes with the rights that the settings ask for.
func (s *Server) guardedRoutes() []route {
	routes := s.routes()
	for i := range routes {
		switch r := &routes[i]; {
		case !s.metricsLogin:
		case r.path == "/metrics":
			r.right = Monitor
		case r.path == "/metrics/streams":
			r.right = Tenant
		}
	}
	return routes
}

// allows refuses a user whose tags don't give the right.
func (r Right) allows(tags []string) error {
	if anyOf(tags, tagsFor[r]) {
		return nil
	}
	return fmt.Errorf("%w: it needs the tag %s", ErrNotAllowed, strings.Join(tagsFor[r], " or "))
}

func anyOf(tags, wanted []string) bool {
	return slices.ContainsFunc(tags, func(tag string) bool { return slices.Contains(wanted, tag) })
}

// A scope is what a caller may see. What is out of scope is answered like what does
// not exist, so that nobody learns others' names from errors.
type scope struct {
	view *catalog.State
	user string
	// all: every virtual host and client. access: users and permissions too.
	all, access bool
}

// scope returns what the caller may see. Another node that asks has limited its
// caller itself.
func (s *Server) scope(req *http.Request) scope {
	if in, ok := req.Context().Value(scopeKey{}).(scope); ok {
		return in
	}
	view := s.metadata.View()
	if _, came := asked(req); came {
		return scope{view: view, all: true, access: true}
	}
	in := scope{view: view, user: caller(req)}
	if user, ok := view.User(in.user); ok {
		in.all = anyOf(user.Tags, tagsFor[Monitor])
		in.access = anyOf(user.Tags, tagsFor[Administrator])
	}
	return in
}

// vhost looks a virtual host up. Its error is the same for one that is out of scope
// and one that does not exist.
func (in scope) vhost(name string) (*catalog.VHost, error) {
	v, ok := in.view.VHost(name)
	if ok && !in.all {
		_, ok = in.view.Permission(name, in.user)
	}
	if !ok {
		return nil, fmt.Errorf("%w: %q", catalog.ErrVHostMissing, name)
	}
	return v, nil
}

// vhosts lists the virtual hosts, or the one that ?vhost= names.
func (in scope) vhosts(req *http.Request) ([]*catalog.VHost, error) {
	if query := req.URL.Query(); query.Has("vhost") {
		v, err := in.vhost(query.Get("vhost"))
		return []*catalog.VHost{v}, err
	}
	var list []*catalog.VHost
	for v := range in.view.VHosts() {
		if _, err := in.vhost(v.Name); err == nil {
			list = append(list, v)
		}
	}
	return list, nil
}

// owned keeps what belongs to clients that are in scope.
func owned[T any](in scope, list []T, user func(*T) string) []T {
	if in.all {
		return list
	}
	kept := []T{}
	for i := range list {
		if user(&list[i]) == in.user {
			kept = append(kept, list[i])
		}
	}
	return kept
}
