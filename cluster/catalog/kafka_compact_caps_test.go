package catalog

import (
	"errors"
	"testing"
)

func TestCheckCaps(t *testing.T) {
	const compact, both = "cleanup.policy=compact", "cleanup.policy=compact,delete"
	day := Rule{Name: "cap", MaxAge: "1D"}
	size := Rule{Name: "cap", MaxLengthBytes: 1000}
	w, _ := kafkaTopicWorld(t, KafkaConfigs{})
	halfUpgraded := w.state
	upgradeTo011(w)
	for name, row := range map[string]struct {
		caps          Rule
		before, after []string
		refused       bool
	}{
		"no policy":                   {Rule{}, nil, []string{compact}, false},
		"an exemption":                {Rule{Name: "tables", MaxAge: "100Y"}, nil, []string{compact}, false},
		"a new table":                 {day, nil, []string{compact, "retention.ms=1000"}, true},
		"a new table, by size":        {size, nil, []string{compact, "retention.bytes=10"}, true},
		"within the age":              {day, nil, []string{both, "retention.ms=86400000"}, false},
		"beyond the age":              {day, nil, []string{both, "retention.ms=86401000"}, true},
		"within the size":             {size, nil, []string{both, "retention.bytes=1000"}, false},
		"only the other limit":        {size, nil, []string{both, "retention.ms=1000"}, true},
		"it becomes compact":          {day, []string{"retention.ms=-1"}, []string{compact}, true},
		"an old table is tuned":       {day, []string{compact}, []string{compact, "segment.ms=5"}, false},
		"an old table keeps less":     {day, []string{compact}, []string{both, "retention.ms=999999999"}, false},
		"an old table keeps more":     {day, []string{both, "retention.ms=999999999"}, []string{compact}, true},
		"a topic that is not compact": {day, nil, []string{"retention.ms=-1"}, false},
	} {
		stream := func(configs []string) *Stream {
			if configs == nil {
				return nil
			}
			return &Stream{VHost: "/", Kafka: kafkaConfigs(configs...), ConfigsFirst: true, Cleaning: true, OperatorPolicy: row.caps}
		}
		if err := w.state.CheckCaps("t", stream(row.before), stream(row.after)); errors.Is(err, ErrLimit) != row.refused {
			t.Errorf("%s: %v", name, err)
		}
		if err := halfUpgraded.CheckCaps("t", stream(row.before), stream(row.after)); err != nil {
			t.Errorf("%s, beside release 0.10: %v", name, err)
		}
	}
}
