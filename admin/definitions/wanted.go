package definitions

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// WantedRetention is the retention that a file asks for. A node keeps it in place of the whole file, to
// report the streams that keep less.
type WantedRetention struct {
	// policies has lists by virtual host. The first holds the policies that can be read. Each further one holds
	// a policy whose pattern can't, and which therefore may match any stream.
	policies map[string][]catalog.Policies
	streams  map[[2]string]*catalog.Stream // by virtual host and name
}

// WantedRetention returns the file's policies and the limits of its streams.
func (f *File) WantedRetention() *WantedRetention {
	w := &WantedRetention{policies: map[string][]catalog.Policies{}, streams: map[[2]string]*catalog.Stream{}}
	home := cmp.Or(f.Original, "/")
	all := f.AllPolicies()
	slices.SortStableFunc(all, byPrecedence)
	for _, given := range all {
		vhost := cmp.Or(given.VHost, home)
		lists := w.policies[vhost]
		if lists == nil {
			lists = []catalog.Policies{nil}
		}
		policy, err := given.Compile()
		if err == nil && lists[0].Find(policy.PolicyName) == nil {
			lists[0] = append(lists[0], policy)
		} else if err != nil {
			given.Pattern = new("")
			if policy, err = given.Compile(); err == nil {
				lists = append(lists, catalog.Policies{policy})
			}
		}
		w.policies[vhost] = lists
	}
	type settings struct {
		inForce, declared     catalog.Retention
		kafka                 catalog.KafkaConfigs
		configsFirst, cleaned bool
	}
	shared := map[settings]*catalog.Stream{} // most streams have the same limits
	for _, q := range f.Queues {
		name := [2]string{cmp.Or(q.VHost, home), q.Name}
		if s, err := q.Stream(nil); err == nil && w.streams[name] == nil {
			limits := settings{inForce: s.Retention(), declared: (&catalog.Stream{Arguments: s.AsDeclared()}).Retention(), kafka: s.Kafka, configsFirst: s.ConfigsFirst, cleaned: s.Cleaned()}
			shared[limits] = cmp.Or(shared[limits], s)
			w.streams[name] = shared[limits]
		}
	}
	return w
}

// Shortfalls describes each stream that keeps less than the file asks for.
func (w *WantedRetention) Shortfalls(view *catalog.State) (list []string) {
	for s := range view.Streams() {
		lists := w.policies[s.VHost]
		if lists == nil {
			lists = []catalog.Policies{nil}
		}
		for _, policies := range lists {
			if lowered := w.shortfall(s, policies); lowered != "" {
				list = append(list, fmt.Sprintf("%q in %q has %s", s.Name, s.VHost, strings.ReplaceAll(lowered, " (was ", " (the file asks for ")))
				break
			}
		}
	}
	slices.Sort(list)
	return list
}

// shortfall compares a stream's limits with those that it would have if only the file had set any.
//
// Example: the file declares "orders" without limits, and an operator adds a policy of seven days. That is
// no shortfall, because the file says nothing about the age. It is one if the file gives "orders" a year, or
// if the file has a policy of that name which no longer matches "orders".
func (w *WantedRetention) shortfall(s *catalog.Stream, policies catalog.Policies) string {
	wanted := catalog.Stream{Arguments: s.AsDeclared(), Kafka: s.Kafka, ConfigsFirst: s.ConfigsFirst, Cleaning: s.Cleaning}
	declared := w.streams[[2]string{s.VHost, s.Name}]
	if declared != nil {
		wanted = *declared
	}
	wanted.Name = s.Name
	wanted.Cleaning = wanted.Cleaning || s.Cleaning // an operator has started it, and no file ends it
	policies.Govern(&wanted)
	want := wanted.Retention()
	has := s.Retention()
	configures := declared != nil && declared.Kafka != catalog.KafkaConfigs{}
	speaksOf := func(limited bool, wantFrom, hasFrom catalog.Source) bool {
		sets := wantFrom.Kind != catalog.ByArgument || declared != nil && limited
		if hasFrom.Kafka {
			return sets || configures
		}
		name := catalog.PolicyName{Name: hasFrom.Policy, Operator: hasFrom.Kind == catalog.ByOperatorPolicy}
		return sets || hasFrom.Kind == catalog.ByArgument || policies.Find(name) != nil
	}
	if !speaksOf(want.MaxAge != "", want.AgeFrom, has.AgeFrom) {
		has.MaxAge = ""
	}
	if !speaksOf(want.MaxLengthBytes > 0, want.BytesFrom, has.BytesFrom) {
		has.MaxLengthBytes = 0
	}
	return has.LoweredLimits(want)
}
