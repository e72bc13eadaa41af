package admin

// TopicSize is the size of the records in some partitions of a topic.
//
// Deprecated: Only Health.CompactTopics has it, which is always empty.
type TopicSize struct {
	VHost string `json:"vhost"`
	Topic string `json:"topic"`
	Bytes uint64 `json:"bytes"`
}
