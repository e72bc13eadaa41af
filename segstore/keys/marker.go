package keys

import (
	"fmt"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/segstore/chunk"
)

// A Marker finds a round's replaced messages. It needs a pass over the chunks for each slice of the keys, which is one
// pass unless the dirty keys exceed its table. Each pass takes the dirty chunks in order, and then the clean ones.
type Marker struct {
	marks     Marks
	table     *table
	messages  uint64
	laterPass bool
	pending   []keyed
	touched   uint32
}

// keyed is a message whose key belongs to the slice.
type keyed struct {
	hash   hash
	number uint64
}

// pendingMax is how many keys are looked up together. Most lookups miss the processor's caches, and it waits for
// independent reads at the same time.
const pendingMax = 32

// NewMarker returns a Marker for a round with so many messages, of which some are dirty. It takes two bits for each, and
// a table of at most tableBytesMax.
func NewMarker(messages, dirty uint64, tableBytesMax int64) (*Marker, error) {
	if messages > numberMax {
		return nil, fmt.Errorf("the log has %d messages, and the cleaner's limit is %d", messages, uint64(numberMax))
	}
	words := messages/64 + 1
	return &Marker{
		marks: Marks{replaced: make(bitmap, words), tombstones: make(bitmap, words), shown: newShownKeys()},
		table: newTable(dirty, tableBytesMax), messages: messages,
	}, nil
}

// Read takes a chunk whose first message has that number.
//
// Error: chunk.ErrEntries.
func (m *Marker) Read(c *chunk.Content, number uint64, dirty bool) error {
	end := number + uint64(c.Messages())
	if end > m.messages {
		return fmt.Errorf("%w: the log has more than %d messages", chunk.ErrEntries, m.messages)
	}
	err := packed.Keys(c, func(message *packed.Message) {
		m.table.yielder.Worked(len(message.Raw))
		if number+uint64(message.Count) > end {
			return // Keys fails at the end of such a chunk
		}
		if !m.laterPass {
			m.classify(message, number)
		}
		if message.Replaces() {
			if h, ok := m.table.hashInSlice(message.Key); ok {
				m.pending = append(m.pending, keyed{h, number})
			}
		}
		if len(m.pending) == pendingMax {
			m.lookUp(dirty)
		}
		number += uint64(message.Count)
	})
	m.lookUp(dirty)
	return err
}

func (m *Marker) classify(message *packed.Message, number uint64) {
	switch {
	case message.Replaces():
		if message.Tombstone {
			m.marks.tombstones.set(number)
		}
		return
	case message.SubBatch:
		m.marks.shown.addAny(number)
	case message.Key != nil:
		m.marks.shown.add(message.Key, number)
	}
	m.marks.Keyless += uint64(message.Count)
}

// lookUp marks the message that each pending dirty one replaces, or each pending clean one that is replaced.
func (m *Marker) lookUp(dirty bool) {
	t := m.table
	for _, k := range m.pending {
		m.touched += t.slots[t.home(k.hash)].numberLow
	}
	for _, k := range m.pending {
		switch {
		case !t.inSlice(k.hash): // the table has narrowed it meanwhile
		case dirty:
			if before, found := t.put(k.hash, k.number); found {
				m.marks.replaced.set(before)
			}
		case t.find(k.hash).used():
			m.marks.replaced.set(k.number)
		}
	}
	m.pending = m.pending[:0]
}

// EndPass returns the Marks, or nil if the Marker needs another pass.
func (m *Marker) EndPass() *Marks {
	m.laterPass = true
	if m.table.nextSlice() {
		return nil
	}
	return new(m.marks) // a copy, so that it does not keep the table alive
}
