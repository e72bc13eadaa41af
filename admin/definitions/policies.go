package definitions

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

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

func (p *Plan) policies(streams []plannedStream, policies, operatorPolicies []Policy) {
	users, operators := p.rules("policy", policies), p.rules("operator policy", operatorPolicies)
	for _, s := range streams {
		p.retention(&s, governing(users, &s.NewStream), governing(operators, &s.NewStream))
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

// queueKeys are the keys of policies that streams lack, besides dead-letter-*, ha-* and
// max-in-memory-*.
var queueKeys = strings.Fields(`expires message-ttl max-length max-priority overflow queue-mode delivery-limit
	queue-master-locator target-group-size single-active-consumer`)

func isQueueKey(key string) bool {
	return slices.Contains(queueKeys, key) ||
		strings.HasPrefix(key, "dead-letter-") || strings.HasPrefix(key, "ha-") || strings.HasPrefix(key, "max-in-memory-")
}

// checkForStreams returns why RabbitMQ never applies the policy to a stream, or nil. One key
// that streams lack is enough: RabbitMQ then passes the whole policy over, and tries the next.
func (p *Policy) checkForStreams() error {
	if !slices.Contains([]string{"", "all", "queues", "streams"}, p.ApplyTo) {
		return fmt.Errorf("it applies to %q, not to streams", p.ApplyTo)
	}
	keys := p.Definition.Keys()
	if i := slices.IndexFunc(keys, isQueueKey); i >= 0 {
		return fmt.Errorf("RabbitMQ applies no policy with %q to a stream", keys[i])
	}
	return nil
}

// retentionOf reads the limits among some values. Null lifts a limit.
func retentionOf(values Values) (catalog.RetentionChange, error) {
	limits := map[string]string{}
	for key := range values {
		if isRetention(key) {
			limits[key] = values.Text(key)
		}
	}
	return catalog.ParseRetention(limits)
}

// rules returns the policies for streams, and skips the others. The highest priority comes
// first, and among equals the last name, as in RabbitMQ 4.2.
func (p *Plan) rules(kind string, policies []Policy) (rules []*rule) {
	for _, policy := range policies {
		r := &rule{Policy: policy, entry: p.entry(kind, policy.VHost, policy.Name)}
		if !p.accept(r.entry, r.checkForStreams()) {
			continue
		}
		r.retention, r.err = retentionOf(r.Definition)
		if re2, err := translate(r.Pattern); err != nil {
			r.err = fmt.Errorf("%w; policies of lower priority are left out with it", err)
		} else {
			r.pattern = regexp.MustCompile(re2)
		}
		rules = append(rules, r)
	}
	slices.SortStableFunc(rules, func(a, b *rule) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(b.Name, a.Name))
	})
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

// retention plans the limits of one stream. A changed limit overrides a policy, and a policy
// overrides the stream's argument. An operator policy caps the first two.
func (p *Plan) retention(s *plannedStream, user, operator *rule) {
	change := catalog.RetentionChange{
		MaxLengthBytes: cmp.Or(s.changed.MaxLengthBytes, user.retention.MaxLengthBytes), MaxAge: cmp.Or(s.changed.MaxAge, user.retention.MaxAge),
	}
	bound := operator.retention
	if bound.MaxLengthBytes != nil && (change.MaxLengthBytes == nil || lower(*bound.MaxLengthBytes, *change.MaxLengthBytes)) {
		change.MaxLengthBytes = bound.MaxLengthBytes
	}
	if bound.MaxAge != nil && (change.MaxAge == nil || lower(seconds(*bound.MaxAge), seconds(*change.MaxAge))) {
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
	return lower(after.MaxLengthBytes.Value, before.MaxLengthBytes.Value) || lower(seconds(after.MaxAge), seconds(before.MaxAge))
}

// lower compares two limits, of which 0 is none.
func lower(a, b int64) bool { return a > 0 && (b == 0 || a < b) }

func seconds(age string) int64 {
	n, _ := catalog.Arguments{MaxAge: age}.MaxAgeSeconds()
	return n
}
