package tracking

import "github.com/millrace/millrace/segstore/chunk"

// needsFormat9 reports whether a checkpoint of the state has batches or metadata.
func (s *State) needsFormat9() bool {
	for e := s.publishers.kafka.front(); e != nil; e = s.publishers.kafka.after(e) {
		if e.value.batches != nil {
			return true
		}
	}
	return s.metadata.encoded > 0
}

// NeedsFormat10 reports whether a payload has times of use, which release 0.10 can't read.
func NeedsFormat10(h *chunk.Header, payload []byte) bool {
	if h.Type != chunk.Snapshot {
		return isTimesDelta(payload)
	}
	for it := PartItemsIn(h, payload); it.Next(); {
		if it.Item().HasUse {
			return true
		}
	}
	return false
}
