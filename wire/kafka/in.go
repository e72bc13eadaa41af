package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// The parts that are the same in all messages of this port.
const (
	// keyName is the symbol that precedes a key.
	keyName = "\xa3\x0d" + amqp10.KeyAnnotation
	// timeHead is a section of properties up to the eight bytes of creation-time, its tenth field.
	timeHead = "\x00\x53\x73\xc0\x13\x0a\x40\x40\x40\x40\x40\x40\x40\x40\x40\x83"
	// dataHead is the descriptor of a data section.
	dataHead = "\x00\x53\x75"

	timeBytes      = len(timeHead) + 8
	entryHeadBytes = 4 // the length of a simple entry
	textHeadBytes  = 5 // a type code and a length, at most
)

// BytesMax returns how much AppendEntries can append to data, even if it then fails, and how much
// FilterValues can copy. The records must be uncompressed.
func (b *Batch) BytesMax(records []byte) (entries, filterValues int) {
	all := reader{data: records}
	var r record
	for i := 0; i < b.Count && all.record(&r); i++ {
		entries += r.entryBytesMax()
		if len(r.headers) > len(filterHeader) && bytes.Contains(r.headers, []byte(filterHeader)) {
			filterValues += min(len(r.headers), filterValueMax)
		}
	}
	return entries, filterValues
}

// entryBytesMax assumes that headers are stored twice, because finding out costs as much as storing them.
func (r *record) entryBytesMax() int {
	size := entryHeadBytes + amqp10.MapHeadBytes + timeBytes + len(dataHead) + textHeadBytes + len(r.value)
	if r.key != nil {
		size += len(keyName) + textHeadBytes + len(r.key)
	}
	if r.value == nil {
		size += textHeadBytes + len(NullAnnotation)
	}
	if string(r.headers) != noHeaders {
		count, _ := binary.Varint(r.headers)
		texts := 2 * int(min(max(count, 0), int64(len(r.headers)/2), propertiesMax))
		size += amqp10.MapHeadBytes + len(r.headers) + texts*(textHeadBytes-1) // each had a length already
		size += 2*textHeadBytes + len(headersAnnotation) + len(r.headers)
	}
	return size
}

// AppendEntries appends each record to data as a simple entry of a chunk, and that entry's end in
// data to ends. The records must be uncompressed. messageBytesMax bounds each converted message,
// without its entry's length. After an error, both results have the lengths that they had before.
func (b *Batch) AppendEntries(data []byte, ends []uint32, records []byte, messageBytesMax int) ([]byte, []uint32, error) {
	moreData, moreEnds, err := b.appendEntries(data, ends, records, messageBytesMax)
	if err != nil {
		return data, ends, err
	}
	return moreData, moreEnds, nil
}

func (b *Batch) appendEntries(data []byte, ends []uint32, records []byte, messageBytesMax int) ([]byte, []uint32, error) {
	all := reader{data: records}
	var r record
	var p properties
	for i := range b.Count {
		switch {
		case len(all.rest()) == 0:
			return nil, nil, fmt.Errorf("%w: it claims %d records, but has %d", ErrInvalid, b.Count, i)
		case !all.record(&r) || !p.read(r.headers):
			return nil, nil, fmt.Errorf("%w: record %d is malformed; report that to the client's makers", ErrInvalid, i)
		case r.offsetDelta != int64(i):
			return nil, nil, fmt.Errorf("%w: record %d has the offset delta %d; these must count up from 0", ErrInvalid, i, r.offsetDelta)
		}
		start := len(data)
		data = appendMessage(append(data, 0, 0, 0, 0), &r, &p, b.baseMillis+r.timeDelta)
		size := len(data) - start - entryHeadBytes
		switch {
		case size > messageBytesMax:
			return nil, nil, fmt.Errorf("%w: record %d takes %d bytes with its key and headers, and the limit is %d; send smaller records", ErrTooLarge, i, size, messageBytesMax)
		case len(data) > math.MaxInt32:
			return nil, nil, fmt.Errorf("%w: the batch takes more than 2 GiB; lower the producer's batch.size", ErrTooLarge)
		}
		binary.BigEndian.PutUint32(data[start:], uint32(size))
		ends = append(ends, uint32(len(data)))
	}
	if len(all.rest()) > 0 {
		return nil, nil, fmt.Errorf("%w: it claims %d records, but %d more bytes follow them", ErrInvalid, b.Count, len(all.rest()))
	}
	return data, ends, nil
}

func appendMessage(dst []byte, r *record, p *properties, millis int64) []byte {
	if r.key != nil || r.value == nil || p.partial {
		dst = appendAnnotations(dst, r, p.partial)
	}
	if millis != noTime {
		dst = binary.BigEndian.AppendUint64(append(dst, timeHead...), uint64(millis))
	}
	if p.count > 0 {
		dst = p.appendSection(dst)
	}
	return amqp10.AppendSized(append(dst, dataHead...), amqp10.Binary, r.value)
}

func appendAnnotations(dst []byte, r *record, withHeaders bool) []byte {
	dst, start := amqp10.BeginMap(dst, amqp10.SectionAnnotations)
	pairs := 0
	if r.key != nil {
		dst = amqp10.AppendText(append(dst, keyName...), r.key)
		pairs++
	}
	if r.value == nil {
		dst = append(amqp10.AppendSized(dst, amqp10.Symbol, NullAnnotation), amqp10.True)
		pairs++
	}
	if withHeaders {
		dst = amqp10.AppendSized(amqp10.AppendSized(dst, amqp10.Symbol, headersAnnotation), amqp10.Binary, r.headers)
		pairs++
	}
	return amqp10.EndMap(dst, start, pairs)
}
