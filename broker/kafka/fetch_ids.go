package kafka

import (
	"maps"
	"slices"
	"uuid"
)

// The releases 1.x of @platformatic/kafka put a topic's id where Fetch 12 has its name, as text. They were written
// for later versions, which take ids. So a name that is no topic's, but is a topic's id, means that topic. The answer
// repeats the name as it was sent.

// idTextBytes is the length of a UUID with hyphens.
const idTextBytes = 36

// findIDs notes which topics a request names in that way. The search walks all streams, so it is made only if the
// connection's last request, or its session, did not have all these ids.
func (h *fetchHandler) findIDs(f *fetch) {
	names := map[string]string{}
	if f.incremental {
		maps.Copy(names, h.namesByID)
	}
	unknown := map[[16]byte]string{} // the texts, by id
	seen := map[string]bool{}
	for _, p := range f.partitions {
		if len(p.topic) != idTextBytes || seen[p.topic] {
			continue
		}
		seen[p.topic] = true
		id, err := uuid.Parse(p.topic)
		if err != nil || len(h.client.Directory().View().KafkaTopic(h.client.VHost(), p.topic).Streams) > 0 {
			continue
		}
		if name, known := h.namesByID[p.topic]; known {
			names[p.topic] = name
		} else {
			unknown[id] = p.topic
		}
	}
	for id, name := range h.topics.namesOf(slices.Collect(maps.Keys(unknown))) {
		names[unknown[id]] = name
	}
	h.namesByID = names
}

// meant returns the partition that a request means.
func (h *fetchHandler) meant(p topicPartition) topicPartition {
	if name, isID := h.namesByID[p.topic]; isID {
		p.topic = name
	}
	return p
}
