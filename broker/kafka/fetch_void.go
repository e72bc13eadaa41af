package kafka

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// A topic that is created again keeps its id, and a Fetch names it. So a client can't see that its position belongs to
// the former topic. Most clients drop it when their group removes them. But @platformatic/kafka keeps it unless the group
// has a stored offset, and a consumer without a group hears nothing. Both would skip the new topic's first records.
//
// While the new topic is still short, such a Fetch is out of range, and the client applies its auto.offset.reset. The
// connection remembers where its reader stood, so that the client gets the same answer if the topic has grown faster.

// formerPosition is where a reader stood when it was closed.
type formerPosition struct {
	timeline int64
	next     chunk.Offset
	named    time.Time // it is forgotten when the reader would have been
}

// isVoidIn reports whether a Fetch goes on from this position in a stream that has begun anew. A restored stream and a
// mirror continue another one, so the position may be right there.
func (f formerPosition) isVoidIn(stream *catalog.Stream, offset chunk.Offset) bool {
	now := stream.Timeline()
	beganAnew := now.ID != f.timeline && !now.Forked && !stream.Mirrored()
	return beganAnew && offset == f.next && offset > 0
}
