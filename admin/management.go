package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// ManagementHandler serves the part of RabbitMQ's management API that stream clients use.
func (s *Server) ManagementHandler() http.Handler {
	return s.Mount(s.managementRoutes(), func(*Request) (any, error) {
		return Reply{http.StatusNotFound, map[string]string{"error": "Object Not Found", "reason": "Not Found"}}, nil
	}, nil)
}

func (s *Server) managementRoutes() []Route {
	c := s.Streams.cluster
	users := usersAPI{c}
	vhostLimits, userLimits := limitsAPI{"vhost", catalog.VHostLimits, c.LimitVHost}, limitsAPI{"user", catalog.UserLimits, c.LimitUser}
	return []Route{
		{"GET", "/api/connections", Tenant, here, s.managementConnections},
		{"GET", "/api/connections/{$}", Tenant, here, s.managementConnections},
		{"GET", "/api/connections/{name}", Tenant, here, s.managementConnections},
		{"DELETE", "/api/connections/{name}", Tenant, here, s.Clients.Close},
		{"PUT", "/api/vhosts/{vhost}", Administrator, here, users.putVHost},
		{"DELETE", "/api/vhosts/{vhost}", Administrator, here, users.deleteVHost},
		{"PUT", "/api/users/{user}", Administrator, here, users.putUser},
		{"DELETE", "/api/users/{user}", Administrator, here, users.deleteUser},
		{"PUT", "/api/permissions/{vhost}/{user}", Administrator, here, users.putPermission},
		{"DELETE", "/api/permissions/{vhost}/{user}", Administrator, here, users.clearPermission},
		{"GET", "/api/vhost-limits", Tenant, here, managementVHostLimits},
		{"GET", "/api/vhost-limits/{vhost}", Tenant, here, managementVHostLimits},
		{"PUT", "/api/vhost-limits/{vhost}/{limit}", Administrator, here, vhostLimits.putOne},
		{"DELETE", "/api/vhost-limits/{vhost}/{limit}", Administrator, here, vhostLimits.clearOne},
		{"GET", "/api/user-limits", Administrator, here, managementUserLimits},
		{"GET", "/api/user-limits/{user}", Administrator, here, managementUserLimits},
		{"PUT", "/api/user-limits/{user}/{limit}", Administrator, here, userLimits.putOne},
		{"DELETE", "/api/user-limits/{user}/{limit}", Administrator, here, userLimits.clearOne},
	}
}

type managementConnection struct {
	Name             string            `json:"name"`
	Node             string            `json:"node"`
	User             string            `json:"user"`
	VHost            string            `json:"vhost"`
	Protocol         string            `json:"protocol"`
	State            string            `json:"state"`
	ConnectedAt      int64             `json:"connected_at"` // ms
	ClientProperties map[string]string `json:"client_properties"`
}

// asManagement always sets connection_name. The .NET and Python clients fail without it.
func asManagement(c Connection) managementConnection {
	properties := map[string]string{"connection_name": ""}
	for k, v := range c.Properties {
		properties[k] = v
	}
	return managementConnection{
		Name: c.Name, Node: c.Node, User: c.User, VHost: c.VHost, Protocol: "stream", State: "running",
		ConnectedAt: c.Connected.UnixMilli(), ClientProperties: properties,
	}
}

func (s *Server) managementConnections(r *Request) (any, error) {
	all, err := s.Clients.Connections(r)
	list, name := []managementConnection{}, r.PathValue("name")
	for _, c := range all.Items {
		if c.Name == name {
			return asManagement(c), err
		}
		list = append(list, asManagement(c))
	}
	if err == nil && name != "" {
		err = fmt.Errorf("%w: %q", ErrNoConnection, name)
	}
	return list, err
}

func (a usersAPI) putVHost(r *Request) (any, error) {
	result, err := a.createVHost(r, NewVHost{r.PathValue("vhost")})
	if errors.Is(err, catalog.ErrVHostExists) {
		return nil, nil
	}
	return result, err
}

func (a usersAPI) putUser(r *Request) (any, error) {
	var body struct {
		Secret
		Tags json.RawMessage `json:"tags"`
	}
	if err := r.ReadLenientJSON(&body, BodyBytesMax); err != nil {
		return nil, err
	}
	name, tags := r.PathValue("user"), knownTags(body.Tags)
	if result, err := a.createUser(r, NewUser{name, tags, body.Secret}); !errors.Is(err, catalog.ErrUserExists) {
		return result, err
	}
	if err := KeepAdministrator(a.cluster.View(), name, tags); err != nil {
		return nil, err
	}
	if _, err := a.setPassword(r, body.Secret); err != nil {
		return nil, err
	}
	return a.setTags(r, UserTags{tags})
}

func knownTags(text json.RawMessage) []string {
	var given []string
	var words string
	if json.Unmarshal(text, &given) != nil && json.Unmarshal(text, &words) == nil {
		given = strings.Split(words, ",")
	}
	known := []string{}
	for _, tag := range given {
		if tag = strings.TrimSpace(tag); slices.Contains(Tags, tag) {
			known = append(known, tag)
		}
	}
	return known
}

func (a usersAPI) putPermission(r *Request) (any, error) {
	var body Patterns
	if err := r.ReadLenientJSON(&body, BodyBytesMax); err != nil {
		return nil, err
	}
	return a.setPermission(r, body)
}

func managementVHostLimits(r *Request) (any, error) {
	vhosts, err := r.VHosts()
	if name := r.PathValue("vhost"); name != "" {
		vhosts = make([]*catalog.VHost, 1)
		vhosts[0], err = r.VHost(name)
	}
	list := []map[string]any{}
	for _, v := range vhosts {
		if err == nil && len(v.Limits) > 0 {
			list = append(list, map[string]any{"vhost": v.Name, "value": LimitsOf(v.Limits)})
		}
	}
	return list, err
}

func managementUserLimits(r *Request) (any, error) {
	list, name := []map[string]any{}, r.PathValue("user")
	if _, err := findUser(r.View, name); name != "" && err != nil {
		return nil, err
	}
	for u := range r.View.Users() {
		if len(u.Limits) > 0 && (name == "" || name == u.Name) {
			list = append(list, map[string]any{"user": u.Name, "value": LimitsOf(u.Limits)})
		}
	}
	return list, nil
}

func (a limitsAPI) putOne(r *Request) (any, error) {
	var body struct{ Value *int64 }
	if err := r.ReadLenientJSON(&body, BodyBytesMax); err != nil || body.Value == nil {
		return nil, cmp.Or(err, fmt.Errorf("%w: value is missing", ErrBadBody))
	}
	return a.set(r, Limits{r.PathValue("limit"): *body.Value})
}

func (a limitsAPI) clearOne(r *Request) (any, error) {
	return a.set(r, Limits{r.PathValue("limit"): -1})
}
