package mirror

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// alternateKey names an alternate exchange, in an exchange's arguments and in a policy.
const alternateKey = "alternate-exchange"

// differences reports what an import of a part of the source would change here, or would skip.
func (a *audit) differences(severity Severity, kind Kind, vhost string, part *definitions.File) {
	plan := definitions.NewPlan(part, a.here, definitions.Options{VHost: vhost, ShortenRetention: true})
	for _, e := range plan.Report.Entries {
		switch at := (qualifiedName{vhost: vhost}); e.Outcome {
		case definitions.Created:
			a.add(severity, kind, at, "the %s %q is missing here", e.Kind, e.Name)
		case definitions.Updated:
			a.add(severity, kind, at, "the %s %q differs from the source's", e.Kind, e.Name)
		case definitions.Skipped:
			a.add(severity, kind, at, "the source's %s %q can't be copied: %s", e.Kind, e.Name, e.Reason)
		}
	}
}

// upstream returns the exchanges from which a message can reach one of the streams.
func upstream(section *definitions.File, streams map[string]bool) map[string]bool {
	feeders := map[string][]string{} // by exchange
	var next []string
	for _, b := range section.Bindings {
		if b.DestinationType == definitions.ToExchange {
			feeders[b.Destination] = append(feeders[b.Destination], b.Source)
		} else if streams[b.Destination] {
			next = append(next, b.Source)
		}
	}
	for _, x := range section.Exchanges {
		if alternate := x.Arguments.Text(alternateKey); alternate != "" {
			feeders[alternate] = append(feeders[alternate], x.Name)
		}
	}
	found := map[string]bool{}
	for ; len(next) > 0; next = next[1:] {
		if name := next[0]; !found[name] {
			found[name] = true
			next = append(next, feeders[name]...)
		}
	}
	return found
}

// routes compares the exchanges and bindings that lead to the promoted streams of one virtual
// host. It returns the names that their applications need rights for.
func (a *audit) routes(vhost string, section *definitions.File, promoted []*catalog.Stream) (resources []string) {
	streams := map[string]bool{}
	for _, s := range promoted {
		streams[s.Name] = true
	}
	exchanges := upstream(section, streams)
	leadsThere := func(b *definitions.Binding) bool {
		if b.DestinationType == definitions.ToExchange {
			return exchanges[b.Destination]
		}
		return streams[b.Destination]
	}
	var used, unused definitions.File
	for _, x := range section.Exchanges {
		if exchanges[x.Name] {
			used.Exchanges = append(used.Exchanges, x)
		} else {
			unused.Exchanges = append(unused.Exchanges, x)
		}
	}
	there := map[[4]string]bool{}
	for _, b := range section.Bindings {
		there[routeOf(&b)] = true
		if leadsThere(&b) {
			used.Bindings = append(used.Bindings, b)
		}
	}
	a.differences(Refuses, KindRoutes, vhost, &used)
	a.cutRoutes(vhost, section, exchanges, streams)
	if a.ends() {
		a.differences(Noted, KindRoutes, vhost, &unused)
	}
	for x := range a.here.ExchangesOf(vhost) {
		for _, b := range definitions.BindingsOf(x) {
			if !there[routeOf(&b)] && (leadsThere(&b) || exchanges[x.Name] || a.ends() && b.DestinationType == definitions.ToExchange) {
				a.add(Noted, KindRoutes, qualifiedName{vhost: vhost}, "only this cluster binds %q to %q with the key %q", b.Destination, b.Source, b.RoutingKey)
			}
		}
	}
	if len(streams) > 0 {
		exchanges["amq.default"] = true
	}
	return slices.Concat(slices.Sorted(maps.Keys(streams)), slices.Sorted(maps.Keys(exchanges)))
}

// cutRoutes reports the queues and mirrors that share an exchange with a promoted stream. They get nothing from a
// publisher that has moved.
func (a *audit) cutRoutes(vhost string, section *definitions.File, exchanges, promoted map[string]bool) {
	for _, b := range section.Bindings {
		if !exchanges[b.Source] || b.DestinationType == definitions.ToExchange || promoted[b.Destination] {
			continue
		}
		if s, ok := a.here.Stream(vhost, b.Destination); !ok || s.Mirrored() {
			a.add(Refuses, KindRoutes, qualifiedName{vhost: vhost}, "the exchange %q also routes %q to %q, which stays behind and gets nothing from publishers that move",
				b.Source, b.RoutingKey, b.Destination)
		}
	}
}

func routeOf(b *definitions.Binding) [4]string {
	return [4]string{b.Source, cmp.Or(b.DestinationType, definitions.ToQueue), b.Destination, b.RoutingKey}
}

// policies compares the policies, because they govern future streams and the exchanges. The limits
// of the promoted streams are compared one by one.
func (a *audit) policies(vhost string, section *definitions.File) {
	var routing, limiting, plugins definitions.File
	there := map[catalog.PolicyName]bool{}
	for _, p := range section.AllPolicies() {
		there[catalog.PolicyName{Name: p.Name, Operator: p.Operator}] = true
		if _, routes := p.Definition[alternateKey]; routes {
			routing.AddPolicy(p)
		} else {
			limiting.AddPolicy(p)
		}
	}
	a.differences(Refuses, KindRoutes, vhost, &routing)
	if !a.ends() {
		return
	}
	for _, p := range section.Parameters {
		if strings.HasSuffix(p.Component, "-limits") {
			limiting.Parameters = append(limiting.Parameters, p)
		} else if !p.IsPolicy() {
			plugins.Parameters = append(plugins.Parameters, p)
		}
	}
	a.differences(Noted, KindRetention, vhost, &limiting)
	a.differences(Noted, KindLeftOut, vhost, &plugins)
	for _, p := range a.here.PoliciesOf(vhost) {
		if !there[p.PolicyName] {
			a.add(Noted, KindRetention, qualifiedName{vhost: vhost}, "only this cluster has the %s %q", p.Kind(), p.Name)
		}
	}
}
