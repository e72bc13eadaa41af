package kafka

import (
	"errors"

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
