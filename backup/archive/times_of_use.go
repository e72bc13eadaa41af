package archive

import (
	"errors"
	"slices"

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
