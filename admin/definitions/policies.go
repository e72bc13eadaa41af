package definitions

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// Millrace has no policies. An import works out the retention that RabbitMQ's policies
// give each stream of the file, and sets it on that stream. The stream is first created
// with its own arguments, so a client that declares it as before still succeeds.

// A rule is a policy that can apply to streams.
type rule struct {
	Policy
	entry     Entry
	pattern   *regexp.Regexp // nil if it can't be translated
	retention catalog.RetentionChange
	err       error // why the policy can't be used
	streams   int   // that it governs
	changes   bool  // the retention of one of them
}

func (p *Plan) policies(streams []catalog.NewStream, policies, operatorPolicies []Policy) {
	users, operators := p.rules("policy", policies), p.rules("operator policy", operatorPolicies)
	for _, s := range streams {
		p.retention(&s, governing(users, &s), governing(operators, &s))
	}
	for _, r := range slices.Concat(users, operators) {
		others := slices.DeleteFunc(r.Definition.Keys(), isRetention)
		switch {
		case r.err != nil:
			p.note(r.entry, Skipped, r.err.Error())
		case r.streams == 0:
			p.note(r.entry, Skipped, "it governs no stream of the file")
		case len(others) == len(r.Definition):
			p.note(r.entry, Skipped, fmt.Sprintf("it sets only %q, and no retention", others))
		default:
			p.note(r.entry, outcomeOf(!r.changes, true), "it applies only to the streams of the file, not to later ones")
			for _, key := range others {
				p.note(p.entry("policy key", r.VHost, r.Name+": "+key), Skipped, "only max-age and max-length-bytes are taken from a policy")
			}
		}
	}
}

func isRetention(key string) bool { return key == "max-age" || key == "max-length-bytes" }

// rules returns the policies for streams, highest priority first, and skips the others.
func (p *Plan) rules(kind string, policies []Policy) (rules []*rule) {
	for _, policy := range policies {
		r := &rule{Policy: policy, entry: p.entry(kind, policy.VHost, policy.Name)}
		var notForStreams error
		if !slices.Contains([]string{"", "all", "queues", "streams"}, r.ApplyTo) {
			notForStreams = fmt.Errorf("it applies to %q, not to streams", r.ApplyTo)
		}
		if !p.accept(r.entry, notForStreams) {
			continue
		}
		limits := map[string]string{}
		for key := range r.Definition {
			if isRetention(key) {
				limits[key] = r.Definition.Text(key)
			}
		}
		r.retention, r.err = catalog.ParseRetention(limits)
		if re2, err := translate(r.Pattern); err != nil {
			r.err = fmt.Errorf("%w; policies of lower priority are left out with it", err)
		} else {
			r.pattern = regexp.MustCompile(re2)
		}
		rules = append(rules, r)
	}
	slices.SortStableFunc(rules, func(a, b *rule) int { return cmp.Compare(b.Priority, a.Priority) })
	return rules
}

// governing returns the first rule that matches a stream, or an empty rule. A pattern
// that can't be translated might match. It ends the search, because the next rule could
// delete messages that RabbitMQ would keep.
func governing(rules []*rule, s *catalog.NewStream) *rule {
	for _, r := range rules {
		if r.entry.VHost != s.VHost || r.pattern != nil && !r.pattern.MatchString(s.Name) {
			continue
		}
		if r.err != nil {
			break
		}
		r.streams++
		return r
	}
	return &rule{}
}

// retention plans the limits of one stream. A policy overrides the stream's argument. If
// a policy and an operator policy set the same limit, the lower one counts.
func (p *Plan) retention(s *catalog.NewStream, user, operator *rule) {
	change, bound := user.retention, operator.retention
	if bound.MaxLengthBytes != nil && (change.MaxLengthBytes == nil || *bound.MaxLengthBytes < *change.MaxLengthBytes) {
		change.MaxLengthBytes = bound.MaxLengthBytes
	}
	if bound.MaxAge != nil && (change.MaxAge == nil || seconds(*bound.MaxAge) < seconds(*change.MaxAge)) {
		change.MaxAge = bound.MaxAge
	}
	if change == (catalog.RetentionChange{}) {
		return
	}
	stream, _ := p.state.Stream(s.VHost, s.Name)
	e := p.entry("retention setting", s.VHost, s.Name)
	isNew, same := stream.Incarnation == s.Incarnation, change.In(stream.Arguments) == stream.Arguments
	if !isNew && keepsLess(change.In(stream.Arguments), stream.Arguments) {
		if !p.options.ShortenRetention {
			p.note(e, Skipped, fmt.Sprintf("the stream exists, and %s could delete its messages; millrace import definitions --shorten-retention allows that", encode(change)))
			return
		}
		e.Reason = fmt.Sprintf("the stream exists and gets %s; messages beyond that are deleted", encode(change))
	}
	user.changes, operator.changes = user.changes || !same, operator.changes || !same
	p.change(e, outcomeOf(!isNew, same), &catalog.SetRetention{VHost: s.VHost, Name: s.Name, Incarnation: stream.Incarnation, Change: change})
}

// keepsLess reports whether a limit is new, or lower than before.
func keepsLess(after, before catalog.Arguments) bool {
	lower := func(a, b int64) bool { return a > 0 && (b == 0 || a < b) } // 0 means no limit
	return lower(after.MaxLengthBytes.Value, before.MaxLengthBytes.Value) || lower(seconds(after.MaxAge), seconds(before.MaxAge))
}

func seconds(age string) int64 {
	n, _ := catalog.Arguments{MaxAge: age}.MaxAgeSeconds()
	return n
}
