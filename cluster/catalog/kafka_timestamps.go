package catalog

import "strings"

// UsesAppendTime reports whether a topic has message.timestamp.type=LogAppendTime. The Kafka port then shows each
// record with its time of storing. Nothing is stored differently, so the config has no field of its own.
//
// It looks into Text without decoding it, because each Produce and each Fetch asks.
func (k KafkaConfigs) UsesAppendTime() bool {
	_, rest, _ := strings.Cut(k.Text, `"message.timestamp.type":"`)
	value, _, _ := strings.Cut(rest, `"`)
	return strings.Contains(value, "LogAppendTime") // it may have spaces around it
}

// CheckAppendTime refuses a new LogAppendTime while an older node runs, because that node would show the producers' times.
func (s *State) CheckAppendTime(from, to KafkaConfigs) error {
	if !to.UsesAppendTime() || from.UsesAppendTime() {
		return nil
	}
	return s.Requires(Release011)
}
