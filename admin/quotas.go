package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// Limits are the quotas of a virtual host or a user. They have RabbitMQ's names, which
// catalog.VHostLimits and catalog.UserLimits list. A negative number removes a limit.
type Limits map[string]int64

// LimitsOf converts the catalog's list.
func LimitsOf(list catalog.Limits) Limits {
	limits := Limits{}
	for _, l := range list {
		limits[l.Name] = l.Most
	}
	return limits
}

// limitsAPI changes the limits of either virtual hosts or users.
type limitsAPI struct {
	owner  string // the placeholder in the path: vhost or user
	names  []string
	change func(context.Context, string, []catalog.Limit) error
}

func limitRoutes(c *cluster.Cluster) []Route {
	vhosts := limitsAPI{"vhost", catalog.VHostLimits, c.LimitVHost}
	users := limitsAPI{"user", catalog.UserLimits, c.LimitUser}
	return []Route{
		{"GET", "/api/v1/vhosts/{vhost}/limits", Tenant, here, showVHostLimits},
		{"PUT", "/api/v1/vhosts/{vhost}/limits", Administrator, here, withBody(vhosts.set)},
		{"DELETE", "/api/v1/vhosts/{vhost}/limits", Administrator, here, vhosts.clear},
		{"GET", "/api/v1/users/{user}/limits", Administrator, here, showUserLimits},
		{"PUT", "/api/v1/users/{user}/limits", Administrator, here, withBody(users.set)},
		{"DELETE", "/api/v1/users/{user}/limits", Administrator, here, users.clear},
	}
}

func showVHostLimits(r *Request) (any, error) {
	v, err := r.VHost(r.PathValue("vhost"))
	if err != nil {
		return nil, err
	}
	return LimitsOf(v.Limits), nil
}

func showUserLimits(r *Request) (any, error) {
	user, err := findUser(r.View, r.PathValue("user"))
	if err != nil {
		return nil, err
	}
	return LimitsOf(user.Limits), nil
}

// set changes the given limits and keeps the others.
func (a limitsAPI) set(r *Request, limits Limits) (any, error) {
	if len(limits) == 0 {
		return nil, fmt.Errorf("%w: name a quota, one of %v", catalog.ErrBadArgument, a.names)
	}
	var list []catalog.Limit
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		list = append(list, catalog.Limit{Name: name, Most: limits[name]})
	}
	return nil, a.change(r.Context(), r.PathValue(a.owner), list)
}

// clear removes the limits that ?limit= names, or all.
func (a limitsAPI) clear(r *Request) (any, error) {
	names, given := r.URL.Query()["limit"]
	if !given {
		names = a.names
	}
	removed := Limits{}
	for _, name := range names {
		removed[name] = -1
	}
	return a.set(r, removed)
}
