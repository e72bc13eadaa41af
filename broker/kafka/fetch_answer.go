package kafka

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/broker/socket"
)

// This file encodes the answer to a Fetch. kmsg would copy all records once more, and so double their memory.
//
//	throttle i32 │ from version 7: error i16, session i32 │ topics: name │ partitions:
//	    number i32 │ error i16 │ high watermark i64 │ last stable offset i64 │ from version 5: log start offset i64 │
//	    aborted transactions │ from version 11: preferred replica i32 │ record batches
//
// From version 12, lengths are varints, and each structure ends in tags.

// write sends the answer.
func (f *fetch) write(w *socket.Writer, r *records) error {
	frame, places := f.encode()
	w.Resume()
	w.Buf = slices.Grow(w.Buf, len(frame))
	from := 0
	for i, p := range f.partitions {
		w.Buf = append(w.Buf, frame[from:places[i]]...)
		from = places[i]
		for _, piece := range p.pieces {
			if err := r.send(w, piece); err != nil {
				return err
			}
		}
	}
	w.Buf = append(w.Buf, frame[from:]...)
	return w.Flush()
}

// encode returns the answer without its records, and where those of each partition belong.
func (f *fetch) encode() (frame []byte, places []int) {
	e := encoder{flexible: f.version >= 12}
	topics := f.byTopic()
	e.buf = appendAnswerHeader(make([]byte, 0, encodedBytesMax(topics)), f.correlation, e.flexible)
	places = make([]int, 0, len(f.partitions))
	e.int32(0)
	if f.version >= 7 {
		e.int16(f.sessionCode)
		e.int32(f.session)
	}
	size := 0
	e.length(len(topics))
	for _, partitions := range topics {
		e.text(partitions[0].topic)
		e.length(len(partitions))
		for _, p := range partitions {
			p.encode(&e, f.version)
			places = append(places, len(e.buf))
			size += p.size
			e.tags()
		}
		e.tags()
	}
	e.tags()
	binary.BigEndian.PutUint32(e.buf, uint32(len(e.buf)-4+size))
	return e.buf, places
}

// encodedBytesMax lets encode allocate once. Growing an answer of megabytes would leave several times its size as garbage.
func encodedBytesMax(topics [][]*fetched) int {
	const ofAnswer, ofTopic, ofPartition = 32, 8, 48
	n := ofAnswer
	for _, partitions := range topics {
		n += ofTopic + len(partitions[0].topic) + ofPartition*len(partitions)
	}
	return n
}

func (p *fetched) encode(e *encoder, version int16) {
	e.int32(p.partition)
	e.int16(codeOf(p.err, notLeaderOrFollower))
	e.int64(p.end)
	e.int64(p.end)
	if version >= 5 {
		e.int64(p.first)
	}
	e.length(0)
	if version >= 11 {
		e.int32(-1)
	}
	e.length(p.size)
}

type encoder struct {
	buf      []byte
	flexible bool
}

func (e *encoder) int16(n int16) { e.buf = binary.BigEndian.AppendUint16(e.buf, uint16(n)) }
func (e *encoder) int32(n int32) { e.buf = binary.BigEndian.AppendUint32(e.buf, uint32(n)) }
func (e *encoder) int64(n int64) { e.buf = binary.BigEndian.AppendUint64(e.buf, uint64(n)) }

func (e *encoder) length(n int) {
	if e.flexible {
		e.buf = binary.AppendUvarint(e.buf, uint64(n)+1)
	} else {
		e.int32(int32(n))
	}
}

func (e *encoder) text(s string) {
	if e.flexible {
		e.length(len(s))
	} else {
		e.int16(int16(len(s)))
	}
	e.buf = append(e.buf, s...)
}

func (e *encoder) tags() {
	if e.flexible {
		e.buf = append(e.buf, 0)
	}
}
