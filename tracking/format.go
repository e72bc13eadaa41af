package tracking

import "github.com/millrace/millrace/segstore/chunk"

// NeedsFormat9 reports whether a payload has batches or metadata, which release 0.9 can't read.
func NeedsFormat9(h *chunk.Header, payload []byte) bool {
	if h.Type == chunk.Snapshot {
		for it := PartItemsIn(h, payload); it.Next(); {
			if i := it.Item(); i.Batches.Len() > 0 || i.Stored.Metadata != "" {
				return true
			}
		}
		return false
	}
	for it := ItemsIn(payload); it.Next(); {
		if i := it.Item(); i.Batches.Len() > 0 || i.HasMetadata {
			return true
		}
	}
	return false
}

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
