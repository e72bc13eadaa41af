package kafka

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

// This file has the port's rules for compact topics, which keep every record. catalog.Cleanup explains their limits.

var errCompactRefused = errors.New("topics are never compacted by key; with the setting kafka.compact_topics=keep, " +
	"Millrace accepts such a topic and keeps every record, so no space is reclaimed and a tombstone erases nothing")

var errNeverDeletes = refuse(policyViolation, "the topic's cleanup.policy does not include delete")

// checkNewCleanup refuses a cleanup.policy or a message.timestamp.type that the cluster or the node does not allow.
func (h *handlers) checkNewCleanup(from, to catalog.KafkaConfigs) error {
	if upgrading := h.client.Directory().View().CheckEmptyCleanup(from, to); upgrading != nil {
		return refuse(invalidConfig, "%v", topicconfig.Refusal(topicconfig.CleanupPolicy, "", upgrading))
	}
	if upgrading := h.client.Directory().View().CheckAppendTime(from, to); upgrading != nil {
		return refuse(invalidConfig, "%v", topicconfig.Refusal(topicconfig.TimestampType, "LogAppendTime", upgrading))
	}
	return h.checkBecomesCompact(from, to)
}

// checkBecomesCompact applies kafka.compact_topics. A topic that is compact already stays usable whatever the setting is,
// because a restore or a feed may have brought it.
func (h *handlers) checkBecomesCompact(from, to catalog.KafkaConfigs) error {
	if from.Cleanup != "" || to.Cleanup == "" || h.config.CompactTopics {
		return nil
	}
	return refuse(invalidConfig, "%v", topicconfig.Refusal(topicconfig.CleanupPolicy, to.Map()[topicconfig.CleanupPolicy], errCompactRefused))
}

// checkKeepsRecords refuses a new cleanup.policy that promises to keep more, while a limit that an operator has set would delete its records.
func checkKeepsRecords(before, after *catalog.Stream) error {
	keepsMore := after.IsCompact() && after.Kafka.Cleanup != before.Kafka.Cleanup && before.Kafka.Cleanup != catalog.CleanupCompact
	if !keepsMore {
		return nil
	}
	unset := after.With(catalog.RetentionChange{Unset: catalog.LimitSet{MaxLengthBytes: true, MaxAge: true}})
	if lowered := after.Retention().LoweredLimits(unset.Retention()); lowered != "" {
		return refuse(policyViolation, "the partition %q would lose records although it is compact, because it would have %s; "+
			"ask an operator to lift that (see millrace stream retention)", after.Name, lowered)
	}
	return nil
}

// checkUncoversNoLimit refuses a new cleanup.policy that brings a lower limit into force than DescribeConfigs has shown,
// unless the request names that limit. Policies don't apply to a compact topic. So a topic that becomes one returns to
// its own limit, which a longer policy has hidden, and one that stops being compact gets its policy's.
func (list namedLimits) checkUncoversNoLimit(before, after *catalog.Stream) error {
	if before.Kafka.Cleanup == after.Kafka.Cleanup {
		return nil
	}
	for _, l := range retentionLimits {
		shown := l.inForce(before)
		if l.isRemembered(before) {
			shown = min(shown, l.written(before))
		}
		isNamed := slices.ContainsFunc(list, func(named namedLimit) bool { return named.config == l.config })
		has := l.inForce(after)
		if has >= shown || isNamed {
			continue
		}
		possible := has // the policy's
		if after.IsCompact() {
			possible = shown
		}
		// Spring sends only the configs that differ from the shown ones, so its user needs another tool.
		return refuse(policyViolation, "the new cleanup.policy would lower %s from %s to %s in the partition %q, because an operator's policies "+
			"apply only while a topic is not compact; set %[1]s=%[5]s in the same request, or first with kafka-configs",
			l.config, limitText(shown), limitText(has), after.Name, limitText(possible))
	}
	return nil
}

// isRemembered reports whether a partition's cleanup.policy leaves its own value of the limit without effect.
func (l retentionLimit) isRemembered(s *catalog.Stream) bool {
	if s.Kafka.HasEmptyCleanup() {
		return true
	}
	if l.config == topicconfig.RetentionBytes {
		return s.IsCompact()
	}
	return s.Kafka.Cleanup == catalog.CleanupCompact
}
