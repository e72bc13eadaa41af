package route

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file has the bodies of the requests by which a node reads another node's replica. format.go describes them.

// readRequest asks another node for a stream's committed chunks from an offset on (MethodRead).
type readRequest struct {
	stream chunk.Incarnation
	offset chunk.Offset
	bytes  int
	// wantsPart asks for the bytes of one chunk from a position on.
	wantsPart bool
	position  int
	// id names a pipelined read. after, if set, replaces offset by the end of an earlier one.
	id, after uint64
	// floor is how far the replica must have committed; see consumerlog_floor.go.
	floor chunk.Offset
}

func (q *readRequest) append(body []byte) []byte {
	body = appendU64(body, uint64(q.stream), uint64(q.offset))
	body = appendFlag(binary.BigEndian.AppendUint32(body, uint32(q.bytes)), q.wantsPart)
	body = binary.BigEndian.AppendUint32(body, uint32(q.position))
	if q.id != 0 {
		body = appendU64(body, q.id, q.after)
	}
	if q.floor != 0 {
		body = appendU64(body, uint64(q.floor))
	}
	return body
}

// chunkBytesMax is the length of the largest chunk.
const chunkBytesMax = chunk.HeadLengthMax + chunk.DataLengthMax

func decodeRead(body []byte) (readRequest, error) {
	r := fields.NewReader(body)
	q := readRequest{stream: chunk.Incarnation(r.U64()), offset: chunk.Offset(r.U64()), bytes: int(r.U32()), wantsPart: flagOf(&r), position: int(r.U32())}
	const floorBytes = 8
	if len(r.Rest()) > floorBytes {
		q.id = r.U64()
		q.after = r.U64()
		r.Require(q.id > q.after && !q.wantsPart)
	}
	if r.More() {
		q.floor = chunk.Offset(r.U64())
		r.Require(q.floor > 0)
	}
	r.Require(q.bytes > 0 && q.bytes <= readBytesMax && q.position >= 0 && q.position < chunkBytesMax)
	r.Require(q.wantsPart || q.position == 0 && q.bytes >= answerHead)
	return q, endOf(&r)
}

// answerHead is the length of MethodRead's answer before the chunks.
const answerHead = 8 + 4

func putAnswerHead(answer []byte, next chunk.Offset, tooLarge int) {
	binary.BigEndian.PutUint64(answer, uint64(next))
	binary.BigEndian.PutUint32(answer[8:], uint32(tooLarge))
}

// answerContents describes the chunks of an answer.
type answerContents struct {
	start           chunk.Offset // of the first chunk
	last, next      chunk.Offset // the last chunk's base offset, and where the following read begins
	length, largest int          // in bytes: all chunks, and the largest one
	tooLarge        int          // the length of a first chunk that did not fit, or 0
}

var errBadAnswer = errors.New("another node's chunks are malformed")

// decodeAnswer verifies the answer to a read from an offset.
func decodeAnswer(stream chunk.Incarnation, from chunk.Offset, answer []byte) (chunks []byte, found answerContents, err error) {
	r := fields.NewReader(answer)
	next := chunk.Offset(r.U64())
	tooLarge := int(r.U32())
	chunks = r.Rest()
	switch {
	case r.Failed(), next < from, tooLarge < 0, tooLarge > chunkBytesMax, tooLarge > 0 && (len(chunks) > 0 || next != from):
		return nil, found, errBadAnswer
	case len(chunks) == 0:
		return nil, answerContents{next: next, tooLarge: tooLarge}, nil
	}
	if found, err = verifyChunks(stream, from, chunks); err == nil && found.next != next {
		err = errBadAnswer
	}
	return chunks, found, err
}

// verifyChunks checks that b is whole message chunks of the stream without a gap, of which the
// first ends after an offset.
func verifyChunks(stream chunk.Incarnation, from chunk.Offset, b []byte) (found answerContents, err error) {
	found.next = from
	for len(b) > 0 {
		h, err := chunk.Decode(stream, b)
		if err == nil && h.Length() > len(b) {
			err = chunk.ErrShort
		}
		if err == nil {
			err = h.VerifyData(b[h.HeadLength():h.Length()])
		}
		if err != nil {
			return found, fmt.Errorf("%w: after offset %d: %w", errBadAnswer, found.next, err)
		}
		if h.Type != chunk.User || h.Next() <= found.next || found.length > 0 && h.Start() != found.next {
			return found, fmt.Errorf("%w: a %s chunk at offset %d follows %d", errBadAnswer, h.Type, h.BaseOffset, found.next)
		}
		if found.length == 0 {
			found.start = h.Start()
		}
		found = answerContents{start: found.start, last: h.ID(), next: h.Next(), length: found.length + h.Length(), largest: max(found.largest, h.Length())}
		b = b[h.Length():]
	}
	return found, nil
}

// watchChange subscribes to one stream's commits on another node, or unsubscribes (methodWatch).
type watchChange struct {
	stream chunk.Incarnation
	on     bool
}

func (w watchChange) append(body []byte) []byte {
	return appendFlag(appendU64(body, uint64(w.stream)), w.on)
}

func decodeWatches(body []byte) (list []watchChange, err error) {
	r := fields.NewReader(body)
	for r.More() {
		list = append(list, watchChange{chunk.Incarnation(r.U64()), flagOf(&r)})
	}
	return list, endOf(&r)
}

// progress tells a subscribed node how far one stream is committed (methodAdvanced).
type progress struct {
	stream     chunk.Incarnation
	readable   bool
	stale      bool // see replication.Stale; only a cluster that compacts by key has such replicas
	last, next chunk.Offset
}

const readableStale = 2

func (p progress) append(body []byte) []byte {
	body = appendFlag(appendU64(body, uint64(p.stream)), p.readable)
	if p.stale {
		body[len(body)-1] = readableStale
	}
	return appendU64(body, uint64(p.last), uint64(p.next))
}

func decodeProgress(body []byte) (list []progress, err error) {
	r := fields.NewReader(body)
	for r.More() {
		stream := chunk.Incarnation(r.U64())
		readable := r.U8()
		p := progress{stream: stream, readable: readable > 0, stale: readable == readableStale, last: chunk.Offset(r.U64()), next: chunk.Offset(r.U64())}
		r.Require(readable <= readableStale && p.last <= p.next && (p.readable || p.next == 0))
		list = append(list, p)
	}
	return list, endOf(&r)
}

func appendFlag(body []byte, on bool) []byte {
	if on {
		return append(body, 1)
	}
	return append(body, 0)
}

func flagOf(r *fields.Reader) bool {
	flag := r.U8()
	r.Require(flag <= 1)
	return flag == 1
}
