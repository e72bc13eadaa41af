package tracking

import "github.com/millrace/millrace/segstore/chunk"

// StoredOffset is the leader's view of a consumer name's stored offset, for operators.
type StoredOffset struct {
	Name   string
	Offset chunk.Offset
	// Updated is the time of the last store, even one that did not change the value.
	Updated chunk.Timestamp
	// Pending means that the value is not in a chunk yet.
	Pending bool
	// Metadata is what a Kafka client has committed with this offset.
	Metadata string
	// Use is the time of use as far as the log has it.
	Use TimeOfUse
}

// StoredOffsets lists every reference that has an offset, in the order of their last updates.
// Pending updates override the state.
func (p *Pending) StoredOffsets(s *State) []StoredOffset {
	list := make([]StoredOffset, 0, s.offsets.len()+p.updates.len())
	for e := range s.storedAndPending(p) {
		if e.value.forgotten {
			continue
		}
		list = append(list, StoredOffset{
			Name: e.ref, Offset: e.value.offset, Updated: lastUpdate(&e.value), Pending: p.updates.byRef[e.ref] != nil,
			Metadata: e.value.metadata, Use: p.storedUse(s, e.ref),
		})
	}
	return list
}

// StoredOffset is StoredOffsets for a single reference.
func (p *Pending) StoredOffset(s *State, ref []byte) (StoredOffset, bool) {
	if e := p.updates.find(ref); e != nil {
		if e.value.forget {
			return StoredOffset{}, false
		}
		return StoredOffset{Name: e.ref, Offset: e.value.offset, Updated: e.value.time, Pending: true, Metadata: metadataOf(s, e), Use: p.storedUse(s, e.ref)}, true
	}
	e := s.offsets.find(ref)
	if e == nil || e.value.forgotten {
		return StoredOffset{}, false
	}
	return StoredOffset{Name: e.ref, Offset: e.value.offset, Updated: lastUpdate(&e.value), Metadata: e.value.metadata, Use: e.value.use}, true
}
