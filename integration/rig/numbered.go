package rig

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

// NumberedNode is a node for tests of retention. Its streams have the smallest segments and one
// publisher each. Every message holds its own offset, so a read can check itself.
type NumberedNode struct {
	T    *testing.T
	Node *harness.Node
	Conn *client.Conn
	Next map[string]int // offset of the stream's next message
}

const (
	SmallSegment = 64 << 10 // the least that a segment may be
	MessageBytes = 1000
	// UnitMessages fill a segment and no more: the next message begins another.
	UnitMessages = SmallSegment/MessageBytes + 1
)

var RetainOften = []string{"--retention-interval", "100ms"}

func (r *NumberedNode) Connect() {
	r.T.Helper()
	r.Conn = Dial(r.T, r.Node)
	conn := r.Conn
	r.T.Cleanup(func() { conn.Abort() })
}

// Restart starts the node again after stop has ended it.
func (r *NumberedNode) Restart(stop func()) {
	r.T.Helper()
	r.Conn.Abort()
	stop()
	r.Node.Restart()
	r.Connect()
}

func (r *NumberedNode) Context() context.Context {
	ctx, cancel := context.WithTimeout(r.T.Context(), UsableWithin)
	r.T.Cleanup(cancel)
	return ctx
}

// Create makes a stream of small segments; pairs are its other arguments.
func (r *NumberedNode) Create(stream string, pairs ...string) {
	r.T.Helper()
	arguments := map[string]string{"stream-max-segment-size-bytes": strconv.Itoa(SmallSegment)}
	for i := 0; i < len(pairs); i += 2 {
		arguments[pairs[i]] = pairs[i+1]
	}
	harness.Must(r.T, r.Conn.Create(r.Context(), stream, arguments))
}

// NumberedMessage is what the record at an offset holds.
func NumberedMessage(offset int) []byte {
	return fmt.Appendf(nil, "%d %s", offset, strings.Repeat("x", MessageBytes-10))
}

// Publish writes messages and has them confirmed.
func (r *NumberedNode) Publish(stream string, count int) {
	r.T.Helper()
	harness.Must(r.T, r.TryPublish(r.Context(), stream, count))
}

func (r *NumberedNode) TryPublish(ctx context.Context, stream string, count int) error {
	return harness.Publish(ctx, r.Conn, client.PublisherConfig{Stream: stream}, nextNumbered(r.Next, stream, count)...)
}

// nextNumbered returns the next messages of a stream, and counts them in next.
func nextNumbered(next map[string]int, stream string, count int) [][]byte {
	first := next[stream]
	next[stream] += count
	return harness.Messages(count, func(i int) []byte { return NumberedMessage(first + i) })
}

// Units writes whole units, one after the other.
func (r *NumberedNode) Units(stream string, count int) {
	r.T.Helper()
	for range count {
		r.Publish(stream, UnitMessages)
	}
}

// Stats returns a stream's first offset and its next one. The protocol gives -1 for an empty
// stream, so Stats then asks the HTTP API.
func (r *NumberedNode) Stats(stream string) (first, next int) {
	r.T.Helper()
	stats, err := r.Conn.Stats(r.Context(), stream)
	harness.Must(r.T, err)
	if stats["first_chunk_id"] < 0 {
		s := r.Describe(stream)
		return int(s.FirstOffset), int(s.NextOffset)
	}
	return int(stats["first_chunk_id"]), int(stats["committed_offset"]) + 1
}

func (r *NumberedNode) Describe(stream string) (s admin.Stream) {
	r.T.Helper()
	harness.Must(r.T, r.Node.Call("GET", "/api/v1/streams/%2F/"+stream, nil, &s))
	return s
}

// Read reads from a position to the stream's end, and returns the offset of the first record.
func (r *NumberedNode) Read(stream string, from wire.OffsetSpec) (first int) {
	r.T.Helper()
	first, err := ReadNumbered(r.Context(), r.Conn, stream, from, r.Next[stream])
	harness.Must(r.T, err)
	return first
}

var FromFirst = wire.OffsetSpec{Type: wire.OffsetFirst}

// ReadNumbered reads up to the offset end, and returns the first offset. Each record must name
// its own offset, and the offsets must ascend. Retention may make the reader skip some.
func ReadNumbered(ctx context.Context, conn *client.Conn, stream string, from wire.OffsetSpec, end int) (first int, err error) {
	first = -1
	due := -1
	err = ReadRecords(ctx, conn, stream, from, uint64(end), func(record client.Record) error {
		offset := int(record.Offset)
		text, _, _ := strings.Cut(string(record.Message), " ")
		switch said, err := strconv.Atoi(text); {
		case err != nil || said != offset:
			return fmt.Errorf("V2: the record at offset %d says %.20q", offset, record.Message)
		case offset < due:
			return fmt.Errorf("V9: offset %d comes after %d", offset, due-1)
		case first < 0:
			first = offset
		}
		due = offset + 1
		return nil
	})
	return first, err
}
