package management

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
)

// backend holds the parts of this node that the calls work on.
type backend struct {
	admin.Parts
	Server *admin.Server
	rates  *rateMeter
}

// New returns the handler of the management port, and the task that measures rates. It also adds
// calls to the Server, so it must run before the Server starts to answer.
func New(server *admin.Server, parts admin.Parts) (_ http.Handler, measure func(context.Context)) {
	p := &backend{parts, server, newRateMeter(parts)}
	files := files{p, password.NewProver().Proves}
	p.Server.Extend(admin.NewRoute("POST", "/api/v1/definitions", admin.Administrator, files.importWithReport).Previews())
	p.Server.ExtendPeers(
		admin.NewRoute("GET", nodeStatsPath, admin.Monitor, func(r *admin.Request) (any, error) { return nodes{p}.stats(r) }),
		admin.NewRoute("GET", deliveriesPath, admin.Monitor, func(r *admin.Request) (any, error) { return counts{queues{p}}.deliveries(r) }),
		admin.NewRoute("POST", appendPath, admin.Administrator, messages{p}.appendHere),
	)
	return p.Server.Mount(routes(p, files), unsupported, explain), p.rates.run
}

func routes(p *backend, f files) []admin.Route {
	const tenant, monitor, administrator = admin.Tenant, admin.Monitor, admin.Administrator
	n := nodes{p}
	q := queues{p}
	x := exchanges{p}
	c := clients{p}
	a := access{p}
	v := limits{"vhost", p.Cluster.LimitVHost}
	u := limits{"user", p.Cluster.LimitUser}
	ordinary := policies{p, false}
	operator := policies{p, true}
	return slices.Concat(
		[]admin.Route{
			admin.NewRoute("GET", "/{$}", admin.Anyone, n.redirectToPage),
			admin.NewRoute("POST", "/api/definitions", administrator, f.importAll),
			admin.NewRoute("POST", "/api/definitions/{vhost}", administrator, f.importAll),
		},
		get(administrator, export, "definitions", "definitions/{vhost}"),

		get(tenant, one(n.overview), "overview"),
		get(tenant, n.clusterName, "cluster-name"),
		get(monitor, many(n.list), "nodes"),
		get(monitor, one(n.list), "nodes/{node}"),
		get(monitor, one(n.memory), "nodes/{node}/memory"),
		checks{nodes{p}}.routes(),
		tools{p}.routes(),

		counts{queues{p}}.routes(),
		change(tenant, "queues/{vhost}/{stream}", q.declare, q.delete),

		get(tenant, many(listExchanges), "exchanges", "exchanges/{vhost}"),
		get(tenant, one(listExchanges), "exchanges/{vhost}/{exchange}"),
		change(tenant, "exchanges/{vhost}/{exchange}", x.declare, x.delete),
		call("PUT", tenant, "stream/super-streams/{vhost}/{exchange}", x.createSuperStream),
		call("POST", tenant, "exchanges/{vhost}/{exchange}/publish", messages{p}.publish),
		get(tenant, manyRows(listBindings), "bindings", "bindings/{vhost}", "bindings/{vhost}/e/{exchange}/q/{stream}",
			"bindings/{vhost}/e/{exchange}/e/{destination}", "exchanges/{vhost}/{destination}/bindings/destination",
			"exchanges/{vhost}/{exchange}/bindings/source", "queues/{vhost}/{stream}/bindings"),
		get(tenant, one(findBinding), "bindings/{vhost}/e/{exchange}/q/{stream}/{key}", "bindings/{vhost}/e/{exchange}/e/{destination}/{key}"),
		call("POST", tenant, "bindings/{vhost}/e/{exchange}/q/{stream}", x.bind),
		call("DELETE", tenant, "bindings/{vhost}/e/{exchange}/q/{stream}/{key}", x.unbind),
		call("POST", tenant, "bindings/{vhost}/e/{exchange}/e/{destination}", x.bind),
		call("DELETE", tenant, "bindings/{vhost}/e/{exchange}/e/{destination}/{key}", x.unbind),

		get(tenant, many(c.connections), "connections", "vhosts/{vhost}/connections", "stream/connections", "stream/connections/{vhost}"),
		get(tenant, one(c.connections), "connections/{name}", "stream/connections/{vhost}/{name}"),
		call("DELETE", tenant, "connections/{name}", p.Server.Clients.Close),
		call("DELETE", tenant, "stream/connections/{vhost}/{name}", c.closeInVHost),
		get(tenant, many(c.publishers), "stream/publishers", "stream/publishers/{vhost}", "stream/publishers/{vhost}/{stream}",
			"stream/connections/{vhost}/{name}/publishers"),
		get(tenant, many(c.consumers(streamConsumer)), "stream/consumers", "stream/consumers/{vhost}",
			"stream/connections/{vhost}/{name}/consumers"),
		get(tenant, many(c.consumers(queueConsumer)), "consumers", "consumers/{vhost}"),

		get(tenant, many(a.vhosts), "vhosts"),
		get(tenant, one(a.vhosts), "vhosts/{vhost}"),
		change(administrator, "vhosts/{vhost}", a.putVHost, a.deleteVHost),
		call("POST", administrator, "vhosts/{vhost}/deletion/protection", admin.Protection(p.Cluster, true)),
		call("DELETE", administrator, "vhosts/{vhost}/deletion/protection", admin.Protection(p.Cluster, false)),
		get(tenant, whoami, "whoami"),
		get(administrator, many(listUsers), "users"),
		get(administrator, one(listUsers), "users/{user}"),
		change(administrator, "users/{user}", a.putUser, a.deleteUser),
		get(administrator, many(listPermissions), "permissions", "vhosts/{vhost}/permissions", "users/{user}/permissions"),
		get(administrator, one(listPermissions), "permissions/{vhost}/{user}"),
		change(administrator, "permissions/{vhost}/{user}", a.putPermission, a.deletePermission),
		get(tenant, many(listTopicPermissions), "topic-permissions"),
		get(administrator, many(listTopicPermissions), "vhosts/{vhost}/topic-permissions", "users/{user}/topic-permissions"),
		get(administrator, many(findTopicPermissions), "topic-permissions/{vhost}/{user}", "topic-permissions/{vhost}/{user}/{exchange}"),
		change(administrator, "topic-permissions/{vhost}/{user}", a.putTopicPermission, a.deleteTopicPermissions),
		call("DELETE", administrator, "topic-permissions/{vhost}/{user}/{exchange}", a.deleteTopicPermissions),
		get(tenant, many(listVHostLimits), "vhost-limits", "vhost-limits/{vhost}"),
		change(administrator, "vhost-limits/{vhost}/{limit}", v.set, v.clear),
		get(administrator, many(listUserLimits), "user-limits", "user-limits/{user}"),
		change(administrator, "user-limits/{user}/{limit}", u.set, u.clear),

		get(tenant, many(ordinary.list), "policies", "policies/{vhost}"),
		get(tenant, one(ordinary.list), "policies/{vhost}/{policy}"),
		change(admin.Policymaker, "policies/{vhost}/{policy}", ordinary.put, ordinary.delete),
		get(tenant, many(operator.list), "operator-policies", "operator-policies/{vhost}"),
		get(tenant, one(operator.list), "operator-policies/{vhost}/{policy}"),
		change(administrator, "operator-policies/{vhost}/{policy}", operator.put, operator.delete),

		// Monitoring tools read these lists, and an error would fail their whole run.
		get(tenant, many(nothing), "channels", "parameters", "global-parameters", "federation-links", "federation-links/{vhost}"),
	)
}

