package archive

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// RewindPoint holds the stored offsets of a mirror after which the other mirrors of its source have caught up. It has
// an entry only for the consumers whose offset or metadata has changed since, under their tracking.Digest. An ordinary
// stream has a nil one.
//
// Forced promotions, restores and take-overs all rewind to it, because a later offset may have overtaken the
// results that its consumer has published to another stream.
//
// Its JSON key and a query parameter call it a checkpoint, and must keep that word.
type RewindPoint map[string]chunk.Offset

// CompleteKey is present in a RewindPoint that leaves no consumer ahead of any mirror.
const CompleteKey = "complete"

// Complete reports whether Rewind leaves no consumer ahead of another mirror.
func (c RewindPoint) Complete() bool {
	_, complete := c[CompleteKey]
	return complete
}

// Rewind moves stored offsets back to the rewind point. No consumer moves forward, or before the stream's first message.
// The rewind point holds no metadata, so a consumer with an entry loses its own.
func (c RewindPoint) Rewind(newest []Offset, first chunk.Offset) []Offset {
	earlier := slices.Clone(newest)
	for i, o := range earlier {
		if safe, moved := c[tracking.Digest(o.ConsumerName)]; moved {
			earlier[i] = Offset{ConsumerName: o.ConsumerName, Offset: safe}
		}
	}
	return Lower(newest, earlier, first)
}
