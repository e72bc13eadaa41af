package management

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
)

// tools serves the calls that RabbitMQ's tools make to inspect and to tend a cluster.
type tools struct{ *backend }

func (t tools) routes() []admin.Route {
	version := func(*admin.Request) (any, error) { return definitions.RabbitVersion, nil }
	return slices.Concat(
		get(admin.Tenant, version, "version"),
		get(admin.Monitor, many(listFeatureFlags), "feature-flags"),
		call("PUT", admin.Administrator, "feature-flags/{flag}/enable", enableFeatureFlag),
		get(admin.Monitor, many(nothing), "deprecated-features", "deprecated-features/used"),
		get(admin.Tenant, many(clients(t).connections), "connections/username/{user}"),
		call("DELETE", admin.Tenant, "connections/username/{user}", t.closeConnections),
		call("POST", admin.Administrator, "rebalance/queues", t.rebalance),
	)
}

// featureFlags are those of RabbitMQ's flags whose features Millrace has. They are always on.
var featureFlags = strings.Fields("stream_filtering stream_queue stream_single_active_consumer user_limits virtual_host_metadata")

func listFeatureFlags(*admin.Request) (list []object, _ error) {
	for _, name := range featureFlags {
		list = append(list, object{"name": name, "desc": "built into Millrace", "doc_url": "", "state": "enabled", "stability": "required", "provided_by": "millrace"})
	}
	return list, nil
}

func enableFeatureFlag(r *admin.Request) (any, error) {
	if flag := r.PathValue("flag"); !slices.Contains(featureFlags, flag) {
		return nil, fmt.Errorf("%w: feature flag %q", errNotFound, flag)
	}
	return nil, nil
}

func (t tools) closeConnections(r *admin.Request) (any, error) {
	return nil, t.Server.Clients.CloseAllOf(r, r.PathValue("user"))
}

// rebalance starts to rebalance the leaders. Like RabbitMQ, it does not wait for them.
func (t tools) rebalance(r *admin.Request) (any, error) {
	_, err := t.Cluster.Balance(r.Context(), false, false)
	return nil, err
}
