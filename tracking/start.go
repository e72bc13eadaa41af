package tracking

import (
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// AtStart is the value of a consumer name whose consumer begins at offset 0, and has finished no message.
// A stored offset names the last finished message, and none comes before 0.
//
// The value takes the place of an offset in the log, so it is replicated like one, and the first store
// replaces it. It is no offset: only clients that know wire.StoredAtStart may see it. It is not the highest
// number, because operators store that one.
const AtStart chunk.Offset = 0xFFFF_FFFF_5A45_524F // ends in "ZERO"

// Before returns what a reference must hold for its consumer to go on at next.
func Before(next chunk.Offset) chunk.Offset {
	if next == 0 {
		return AtStart
	}
	return next - 1
}

// A remembered start is where "next" was when a consumer first asked for it. It must not be the consumer's offset if
// the client library prefers any stored offset to the application's own start. So it is an ordinary offset under a
// reserved name: replicas, mirrors and backups copy it, and lists leave it out.

// startPrefix begins the reserved names. It is stored in streams, so it must never change.
const startPrefix = "\x00start/"

// StartName returns the name that holds a consumer's remembered start.
func StartName(consumerName string) string { return string(AppendStartName(nil, []byte(consumerName))) }

// AppendStartName appends StartName. A name that would be too long ends in its digest instead.
func AppendStartName(dst, consumerName []byte) []byte {
	const room = ReferenceLengthMax - len(startPrefix)
	dst = append(dst, startPrefix...)
	if len(consumerName) < room {
		return append(dst, consumerName...)
	}
	return append(append(dst, consumerName[:room-DigestLength]...), Digest(string(consumerName))...)
}

// ConsumerOf returns the consumer that a stored name belongs to, and whether the name holds its remembered start.
// The result is abridged if StartName has abridged it.
func ConsumerOf(name string) (consumerName string, isStart bool) {
	return strings.CutPrefix(name, startPrefix)
}

// ReplacesStart reports whether a stored offset ends the need for a remembered start. 0 does not, because the Java
// client stores it by itself, and then takes it for "no offset".
func ReplacesStart(stored chunk.Offset) bool { return stored != 0 }
