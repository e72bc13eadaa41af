package backup

import (
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/tracking"
)

// offsetsForMirror returns the stored offsets in a form that the asking cluster understands.
func offsetsForMirror(r *admin.Request, offsets []archive.Offset) []archive.Offset {
	if r.Query("remembered") == "true" {
		return offsets
	}
	return startsAsOffsets(offsets)
}

// startsAsOffsets turns each remembered start into the offset that release 0.6 would have stored. That release
// ignores a remembered start, so after a promotion the consumer would skip to the end.
func startsAsOffsets(offsets []archive.Offset) []archive.Offset {
	isStart := func(o archive.Offset) bool {
		_, is := tracking.ConsumerOf(o.ConsumerName)
		return is && len(o.ConsumerName) < tracking.ReferenceLengthMax // an abridged name is no consumer's
	}
	if !slices.ContainsFunc(offsets, isStart) {
		return offsets
	}
	list := slices.DeleteFunc(slices.Clone(offsets), isStart)
	indexes := make(map[string]int, len(list))
	for i, o := range list {
		indexes[o.ConsumerName] = i
	}
	for _, o := range offsets {
		if !isStart(o) {
			continue
		}
		o.ConsumerName, _ = tracking.ConsumerOf(o.ConsumerName)
		if at, stored := indexes[o.ConsumerName]; stored {
			if combined, _ := (tracking.Position{Offset: list[at].Offset, Stored: true, Start: o.Offset, Remembered: true}).WithStart(); combined != list[at].Offset {
				list[at] = archive.Offset{ConsumerName: o.ConsumerName, Offset: combined, Use: list[at].Use}
			}
		} else {
			list = append(list, o)
		}
	}
	return list
}
