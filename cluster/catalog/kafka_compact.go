package catalog

import (
	"strconv"
	"strings"
)

// A compact topic holds a table, of which the cleaner keeps the last record of each key. Any record may be a key's only one,
// so few limits apply:
//
//	                            compact      compact,delete
//	retention.ms                remembered   applied
//	retention.bytes             remembered   applied once it is cleaned, or old values would push a quiet key's only one out
//	policies, operator policies ignored      ignored, because their patterns are meant for streams of events
//	a limit set on the stream   applied      applied
//
// The mark is a part of KafkaConfigs, and no argument. So no client of another port can give it to a stream or take it away,
// and every copy that has the configs has the mark.

// Cleanup is the meaning of a topic's cleanup.policy. The zero value is delete.
type Cleanup string

// The values of cleanup.policy that make a topic compact.
const (
	CleanupCompact       Cleanup = "compact"
	CleanupCompactDelete Cleanup = "compact,delete"
)

// IsCompact reports whether the stream is a partition of a topic whose cleanup.policy includes compact.
func (s *Stream) IsCompact() bool { return s.Kafka.Cleanup != "" }

// HasSwitchedCompact reports whether a switch has moved any compact stream of a virtual host to another site. It needs
// no walk.
func (s *State) HasSwitchedCompact(vhost string) bool {
	_, has := s.switchedCompact.get(vhost)
	return has
}

func (e *edit) countSwitched(s *Stream, sign int) {
	if s.IsCompact() && s.Mirror.Switched {
		e.switchedCompact = addCount(e.switchedCompact, s.VHost, sign)
	}
}

// withCleanup reads a cleanup.policy, and drops the limits that may be only remembered under it.
func (k KafkaConfigs) withCleanup(policy string) KafkaConfigs {
	named := map[string]bool{}
	for item := range strings.SplitSeq(policy, ",") {
		named[strings.TrimSpace(item)] = true
	}
	if !named["compact"] {
		return k
	}
	k.MaxLengthBytes = 0
	k.Cleanup = CleanupCompactDelete
	if !named["delete"] {
		k.MaxAge = ""
		k.Cleanup = CleanupCompact
	}
	return k
}

func (k KafkaConfigs) checkCleanup() *Refusal {
	derived := k
	derived.Cleanup = ""
	if derived.withCleanup(string(k.Cleanup)) != k {
		return refuse(ErrBadArgument, "a topic's cleanup.policy of %.100q is unknown, or does not fit its limits", k.Cleanup)
	}
	return nil
}

// rememberedBytes returns the retention.bytes of a compact topic, or 0 for none. MaxLengthBytes can't hold it, because
// release 0.10 refuses that.
func (k KafkaConfigs) rememberedBytes() int64 {
	if _, given := k.rawValue("retention.bytes"); !given {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(k.Map()["retention.bytes"]), 10, 64)
	if err != nil || n < 0 {
		return 0
	}
	return max(n, 1)
}

// compactRetention is the Retention of a compact stream. A limit that is not set counts as altered by the Kafka configs
// even if it is the declared one.
func (s *Stream) compactRetention() Retention {
	own := Source{Kind: ByArgument, Kafka: true}
	r := Retention{MaxAge: s.Kafka.MaxAge, BytesFrom: own, AgeFrom: own}
	if s.Cleaned() && s.Kafka.Cleanup == CleanupCompactDelete {
		r.MaxLengthBytes = s.Kafka.rememberedBytes()
		r.BytesFloor = r.MaxLengthBytes > 0
	}
	set := s.setLimits()
	if set.MaxLengthBytes {
		r.MaxLengthBytes = s.Arguments.MaxLengthBytes.Value
		r.BytesFloor = false
		r.BytesFrom = Source{Kind: BySetting}
	}
	if set.MaxAge {
		r.MaxAge = s.Arguments.MaxAge
		r.AgeFrom = Source{Kind: BySetting}
	}
	return r
}
