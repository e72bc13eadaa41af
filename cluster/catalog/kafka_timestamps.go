package catalog

import "strings"

// UsesAppendTime reports whether a topic has message.timestamp.type=LogAppendTime. The Kafka port then shows each
// record with its time of storing. Nothing is stored differently, so the config has no field of its own.
func (k KafkaConfigs) UsesAppendTime() bool {
	value, found := k.rawValue("message.timestamp.type")
	return found && strings.Contains(value, "LogAppendTime") // it may have spaces around it
}

// CheckAppendTime refuses a new LogAppendTime while an older node runs, because that node would show the producers' times.
func (s *State) CheckAppendTime(from, to KafkaConfigs) error {
	if !to.UsesAppendTime() || from.UsesAppendTime() {
		return nil
	}
	return s.CheckVersion(Release011)
}
