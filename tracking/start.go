package tracking

import "github.com/millrace/millrace/segstore/chunk"

// AtStart is the value of a consumer name whose consumer begins at offset 0, and has finished no message.
// A stored offset names the last finished message, and none comes before 0.
//
// The value takes the place of an offset in the log, so it is replicated like one, and the first store
// replaces it. It is no offset: only clients that know wire.StoredAtStart may see it. It is not the highest
// number, because operators store that one. Nodes of release 0.3 don't know it, so it needs metadata version 5.
const AtStart chunk.Offset = 0xFFFF_FFFF_5A45_524F // ends in "ZERO"

// Before returns what a reference must hold for its consumer to go on at next.
func Before(next chunk.Offset) chunk.Offset {
	if next == 0 {
		return AtStart
	}
	return next - 1
}
