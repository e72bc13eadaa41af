package archive

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// Checkpoint holds the stored offsets of a mirror after which the other mirrors of its source have caught up. It has
// an entry only for the consumers that have moved since, under their NameDigest. An ordinary stream has a nil one.
//
// Forced promotions, restores and take-overs all rewind to it, because a later offset may have overtaken the
// results that its consumer has published to another stream.
type Checkpoint map[string]chunk.Offset

const (
	// CompleteKey is present in a Checkpoint that leaves no consumer ahead of any mirror.
	CompleteKey = "complete"
	// NameDigestLength is the length of a NameDigest.
	NameDigestLength = 8
)

// NameDigest returns the short hash under which a mirror records a consumer name.
func NameDigest(reference string) string {
	sum := sha256.Sum256([]byte(reference))
	return base64.RawURLEncoding.EncodeToString(sum[:NameDigestLength*3/4])
}

// Complete reports whether Rewind leaves no consumer ahead of another mirror.
func (c Checkpoint) Complete() bool {
	_, complete := c[CompleteKey]
	return complete
}

// Rewind moves stored offsets back to the checkpoint. No consumer moves forward, or before the stream's first message.
func (c Checkpoint) Rewind(newest []Offset, first chunk.Offset) []Offset {
	earlier := slices.Clone(newest)
	for i, o := range earlier {
		if safe, moved := c[NameDigest(o.ConsumerName)]; moved {
			earlier[i].Offset = safe
		}
	}
	return Lower(newest, earlier, first)
}
