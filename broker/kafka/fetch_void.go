package kafka

import (
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A topic that is created again keeps its id, and a Fetch names it. So a client can't see that its position belongs to
// the former topic. Most clients drop it when their group removes them. But @platformatic/kafka keeps it unless the group
// has a stored offset, and a consumer without a group hears nothing. Both would skip the new topic's first records.
//
// While the new topic is still short, such a Fetch is out of range, and the client applies its auto.offset.reset. The
// connection remembers where its reader stood, so that the client gets the same answer if the topic has grown faster.
//
// The same number can also be a right position in the new topic, and "out of range" would make that client skip records.
// So it passes if the new topic has given it out: in an answer to ListOffsets, or as a reading group's stored offset.

// formerPosition is where a reader stood when it was closed.
type formerPosition struct {
	timeline int64
	next     chunk.Offset
	named    time.Time // it is forgotten when the reader would have been
}

// mayBeVoidIn reports whether a Fetch goes on from this position in a stream that has begun anew. A restored stream and a
// mirror continue another one, so the position may be right there.
func (f formerPosition) mayBeVoidIn(stream *catalog.Stream, offset chunk.Offset) bool {
	now := stream.Timeline()
	beganAnew := now.ID != f.timeline && !now.Forked && !stream.Mirrored()
	return beganAnew && offset == f.next && offset > 0
}

// noteListed forgets a former position that ListOffsets has just given to the client.
func (rs *readers) noteListed(p topicPartition, offset chunk.Offset) {
	if r := rs.open[p]; r != nil {
		if _, exists := rs.client.Directory().View().Incarnation(r.stream.Incarnation); !exists {
			rs.close(p)
		}
	}
	if rs.former[p].next == offset {
		delete(rs.former, p)
	}
}

// checkVoid refuses a former position, unless it is a stored offset. It looks at every group that reads the stream,
// because a client asks for its offsets on another connection, and a Fetch names no group.
func (r *reader) checkVoid(leader *route.Target) error {
	if err := r.client.CatchUp(); err != nil { // the member may have joined through another node
		return route.ErrUnavailable
	}
	for g := range r.client.Directory().View().GroupsOf(r.stream.VHost, r.stream.Name) {
		stored, known, err := leader.QueryOffset(g.Name)
		if err != nil {
			return err
		}
		if known && tracking.After(stored) == r.next {
			r.mayBeVoid = false
			return nil
		}
	}
	r.mayBeVoid = false // so a client that insists on the offset gets it
	return errOutOfRange
}
