package kafka

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

// This file has the port's rules for compact topics. catalog.Cleanup explains their limits.

var errNeverDeletes = refuse(policyViolation, "the topic's cleanup.policy does not include delete")

// checkNewCleanup refuses a cleanup.policy or a message.timestamp.type that the cluster does not allow yet.
func (h *handlers) checkNewCleanup(from, to catalog.KafkaConfigs) error {
	if upgrading := h.client.Directory().View().CheckEmptyCleanup(from, to); upgrading != nil {
		return refuse(invalidConfig, "%v", topicconfig.Refusal(topicconfig.CleanupPolicy, "", upgrading))
	}
	if upgrading := h.client.Directory().View().CheckAppendTime(from, to); upgrading != nil {
		return refuse(invalidConfig, "%v", topicconfig.Refusal(topicconfig.TimestampType, "LogAppendTime", upgrading))
	}
	return nil
}

// checkCleaning takes a partition's configs before a change or a creation, and the partition afterwards.
func checkCleaning(view *catalog.State, from catalog.KafkaConfigs, after *catalog.Stream) error {
	was := topicconfig.CleaningOf(from.Map())
	now := topicconfig.CleaningOf(after.Kafka.Map())
	if now.LagMinMillis > now.LagMaxMillis && now != was {
		return refuse(invalidConfig, "%s is %d, which exceeds the %s of %d",
			topicconfig.MinCompactionLagMillis, now.LagMinMillis, topicconfig.MaxCompactionLagMillis, now.LagMaxMillis)
	}
	if !now.HasDeadline() || now.LagMaxMillis == was.LagMaxMillis {
		return nil
	}
	why := view.CheckVersion(catalog.Release011)
	if why == nil && after.KeepsAllRecords() {
		why = errKeepsAllRecords
	}
	if why != nil {
		return refuse(invalidConfig, "%v", topicconfig.Refusal(topicconfig.MaxCompactionLagMillis, fmt.Sprint(now.LagMaxMillis), why))
	}
	return nil
}

var errKeepsAllRecords = errors.New("the topic keeps all records, as it did on release 0.10; ask an operator to end that (see millrace stream compact)")

// checkCaps takes a partition before a change, or nil, and as it would be afterwards.
func checkCaps(view *catalog.State, topic string, before, after *catalog.Stream) error {
	if err := view.CheckCaps(topic, before, after); err != nil {
		return refuse(policyViolation, "%v", err)
	}
	return nil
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
	if l.config == topicconfig.RetentionBytes && s.KeepsAllRecords() {
		return true
	}
	return s.Kafka.Cleanup == catalog.CleanupCompact
}
