package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// candidates returns the rules that RabbitMQ may have chosen for a stream: those of the matching policies, or operator
// policies, with the highest priority. Without a match it returns the empty rule.
func candidates(policies catalog.Policies, stream string, operator bool) (rules []catalog.Rule) {
	var priority int64
	for _, p := range policies {
		outranked := len(rules) > 0 && p.Priority < priority
		if p.Operator != operator || outranked {
			continue
		}
		probe := catalog.Stream{Name: stream}
		catalog.Policies{p}.Govern(&probe)
		if rule := cmp.Or(probe.Policy, probe.OperatorPolicy); rule.Name != "" {
			rules = append(rules, rule)
			priority = p.Priority
		}
	}
	if rules == nil {
		return []catalog.Rule{{}}
	}
	return rules
}

// assumeLongest is for a stream of which RabbitMQ has not told the policy. If policies of equal priority give it
// different limits, it gets the longest, because any other could delete messages that the source keeps.
func (o *listedStream) assumeLongest(policies catalog.Policies) {
	rules := candidates(policies, o.Name, false)
	operatorRules := candidates(policies, o.Name, true)
	longest := o.Retention()
	differ := false
	probe := o.Stream
	for _, probe.Policy = range rules {
		for _, probe.OperatorPolicy = range operatorRules {
			r := probe.Retention()
			differ = differ || r.MaxAge != longest.MaxAge || r.MaxLengthBytes != longest.MaxLengthBytes
			longest = longerOf(longest, r)
		}
	}
	if !differ {
		return
	}
	var names []string
	for _, rule := range slices.Concat(rules, operatorRules) {
		if rule.Name != "" {
			names = append(names, rule.Name)
		}
	}
	o.setLimits(longest, catalog.Rule{MaxLengthBytes: longest.MaxLengthBytes, MaxAge: longest.MaxAge})
	o.tie = fmt.Sprintf("RabbitMQ does not say which of the policies %s is in force, so it has the longest retention among them", quoted(names))
}

func longerOf(a, b catalog.Retention) catalog.Retention {
	if (catalog.Retention{MaxAge: a.MaxAge}).LoweredLimits(b) != "" {
		a.MaxAge = b.MaxAge
	}
	if (catalog.Retention{MaxLengthBytes: a.MaxLengthBytes}).LoweredLimits(b) != "" {
		a.MaxLengthBytes = b.MaxLengthBytes
	}
	return a
}

// breakTies asks again with statistics, without which RabbitMQ 3.13 omits the policy in force. Statistics are
// costly and some seconds old, so they decide only ties. After a failure the longest limits stay.
func (s *source) breakTies(ctx context.Context, f *catalog.Feed, o *sourceListing, inForce map[qualifiedName]definitions.Values) (*sourceListing, error) {
	tied := without(o.streams, func(stream listedStream) bool { return stream.tie == "" })
	if len(tied) == 0 {
		return o, nil
	}
	told, _ := s.policiesInForce(ctx, "")
	for i := range tied {
		at := qualifiedName{f.SourceVHost(tied[i].VHost), tied[i].Name}
		if definition := told[at]; len(definition) > 0 { // a policy matches, so an empty one is outdated
			inForce[at] = definition
		}
	}
	return choose(o.all, f, inForce)
}
