package archive

import (
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// end is the JSON of a record of kindEnd. The times of use are here, and not in the offsets' records, because an older
// release ignores a key that it does not know. So it can still restore the file.
type end struct {
	*Description
	// TimesOfUse has one time for each stored offset before it, in their order.
	TimesOfUse []byte `json:"times_of_use,omitempty"`
}

// encodeTimes returns nil if no offset has a time of use.
func encodeTimes(offsets []Offset) (encoded []byte) {
	if !slices.ContainsFunc(offsets, func(o Offset) bool { return o.Use.Known() }) {
		return nil
	}
	for _, o := range offsets {
		encoded = o.Use.Append(encoded)
	}
	return encoded
}

// decodeTimes gives the offsets the times that encodeTimes has returned for them.
func decodeTimes(offsets []Offset, encoded []byte) (err error) {
	if len(encoded) == 0 {
		return nil
	}
	for i := range offsets {
		if offsets[i].Use, encoded, err = tracking.CutTimeOfUse(encoded); err != nil {
			return err
		}
	}
	if len(encoded) > 0 {
		return errors.New("it has more times of use than stored offsets")
	}
	return nil
}

// ResumeUse returns all of a stream's offsets for a restore, with their times of use moved forward until the latest is
// now. No consumer could run while the stream was only a backup, so that time must not count as idle.
func ResumeUse(offsets []Offset, now time.Time) []Offset {
	var latest chunk.Timestamp
	for _, o := range offsets {
		latest = max(latest, o.Use.Last)
	}
	shift := max(chunk.Timestamp(now.UnixMilli())-latest, 0)
	resumed := slices.Clone(offsets)
	for i := range resumed {
		if use := &resumed[i].Use; use.Known() {
			use.First += shift
			use.Last += shift
		}
	}
	return resumed
}
