package catalog

import "maps"

// A copy of a stream must keep its retention, even if the copy's reader knows no Kafka configs: a standby, a restore
// or an import of release 0.9. That reader would go by the declared limits, and keep one day of a topic that now has
// thirty. So an export holds each limit that the configs have altered twice: in the configs, and as a set limit with
// a mark. A reader that knows the configs drops the marked limits, because they would override policies and all later
// changes of the configs.

// KafkaLimits returns the change that sets the limits in force which the stream's Kafka configs have altered.
func (s *Stream) KafkaLimits() (c RetentionChange) {
	r := s.Retention()
	if r.BytesFrom.Kafka {
		c.MaxLengthBytes = &r.MaxLengthBytes
	}
	if r.AgeFrom.Kafka {
		c.MaxAge = &r.MaxAge
	}
	return c
}

// WithKafka returns a copy of the stream with other Kafka configs. If they change its compression.type, the new value
// replaces the CopiedCompression too.
func (s Stream) WithKafka(k KafkaConfigs) *Stream {
	before := s.ownCompression()
	s.Kafka = k
	if s.ownCompression() != before {
		s.CopiedCompression = ""
	}
	return &s
}

// WithoutKafka returns a copy of the stream that has the same retention, and no Kafka configs.
func (s *Stream) WithoutKafka() *Stream {
	plain := s.With(s.KafkaLimits()).WithKafka(KafkaConfigs{})
	if s.IsCompact() {
		plain.OperatorPolicy = Rule{} // it would cap the set limits
	}
	return plain
}

// ParseExported reads the set limits and the Kafka configs of an export. marked are the stream's KafkaLimits.
// A set limit counts if it differs from its mark, or if the configs are gone, because somebody has edited the export.
func ParseExported(set, marked, configs map[string]string) (RetentionChange, KafkaConfigs, error) {
	kafka, err := NewKafkaConfigs(configs)
	if err != nil {
		return RetentionChange{}, KafkaConfigs{}, err
	}
	own := maps.Clone(set)
	maps.DeleteFunc(own, func(key, value string) bool {
		mark, isMarked := marked[key]
		return configs != nil && isMarked && mark == value
	})
	change, err := ParseRetention(own)
	return change, kafka, err
}
