package admin

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// Limits bound what a virtual host or a user may have. Their names are RabbitMQ's: see
// catalog.VHostLimits and catalog.UserLimits. In a change, a number below 0 takes a
// limit away.
type Limits map[string]int64

func LimitsOf(list catalog.Limits) Limits {
	limits := Limits{}
	for _, l := range list {
		limits[l.Name] = l.Most
	}
	return limits
}

// list is in the order of the names.
func (l Limits) list() (list []catalog.Limit) {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		list = append(list, catalog.Limit{Name: name, Most: l[name]})
	}
	return list
}

// limited is what limits can be set for: virtual hosts or users.
type limited struct {
	place  string   // what it is called: in routes, and in RabbitMQ's lists
	names  []string // of its limits
	find   func(in scope, name string) (catalog.Limits, error)
	change func(Metadata, context.Context, string, []catalog.Limit) error
}

var limitedVHosts = &limited{
	place: "vhost", names: catalog.VHostLimits, change: Metadata.LimitVHost,
	find: func(in scope, name string) (catalog.Limits, error) {
		v, err := in.vhost(name)
		if err != nil {
			return nil, err
		}
		return v.Limits, nil
	},
}

var limitedUsers = &limited{
	place: "user", names: catalog.UserLimits, change: Metadata.LimitUser,
	find: func(in scope, name string) (catalog.Limits, error) {
		u, ok := in.view.User(name)
		if !ok {
			return nil, fmt.Errorf("%w: %q", catalog.ErrUserMissing, name)
		}
		return u.Limits, nil
	},
}

func limitRoutes() []route {
	return []route{
		{"GET", "/api/v1/vhosts/{vhost}/limits", Tenant, here, limitedVHosts.show},
		{"PUT", "/api/v1/vhosts/{vhost}/limits", Administrator, here, limitedVHosts.set},
		{"DELETE", "/api/v1/vhosts/{vhost}/limits", Administrator, here, limitedVHosts.clear},
		{"GET", "/api/v1/users/{user}/limits", Administrator, here, limitedUsers.show},
		{"PUT", "/api/v1/users/{user}/limits", Administrator, here, limitedUsers.set},
		{"DELETE", "/api/v1/users/{user}/limits", Administrator, here, limitedUsers.clear},
	}
}

func (l *limited) show(s *Server, w http.ResponseWriter, req *http.Request) error {
	limits, err := l.find(s.scope(req), pathName(req, l.place))
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, LimitsOf(limits))
	return nil
}

// set changes the limits that the body names.
func (l *limited) set(s *Server, w http.ResponseWriter, req *http.Request) error {
	var body Limits
	if err := readJSON(w, req, &body); err != nil {
		return err
	}
	if len(body) == 0 {
		return fmt.Errorf("%w: name a limit, of %v", catalog.ErrBadArgument, l.names)
	}
	return l.enter(s, w, req, body)
}

// clear takes the limit away that ?limit= names, or all.
func (l *limited) clear(s *Server, w http.ResponseWriter, req *http.Request) error {
	names := l.names
	if query := req.URL.Query(); query.Has("limit") {
		names = query["limit"]
	}
	gone := Limits{}
	for _, name := range names {
		gone[name] = -1
	}
	return l.enter(s, w, req, gone)
}

func (l *limited) enter(s *Server, w http.ResponseWriter, req *http.Request, changes Limits) error {
	name := pathName(req, l.place)
	if err := l.change(s.metadata, req.Context(), name, changes.list()); err != nil {
		return err
	}
	s.log.Info("limits changed", l.place, name, "limits", changes, "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// managementLimitRoutes are RabbitMQ's.
func managementLimitRoutes() []route {
	return []route{
		{"GET", "/api/vhost-limits", Tenant, here, managementVHostLimits},
		{"GET", "/api/vhost-limits/{vhost}", Tenant, here, limitedVHosts.managementShow},
		{"PUT", "/api/vhost-limits/{vhost}/{limit}", Administrator, here, limitedVHosts.managementSet},
		{"DELETE", "/api/vhost-limits/{vhost}/{limit}", Administrator, here, limitedVHosts.managementClear},
		{"GET", "/api/user-limits", Administrator, here, managementUserLimits},
		{"GET", "/api/user-limits/{user}", Administrator, here, limitedUsers.managementShow},
		{"PUT", "/api/user-limits/{user}/{limit}", Administrator, here, limitedUsers.managementSet},
		{"DELETE", "/api/user-limits/{user}/{limit}", Administrator, here, limitedUsers.managementClear},
	}
}

// managementEntry is one virtual host or user with its limits; nothing if it has none.
func (l *limited) managementEntry(name string, limits catalog.Limits) []map[string]any {
	if len(limits) == 0 {
		return []map[string]any{}
	}
	return []map[string]any{{l.place: name, "value": LimitsOf(limits)}}
}

func managementVHostLimits(s *Server, w http.ResponseWriter, req *http.Request) error {
	vhosts, err := s.scope(req).vhosts(req)
	if err != nil {
		return err
	}
	list := []map[string]any{}
	for _, v := range vhosts {
		list = append(list, limitedVHosts.managementEntry(v.Name, v.Limits)...)
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}

func managementUserLimits(s *Server, w http.ResponseWriter, _ *http.Request) error {
	list := []map[string]any{}
	for u := range s.metadata.View().Users() {
		list = append(list, limitedUsers.managementEntry(u.Name, u.Limits)...)
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}

func (l *limited) managementShow(s *Server, w http.ResponseWriter, req *http.Request) error {
	name := pathName(req, l.place)
	limits, err := l.find(s.scope(req), name)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, l.managementEntry(name, limits))
	return nil
}

// managementSet takes {"value": 100}.
func (l *limited) managementSet(s *Server, w http.ResponseWriter, req *http.Request) error {
	var body struct {
		Value *int64 `json:"value"`
	}
	if err := readBody(w, req, &body); err != nil {
		return err
	}
	if body.Value == nil {
		return fmt.Errorf("%w: value is missing", ErrBadBody)
	}
	return l.enter(s, w, req, Limits{pathName(req, "limit"): *body.Value})
}

func (l *limited) managementClear(s *Server, w http.ResponseWriter, req *http.Request) error {
	return l.enter(s, w, req, Limits{pathName(req, "limit"): -1})
}
