package definitions

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file keeps an import from shortening a limit because the topic's configs beat a policy.

// policiesAfter returns the policies that each virtual host will have if none of the file's is skipped. A virtual host for
// which the file has none is missing.
func (p *Plan) policiesAfter(f *File) map[string]catalog.Policies {
	after := map[string]catalog.Policies{}
	for _, given := range f.AllPolicies() {
		vhost := p.entry("", given.VHost, "").VHost
		if policy, err := given.Compile(); err == nil && after[vhost].Find(policy.PolicyName) == nil {
			after[vhost] = append(after[vhost], policy)
		}
	}
	for vhost, list := range after {
		for _, policy := range p.state.PoliciesOf(vhost) {
			if list.Find(policy.PolicyName) == nil {
				list = append(list, policy)
			}
		}
		slices.SortFunc(list, catalog.Precedence)
		after[vhost] = list
	}
	return after
}

// governed returns a copy of a stream under the policies that the import will leave.
func (p *Plan) governed(s catalog.Stream) *catalog.Stream {
	policies, changes := p.comingPolicies[s.VHost]
	if !changes {
		policies = p.state.PoliciesOf(s.VHost)
	}
	policies.Govern(&s)
	return &s
}

// convertOrder plans the limits that must be set on a stream whose entry has another order of limits than the cluster. An
// entry without millrace_configs_first means what it meant on release 0.10: a policy hides its configs.
func (p *Plan) convertOrder(s *plannedStream) {
	if s.kafka == (catalog.KafkaConfigs{}) || s.configsFirst == p.state.ConfigsFirst() {
		return
	}
	stream, _ := p.state.Stream(s.entry.VHost, s.entry.Name)
	meant := p.governed(*stream.With(s.changed).WithKafka(s.kafka))
	meant.ConfigsFirst = s.configsFirst
	change := meant.KeepingLimitsIn(p.state.ConfigsFirst())
	s.changed.Unset.MaxLengthBytes = s.changed.Unset.MaxLengthBytes && change.MaxLengthBytes == nil
	s.changed.Unset.MaxAge = s.changed.Unset.MaxAge && change.MaxAge == nil
	p.retention(s.entry, change)
}

// shieldsFromPolicies reports whether a stream needs the file's configs before it gets the file's policies, which
// would shorten its retention otherwise.
func (p *Plan) shieldsFromPolicies(stream *catalog.Stream, configs catalog.KafkaConfigs) bool {
	lowers := func(s *catalog.Stream) bool { return s.Retention().LoweredLimits(stream.Retention()) != "" }
	return stream.ConfigsFirst && lowers(p.governed(*stream)) && !lowers(stream.WithKafka(configs))
}
