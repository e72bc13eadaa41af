package segfile

import (
	"encoding/binary"
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// TimeSpan is an entry of a time index: a run of chunks, which begins where the previous one ends.
type TimeSpan struct {
	Next    chunk.Offset    // after its last record
	Highest chunk.Timestamp // of its records, as package recordtime reads them
}

const (
	timesMagic        = 0xd34d5401
	timesCoveredAt    = 8
	timesHeaderLength = 32
	timeSpanLength    = 16
)

// EncodeTimes returns the time index of a sealed segment:
//
//	 0        4        8             16        24        32
//	+--------+--------+-------------+---------+---------+---------+-- -
//	| magic  | CRC-32C| base offset | digest  | records | entry 0 | …
//	+--------+--------+-------------+---------+---------+---------+-- -
//
// An entry is the next offset u64 and the highest time i64. The CRC starts from the incarnation and covers all that
// follows it. The digest is the one after the segment, so a file never passes for that of other records.
func EncodeTimes(sum *manifest.Summary, spans []TimeSpan) []byte {
	be := binary.BigEndian
	b := appendTimesSubject(make([]byte, timesCoveredAt, timesHeaderLength+timeSpanLength*len(spans)), sum)
	for _, span := range spans {
		b = be.AppendUint64(b, uint64(span.Next))
		b = be.AppendUint64(b, uint64(span.Highest))
	}
	be.PutUint32(b, timesMagic)
	be.PutUint32(b[4:], chunk.CRC(sum.Incarnation, b[timesCoveredAt:]))
	return b
}

func appendTimesSubject(b []byte, sum *manifest.Summary) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(sum.BaseOffset))
	b = binary.BigEndian.AppendUint64(b, uint64(sum.DigestAfter))
	return binary.BigEndian.AppendUint64(b, sum.Records)
}

// DecodeTimes reads the time index of a segment. Its spans cover all of the segment's offsets. Error: errBadIndex.
func DecodeTimes(sum *manifest.Summary, b []byte) ([]TimeSpan, error) {
	be := binary.BigEndian
	switch {
	case len(b) < timesHeaderLength || be.Uint32(b) != timesMagic || (len(b)-timesHeaderLength)%timeSpanLength != 0:
		return nil, fmt.Errorf("%w: header or length", errBadIndex)
	case chunk.CRC(sum.Incarnation, b[timesCoveredAt:]) != be.Uint32(b[4:]):
		return nil, fmt.Errorf("%w: CRC", errBadIndex)
	case string(b[timesCoveredAt:timesHeaderLength]) != string(appendTimesSubject(nil, sum)):
		return nil, fmt.Errorf("%w: it is of other records", errBadIndex)
	}
	spans := make([]TimeSpan, (len(b)-timesHeaderLength)/timeSpanLength)
	next := sum.BaseOffset
	for i := range spans {
		e := b[timesHeaderLength+i*timeSpanLength:]
		spans[i] = TimeSpan{Next: chunk.Offset(be.Uint64(e)), Highest: chunk.Timestamp(be.Uint64(e[8:]))}
		if spans[i].Next <= next {
			return nil, fmt.Errorf("%w: entry %d is out of order", errBadIndex, i)
		}
		next = spans[i].Next
	}
	if next != sum.NextOffset {
		return nil, fmt.Errorf("%w: it ends at offset %d", errBadIndex, next)
	}
	return spans, nil
}
