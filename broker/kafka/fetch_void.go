package kafka

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// On Kafka, a topic that is created again has a new id, and @platformatic/kafka ends with UNKNOWN_TOPIC_ID. Here the id
// stays. That library keeps its position when its group removes it, so it would skip the new topic's first records.
// Its connection therefore remembers where each reader stood, and a Fetch that goes on from there is out of range.
//
// Other libraries must not get that error. Kafka lets them go on, and they may be right to, as after a topic was copied
// back. They would apply their auto.offset.reset in silence. In a group they drop their positions anyway.

// isPlatformatic recognises that library. All others that know Fetch 12 name themselves on each connection, in ApiVersions.
func isPlatformatic(software string, fetchVersion int16) bool {
	return software == "platformatic-kafka" || software == "" && fetchVersion >= 12
}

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
