package catalog

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
)

// A policy matches the names of streams, so the pattern ^audit$ misses the partitions audit-0 and audit-1. Its author
// meant the topic, which then keeps less than intended. Matching through the bindings would not do, because binding a
// stream could then delete its messages. So the calls that would bring such a miss about refuse, and status reports one that exists.

// Miss is a policy that matches a super stream's name, but not a partition that would keep more under it.
type Miss struct {
	VHost, Topic, Policy string
	// Pattern matches the topic's partitions, and all that the policy matches now.
	Pattern string
}

func (m Miss) String() string {
	return fmt.Sprintf("policy %q matches the topic %q in %q but not its partitions, which therefore keep less; give it the pattern %s", m.Policy, m.Topic, m.VHost, m.Pattern)
}

// Err returns the refusal of a change that would cause the miss.
func (m Miss) Err() error { return refuse(ErrBadArgument, "%v", m) }

// Misses yields at most one Miss for each super stream of a virtual host.
func (s *State) Misses(vhost string) iter.Seq[Miss] {
	return func(yield func(Miss) bool) {
		if len(s.PoliciesOf(vhost)) == 0 {
			return
		}
		for x := range s.SuperStreamsOf(vhost) {
			partitions := func(yield func(*Stream) bool) {
				for _, p := range x.Partitions {
					if stream, exists := s.Stream(vhost, p.Stream); exists && !yield(stream) {
						return
					}
				}
			}
			if m, missed := s.MissOf(vhost, x.Name, partitions); missed && !yield(m) {
				return
			}
		}
	}
}

// MissOf checks one topic, which need not exist yet. The virtual host's policies must govern its partitions.
//
// It is no miss if a stream has the topic's name, because the policy is then meant for that one. Nor is it one if the
// partition's policy comes first, which is how an operator makes an exception.
func (s *State) MissOf(vhost, topic string, partitions iter.Seq[*Stream]) (_ Miss, missed bool) {
	list := s.PoliciesOf(vhost)
	at := slices.IndexFunc(list, func(p *Policy) bool { return !p.Operator && p.matches(topic) })
	if _, isStream := s.Stream(vhost, topic); isStream || at < 0 || !list[at].rule.Limits() {
		return Miss{}, false
	}
	meant := list[at]
	for partition := range partitions {
		suffix, isOwn := strings.CutPrefix(partition.Name, topic+"-")
		if !isOwn || list[:at+1].Find(PolicyName{Name: partition.Policy.Name}) != nil {
			continue
		}
		matched := *partition
		matched.Policy = meant.rule
		if partition.Retention().LoweredLimits(matched.Retention()) != "" {
			return Miss{VHost: vhost, Topic: topic, Policy: meant.Name, Pattern: meant.widened(topic, suffix)}, true
		}
	}
	return Miss{}, false
}

// widened returns a pattern that also matches a topic's partitions, of which one ends in suffix.
func (p *Policy) widened(topic, suffix string) string {
	ending := `(-\d+)?$`
	if strings.Trim(suffix, "0123456789") != "" {
		ending = `(-.+)?$`
	}
	if start, anchored := strings.CutSuffix(p.Pattern, "$"); anchored {
		if matches, _ := regexp.MatchString(start+ending, topic+"-"+suffix); matches { // an error counts as no match
			return start + ending
		}
	}
	return p.Pattern + "|^" + regexp.QuoteMeta(topic) + ending
}