// get returns routes for reading. Some clients end the path with a slash.
func get(right admin.Right, handle admin.Handler, paths ...string) (list []admin.Route) {
	for _, path := range paths {
		list = slices.Concat(list, call("GET", right, path, handle), call("GET", right, path+"/{$}", handle))
	}
	return list
}

func change(right admin.Right, path string, put, remove admin.Handler) []admin.Route {
	return append(call("PUT", right, path, put), call("DELETE", right, path, remove)...)
}

// call returns a route with a deadline. A user gets 404 for a virtual host that it may
// not see, before the handler can reveal anything about it.
func call(method string, right admin.Right, path string, handle admin.Handler) []admin.Route {
	inVHost := strings.Contains(path, "{vhost}") && (method != "PUT" || path != "vhosts/{vhost}")
	return []admin.Route{admin.NewRoute(method, "/api/"+path, right, func(r *admin.Request) (any, error) {
		if inVHost {
			if _, err := r.VHost(r.PathValue("vhost")); err != nil {
				return nil, err
			}
		}
		ctx, cancel := context.WithTimeout(r.Context(), definitions.CommandTimeout)
		defer cancel()
		r.Request = r.WithContext(ctx)
		return handle(r)
	})}
}

// proposeChecked is propose for a command that may have findings.
func (p *backend) proposeChecked(r *admin.Request, command catalog.Body) error {
	if err := r.Check(r.PathValue("vhost"), command); err != nil {
		return err
	}
	return p.propose(r, command)
}

// propose runs a command, and returns its refusal as the error.
func (p *backend) propose(r *admin.Request, command catalog.Body) error {
	result, err := p.Cluster.Propose(r.Context(), command)
	return cmp.Or(err, result.Err())
}
