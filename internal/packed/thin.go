package packed

import (
	"bytes"
	"math"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

// Message is what compaction by key knows of a stored message. Its slices are valid only during the call that gets it.
type Message struct {
	kafka.Keyed
	Offset chunk.Offset
	// SubBatch means that this stands for Count messages, whose keys are unknown. Count is 1 otherwise.
	SubBatch bool
	Count    uint32
	// Raw is the entry's body, or the record in a packed entry.
	Raw []byte
}

// Replaces reports whether the message replaces the earlier ones with its key, and later ones replace it.
func (m *Message) Replaces() bool { return m.Key != nil && !m.Routed }

func (m *Message) read(e *chunk.Entry) {
	*m = Message{Offset: e.Offset, SubBatch: e.SubBatch, Count: e.Records, Raw: e.Body}
	if !e.SubBatch {
		m.Keyed = kafka.KeyOf(e.Body)
	}
}

func (m *Message) readRecord(e *chunk.Entry, r *kafka.StoredRecords) {
	*m = Message{Keyed: r.Keyed, Offset: e.Offset + r.Delta, Count: 1, Raw: r.Raw}
}

// Keys shows visit each message of the content, in order.
//
// Error: chunk.ErrEntries.
func Keys(c *chunk.Content, visit func(*Message)) error {
	var m Message
	entries := c.Walk()
	for entries.Next() {
		e := entries.Entry()
		if !e.Packed {
			m.read(&e)
			visit(&m)
			continue
		}
		err := EachRecord(&e, func(r *kafka.StoredRecords) {
			m.readRecord(&e, r)
			visit(&m)
		})
		if err != nil {
			return err
		}
	}
	return entries.Err()
}

// EachRecord shows visit each record of a packed entry, in order.
//
// Error: chunk.ErrEntries.
func EachRecord(e *chunk.Entry, visit func(*kafka.StoredRecords)) error {
	batch := kafka.BatchOf(e)
	err := withRecords(e, func(records []byte) error {
		walk := batch.Walk(records)
		for walk.Next() {
			visit(&walk)
		}
		return walk.Err()
	})
	if err != nil {
		return errorAt(e, err)
	}
	return nil
}

// A Thinner removes messages from chunks. The zero value is ready.
type Thinner struct {
	// Whole may be nil. It is asked first for each entry, with the number of its messages. If it decides for them all,
	// the Thinner does not open the entry.
	Whole func(messages uint32) (keep, decided bool)
	// Worked may be nil. It gets the size of each batch twice: when that is compressed again, and when it is checked.
	Worked func(bytes int)

	message    Message
	survivors  kafka.Survivors
	data, body []byte
}

// Thin shows keep each message in order, and returns the content with those that it selects. The data is valid until
// the next call. Thin sets Removed, and the caller sets the other fields of chunk.Thin.
//
// Error: chunk.ErrEntries.
func (t *Thinner) Thin(c *chunk.Content, keep func(*Message) bool) (chunk.Content, error) {
	out := *c
	out.Entries = 0
	out.Thin.Removed = c.Records
	t.data = t.data[:0]
	next := c.BaseOffset
	entries := c.Walk()
	for entries.Next() {
		e := entries.Entry()
		kept, err := t.sift(&e, keep)
		if err != nil {
			return chunk.Content{}, err
		}
		if kept == 0 {
			continue
		}
		t.data = chunk.AppendSkip(t.data, e.Offset-next)
		if kept == e.Messages() {
			t.data = append(t.data, e.Raw...)
			next = e.Offset + chunk.Offset(e.Records)
		} else {
			t.appendSurvivors(&e)
			next = e.Offset + chunk.Offset(t.survivors.Span)
		}
		out.Entries++
		out.Thin.Removed -= kept
	}
	out.Data = t.data
	return out, entries.Err()
}

// sift returns how many of an entry's messages stay. If those are only some, survivors has them.
func (t *Thinner) sift(e *chunk.Entry, keep func(*Message) bool) (kept uint32, _ error) {
	var all, decided bool
	if t.Whole != nil {
		all, decided = t.Whole(e.Messages())
	}
	switch {
	case decided:
	case e.Packed:
		t.survivors = kafka.Survivors{Records: t.survivors.Records[:0]}
		err := EachRecord(e, func(r *kafka.StoredRecords) {
			if t.message.readRecord(e, r); keep(&t.message) {
				t.survivors.Add(r)
			}
		})
		return uint32(t.survivors.Count), err
	default:
		t.message.read(e)
		all = keep(&t.message)
	}
	if all {
		return e.Messages(), nil
	}
	return 0, nil
}

// appendSurvivors keeps the producer's codec, because the topic's consumers have that one. It stores the records as they
// are unless the result is smaller and gives them back: a fault of the compressor would destroy them on every replica.
func (t *Thinner) appendSurvivors(e *chunk.Entry) {
	records := t.survivors.Records
	codec := chunk.CompressionNone
	body := records
	if e.Compression != chunk.CompressionNone {
		t.body = Compress(t.body[:0], e.Compression, records, math.MaxInt)
		t.worked(len(records))
		if len(t.body) < len(records) && givesBack(e.Compression, t.body, records) {
			codec = e.Compression
			body = t.body
		}
		t.worked(len(records))
	}
	batch := kafka.BatchOf(e)
	t.data = batch.AppendThinned(t.data, &t.survivors, codec, body)
}

func (t *Thinner) worked(bytes int) {
	if t.Worked != nil {
		t.Worked(bytes)
	}
}

func givesBack(codec chunk.Compression, body, records []byte) (same bool) {
	_ = withRecords(&chunk.Entry{Compression: codec, Uncompressed: uint32(len(records)), Body: body}, func(back []byte) error {
		same = bytes.Equal(back, records) && isUsual(codec, body, records)
		return nil
	})
	return same
}
