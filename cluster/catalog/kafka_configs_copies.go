package catalog

import "maps"

// The exports and backups of release 0.10 hold each limit that the Kafka configs have altered twice: in the configs,
// and as a set limit with a mark. A reader drops the marked limits, because they would override policies and all later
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
// replaces the DefaultCompression too. If they delete it, the default returns.
func (s Stream) WithKafka(k KafkaConfigs) *Stream {
	before := s.ownCompression()
	s.Kafka = k
	s.Cleaning = s.Cleaning && s.IsCompact()
	switch own := s.ownCompression(); {
	case own == before:
	case own == "" && s.CompressionAsKafka:
		s.DefaultCompression = asProduced
	default:
		s.DefaultCompression = ""
	}
	return &s
}

// ParseExported reads the set limits and the Kafka configs of an export. marked are its marked limits, if any.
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
