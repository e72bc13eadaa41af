package kafka

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// A Survey is what one walk over a batch's records has found. It decides whether the batch is packed.
type Survey struct {
	// AppendEntries would append between these two amounts.
	EntryBytesMin, EntryBytesMax int
	// MessageBytesMax is at least the size of the largest message.
	MessageBytesMax int
	// FilterBytes is how much FilterValues can copy.
	FilterBytes int

	unpackedBytes int
	maxMillis     int64
}

// A simple entry adds at least these bytes to a record's value, its key and its encoded headers.
const (
	valueBytesMin   = entryHeadBytes + timeBytes + len(dataHead) + 2
	keyBytesMin     = 6 + len(keyName) + 2
	headersBytesMin = 6
)

// Survey checks the batch's uncompressed records. ok is false if they are malformed, or if a reader of
// the batch could see other records than a reader of their messages. The caller then converts the
// batch, and AppendEntries names the fault if there is one.
func (b *Batch) Survey(records []byte) (s Survey, ok bool) {
	// The other attributes change what the times mean, and some clients ignore the deltas behind a negative base.
	if binary.BigEndian.Uint16(b.sent[attributesAt:])&^compressionBits != 0 || b.baseMillis < 0 {
		return s, false
	}
	all := reader{data: records}
	var r record
	for i := range b.Count {
		if !all.record(&r) || r.offsetDelta != int64(i) {
			return s, false
		}
		millis := b.baseMillis + r.timeDelta
		if millis < 0 { // Kafka's readers get the time of storing for a record without a time
			return s, false
		}
		s.maxMillis = max(s.maxMillis, millis)
		size := r.entryBytesMax()
		s.MessageBytesMax = max(s.MessageBytesMax, size)
		s.EntryBytesMax += size
		s.EntryBytesMin += valueBytesMin + len(r.value)
		if r.key != nil {
			s.EntryBytesMin += keyBytesMin + len(r.key)
		}
		if string(r.headers) != noHeaders && !s.addHeaders(r.headers) {
			return s, false
		}
	}
	s.unpackedBytes = len(records)
	return s, len(all.rest()) == 0
}

// addHeaders accepts what properties.read does.
func (s *Survey) addHeaders(encoded []byte) bool {
	r := reader{data: encoded}
	total := r.number(binary.MaxVarintLen32)
	for left := total; left > 0; left-- {
		name, value := r.header()
		if r.failed || name == nil {
			return false
		}
		if string(name) == filterHeader {
			s.FilterBytes += len(value)
		}
	}
	if total > 0 {
		s.EntryBytesMin += headersBytesMin + len(encoded)
	}
	return !r.failed && total >= 0 && len(r.rest()) == 0
}

// EntryBytes is a closer bound than Survey.EntryBytesMax, which assumes that all headers are stored twice.
// It takes three times as long, because it looks for repeated names. Survey must have accepted the records.
func (b *Batch) EntryBytes(records []byte) (size int) {
	all := reader{data: records}
	var r record
	var p properties
	for i := 0; i < b.Count && all.record(&r) && p.read(r.headers); i++ {
		encoded := r.headers
		r.headers = []byte(noHeaders)
		size += r.entryBytesMax() + amqp10.MapHeadBytes
		for _, h := range p.headers[:p.count] {
			size += textBytes(h.name) + textBytes(h.value)
		}
		if p.partial {
			size += textHeadBytes + len(headersAnnotation) + textBytes(encoded)
		}
	}
	return size
}

// textBytes is the size of a string or a binary in AMQP 1.0.
func textBytes(text []byte) int {
	if len(text) <= math.MaxUint8 {
		return 2 + len(text)
	}
	return textHeadBytes + len(text)
}
