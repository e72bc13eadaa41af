package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file finds the streams on which a policy has an effect. It governs those that it matches best, but spares some of them.

func ruleOf(s *catalog.Stream, operator bool) catalog.Rule {
	if operator {
		return s.OperatorPolicy
	}
	return s.Policy
}

// beatenLimits counts the limits of a stream's policy, and those of them that don't apply because the stream is compact or has
// its own. An operator policy caps a stream's own limits.
func beatenLimits(s *catalog.Stream, operator bool) (beaten, all int) {
	rule := ruleOf(s, operator)
	limits := s.Retention()
	count := func(given bool, from catalog.Source) {
		if !given {
			return
		}
		all++
		hasOwn := from.Kafka || from.Kind == catalog.BySetting
		keepsOwn := hasOwn && !operator
		if s.IsCompact() || keepsOwn {
			beaten++
		}
	}
	count(rule.MaxAge != "", limits.AgeFrom)
	count(rule.MaxLengthBytes > 0, limits.BytesFrom)
	return beaten, all
}

// sparedBy lists the streams to which the request's policy would otherwise give a limit.
func sparedBy(view *catalog.State, q *PolicyRequest) (compact, keepOwn []string) {
	for s := range view.StreamsOf(q.VHost) {
		if ruleOf(s, q.Operator).Name != q.Name {
			continue
		}
		switch beaten, _ := beatenLimits(s, q.Operator); {
		case beaten == 0:
		case s.IsCompact():
			compact = append(compact, s.Name)
		default:
			keepOwn = append(keepOwn, s.Name)
		}
	}
	return compact, keepOwn
}

func listedPolicies(view *catalog.State, v *catalog.VHost) (list []ListedPolicy) {
	supers := SuperStreamsByPartition(view, v.Name)
	streams := map[catalog.PolicyName]int{}
	affects := map[catalog.PolicyName]map[string]bool{} // by governed topic
	for _, p := range v.Policies {
		affects[p.PolicyName] = map[string]bool{}
	}
	for s := range view.StreamsOf(v.Name) {
		topic := append(supers[s.Name], s.Name)[0]
		for _, operator := range []bool{false, true} {
			rule := ruleOf(s, operator)
			name := catalog.PolicyName{Name: rule.Name, Operator: operator}
			if affects[name] == nil {
				continue
			}
			beaten, all := beatenLimits(s, operator)
			spared := all > 0 && beaten == all && rule.Compression == ""
			affects[name][topic] = affects[name][topic] || !spared
			if !spared {
				streams[name]++
			}
		}
	}
	for _, p := range v.Policies {
		listed := ListedPolicy{Policy: PolicyOf(v.Name, p), Streams: streams[p.PolicyName], PassedOver: p.PassedOver(), Compression: p.Compression()}
		for _, affected := range affects[p.PolicyName] {
			if affected {
				listed.Topics++
			} else {
				listed.SparedTopics++
			}
		}
		list = append(list, listed)
	}
	return list
}

func (e *PolicyEffect) nameSuperStreams(view *catalog.State, vhost string) {
	names := slices.Concat(e.Exempt, e.KeepOwn)
	for _, s := range e.Streams {
		names = append(names, s.Name)
	}
	supers := SuperStreamsByPartition(view, vhost)
	e.SuperStreams = map[string]string{}
	for _, name := range names {
		if owners := supers[name]; owners != nil {
			e.SuperStreams[name] = owners[0]
		}
	}
}

// policyFindings says what a change of a policy replaces, and which operator policies cap the new one.
func policyFindings(before, after *catalog.State, q *PolicyRequest) []Finding {
	name := catalog.PolicyName{Name: q.Name, Operator: q.Operator}
	values := policyValues(after, q.VHost, name)
	if values == nil { // it is deleted
		return nil
	}
	list := replaceFindings(fmt.Sprintf("%s %q", name.Kind(), q.Name), policyValues(before, q.VHost, name), values)
	for s := range after.StreamsOf(q.VHost) {
		if q.Operator || s.Policy.Name != q.Name {
			continue
		}
		for _, f := range capFindings(s, func(l shownLimit) bool { return l.from.Kind == catalog.ByPolicy }) {
			if !slices.Contains(list, f) {
				list = append(list, f)
			}
		}
	}
	return list
}

func policyValues(view *catalog.State, vhost string, name catalog.PolicyName) shownValues {
	p := view.PoliciesOf(vhost).Find(name)
	if p == nil {
		return nil
	}
	values := shownValues{"pattern": catalog.Quoted(p.Pattern), "priority": fmt.Sprint(p.Priority), "apply-to": p.ApplyTo}
	for key, value := range PolicyOf(vhost, p).Definition {
		text := strings.Trim(string(value), `"`)
		switch size, err := strconv.ParseInt(text, 10, 64); {
		case key == "max-age":
			values[key] = ageText(text)
		case key == "max-length-bytes" && err == nil:
			values["max-bytes"] = sizeText(size)
		default:
			values[key] = text
		}
	}
	return values
}
