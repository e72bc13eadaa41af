package kafka

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

// A partition has two values for each retention limit: its own, which its configs declare, and the one in force, which an
// operator may have set or capped. DescribeConfigs shows the lowest one in force, and many tools send back all that
// they have read when they change any config. So a request that names the shown value may not mean it, and must shorten
// no partition's own limit. For each partition, a request that names a limit does this:
//
//	the request names                      afterwards in force   result
//	the shown value, below the own one     that value            the own limit stays, and returns after the override
//	the shown value, below the own one     another value         refused: only other partitions have the shown one
//	any other value                        that value            it becomes the own limit
//	any other value                        another value         refused: the owner would rely on what the topic lacks
//
// A policy is like a default of Kafka's brokers. A partition has its limit only without an own one, so a request that names
// the policy's value makes that the own limit.

// retentionLimit is one of the two configs that delete records.
type retentionLimit struct {
	config string
	// in returns the limit in Kafka's unit, or 0 for none.
	in func(catalog.Retention) (int64, catalog.Source)
}

var retentionLimits = [...]retentionLimit{{
	config: topicconfig.RetentionBytes,
	in:     func(r catalog.Retention) (int64, catalog.Source) { return r.MaxLengthBytes, r.BytesFrom },
}, {
	config: topicconfig.RetentionMillis,
	in: func(r catalog.Retention) (int64, catalog.Source) {
		seconds, _ := catalog.ParseAge(r.MaxAge)
		return seconds * 1000, r.AgeFrom
	},
}}

const noLimit = math.MaxInt64

func limitText(limit int64) string {
	if limit == noLimit {
		return "-1"
	}
	return fmt.Sprint(limit)
}

func (l retentionLimit) inForce(s *catalog.Stream) int64 {
	limit, _ := l.in(s.Retention())
	return cmp.Or(limit, noLimit)
}

func (l retentionLimit) own(s *catalog.Stream) int64 {
	return l.inForce(&catalog.Stream{Arguments: s.AsDeclared(), Kafka: s.Kafka, Cleaning: s.Cleaning})
}

// written is the partition's own limit, even if that is only remembered.
func (l retentionLimit) written(s *catalog.Stream) int64 {
	value, declared := s.TopicConfigs()[l.config]
	if !declared || !l.isRemembered(s) {
		return l.own(s)
	}
	alone, _ := catalog.NewKafkaConfigs(map[string]string{l.config: value}) // it has passed with the others
	return l.own(&catalog.Stream{Kafka: alone})
}

func (l retentionLimit) lowest(streams []*catalog.Stream) int64 {
	lowest := int64(noLimit)
	for _, s := range streams {
		lowest = min(lowest, l.inForce(s))
	}
	return lowest
}

// namedLimit is a limit that a request sets.
type namedLimit struct {
	retentionLimit
	edit    int // its index
	value   int64
	isShown bool
}

type namedLimits []namedLimit

// limitsNamedBy checks their values, because spare may take them out of the edits.
func limitsNamedBy(e configEdits, streams []*catalog.Stream) (list namedLimits, _ error) {
	for _, l := range retentionLimits {
		at := slices.IndexFunc(e.edits, func(edit configEdit) bool {
			return edit.name == l.config && edit.op == kmsg.IncrementalAlterConfigOpSet
		})
		if at < 0 {
			continue
		}
		alone := map[string]string{l.config: *e.edits[at].value}
		configs, err := catalog.NewKafkaConfigs(alone)
		if err := cmp.Or(checkConfigs(alone, len(streams[0].Replicas)), err); err != nil {
			return nil, err
		}
		value := l.own(&catalog.Stream{Kafka: configs})
		list = append(list, namedLimit{retentionLimit: l, edit: at, value: value, isShown: value == l.lowest(streams)})
	}
	return list, nil
}

// spare returns the edits for one partition. They keep its own limits where those exceed a shown value.
func (list namedLimits) spare(s *catalog.Stream, e configEdits) configEdits {
	e.edits = slices.Clone(e.edits)
	for _, l := range list {
		_, by := l.in(s.Retention())
		hasDefault := s.ConfigsFirst && by.Kind == catalog.ByPolicy
		if !l.isShown || hasDefault || l.value >= l.written(s) {
			continue
		}
		// The config must count as declared even without a limit, because Terraform waits until it reads its value back.
		e.edits[l.edit].value = new(cmp.Or(s.TopicConfigs()[l.config], limitText(noLimit)))
	}
	return e
}

// checkInForce takes a partition before the change, and as it would be afterwards.
func (list namedLimits) checkInForce(before, s *catalog.Stream) error {
	leavesPolicies := s.IsCompact() && !before.IsCompact()
	for _, l := range list {
		has := l.inForce(s)
		had := l.inForce(before)
		switch _, by := l.in(s.Retention()); {
		case l.isShown && has < had:
			return l.errShownOfOthers(s, had)
		case has < had && before.Kafka.Text == "" && has == l.own(before):
			return refuse(policyViolation, "%q was declared with the %s %s, and an operator's policy has lengthened that to %s; "+
				"a tool that repeats the declaration would delete records, so name another value first", s.Name, l.config, limitText(has), limitText(had))
		case has == l.value, l.isRemembered(s):
		case by.Kind == catalog.ByArgument && leavesPolicies: // the override ends now, so the longer own limit returns
		case by.Kind == catalog.ByArgument:
			return l.errShownOfOthers(s, has)
		default:
			return refuse(policyViolation, "%s would have no effect, because the partition %q has the limit %s, %s; "+
				"if all partitions have that limit, you can declare it; otherwise ask an operator to lift it (see millrace stream retention)", l.config, s.Name, limitText(has), by)
		}
	}
	return nil
}

func (l namedLimit) errShownOfOthers(s *catalog.Stream, has int64) error {
	return refuse(policyViolation, "only some partitions have the %s %s that DescribeConfigs shows, and it would shorten %q from %s; "+
		"give all partitions one limit first (an operator sees them with millrace stream retention)", l.config, limitText(l.value), s.Name, limitText(has))
}

// checkUncoversNoLimit refuses a change that lowers a limit without naming it. That happens when a topic stops being
// compact, and gets its policy's limit. It also happens when AlterConfigs omits a config that DescribeConfigs has not shown,
// because the first partition lacks it. Removing a shown config is a request for the policy's limit, as on Kafka.
func (list namedLimits) checkUncoversNoLimit(first, before, after *catalog.Stream) error {
	for _, l := range retentionLimits {
		shown := l.inForce(before)
		if l.isRemembered(before) {
			shown = min(shown, l.written(before))
		}
		has := l.inForce(after)
		if has >= shown || slices.ContainsFunc(list, func(named namedLimit) bool { return named.config == l.config }) {
			continue
		}
		_, isDeclared := first.TopicConfigs()[l.config]
		sameCleanup := before.Kafka.Cleanup == after.Kafka.Cleanup && l.isRemembered(before) == l.isRemembered(after)
		if isDeclared && sameCleanup {
			continue
		}
		// Spring sends only the configs that differ from the shown ones, so its user needs another tool.
		return refuse(policyViolation, "the change would lower %s from %s to %s in the partition %q; name the %[1]s that you want in the same request, "+
			"or set it first with kafka-configs", l.config, limitText(shown), limitText(has), after.Name)
	}
	return nil
}
