// Package recordtime reads the timestamps of a chunk's records, as Kafka's consumers get them: the producer's
// timestamp, a message's creation-time, or else the time of storing.
//
// Unlike the chunks' times, these come in any order. A log and a bucket therefore note the highest one of each run of
// chunks, and a search reads only the first run that reaches its time.
package recordtime

import (
	"math"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/compress"
	"github.com/millrace/millrace/wire/kafka"
)

// None is the highest time of no records.
const None chunk.Timestamp = math.MinInt64

// Record is the result of a search.
type Record struct {
	Offset chunk.Offset
	Time   chunk.Timestamp
}

// NoRecord is what every record beats.
var NoRecord = Record{Offset: math.MaxUint64, Time: None}

// Beats reports whether a record has a higher timestamp than another, or the same one and comes first.
func (r Record) Beats(other Record) bool {
	if r.Time == other.Time {
		return r.Offset < other.Offset
	}
	return r.Time > other.Time
}

// Reader keeps the decompressors for sub-batches. The zero value is ready.
type Reader struct{ unpacker compress.Unpacker }

// Highest returns the highest timestamp in a chunk. It decompresses no packed entry.
func (r *Reader) Highest(c *chunk.Content) chunk.Timestamp {
	highest := None
	for entries := c.Walk(); entries.Next(); {
		e := entries.Entry()
		if e.Packed {
			highest = max(highest, chunk.Timestamp(kafka.HighestTimeOf(&e)))
			continue
		}
		r.each(&e, c.Timestamp, func(record Record) { highest = max(highest, record.Time) })
	}
	return highest
}

// Find returns the first record from an offset on whose timestamp reaches a time.
func (r *Reader) Find(c *chunk.Content, from chunk.Offset, t chunk.Timestamp) (first Record, found bool) {
	for entries := c.Walk(); !found && entries.Next(); {
		e := entries.Entry()
		older := e.Packed && chunk.Timestamp(kafka.HighestTimeOf(&e)) < t
		if older || e.Offset+chunk.Offset(e.Records) <= from {
			continue
		}
		r.each(&e, c.Timestamp, func(record Record) {
			if !found && record.Offset >= from && record.Time >= t {
				first = record
				found = true
			}
		})
	}
	return first, found
}

// FindHighest returns the record from an offset on that beats all others and best, or else best.
func (r *Reader) FindHighest(c *chunk.Content, from chunk.Offset, best Record) Record {
	for entries := c.Walk(); entries.Next(); {
		e := entries.Entry()
		older := e.Packed && !(Record{Offset: e.Offset, Time: chunk.Timestamp(kafka.HighestTimeOf(&e))}).Beats(best)
		if older || e.Offset+chunk.Offset(e.Records) <= from {
			continue
		}
		r.each(&e, c.Timestamp, func(record Record) {
			if record.Offset >= from && record.Beats(best) {
				best = record
			}
		})
	}
	return best
}

// each visits an entry's records. Those that can't be unpacked have the time of storing, so that a search does not hide
// them from a consumer, whose Fetch then reports them.
func (r *Reader) each(e *chunk.Entry, stored chunk.Timestamp, visit func(Record)) {
	if e.Packed {
		visitRecord := func(r *kafka.StoredRecords) {
			visit(Record{Offset: e.Offset + r.Delta, Time: chunk.Timestamp(r.Millis)})
		}
		if packed.EachRecord(e, visitRecord) == nil {
			return
		}
	}
	offset := e.Offset
	visitMessage := func(message []byte) {
		visit(Record{Offset: offset, Time: chunk.Timestamp(kafka.TimeOf(message, int64(stored)))})
		offset++
	}
	if !e.SubBatch {
		visitMessage(e.Body)
		return
	}
	if plain, err := r.unpack(e); err == nil {
		_ = chunk.Messages(plain, e.Records, visitMessage) // unpack has checked them
		return
	}
	for range e.Records {
		visitMessage(nil)
	}
}

// unpack returns the messages of a sub-batch, as simple entries.
func (r *Reader) unpack(e *chunk.Entry) (plain []byte, err error) {
	if plain, err = r.unpacker.Unpack(e.Compression, e.Body, int(e.Uncompressed)); err != nil {
		return nil, err
	}
	return plain, chunk.Messages(plain, e.Records, func([]byte) {})
}
