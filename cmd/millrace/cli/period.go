package cli

import (
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/usertext"
)

const periodExample = "7d, 2w, 12h, 1h30m"

// parsePeriod reads an age: 2w, 36h, 1h30m. It needs a unit, where other times are
// seconds without one: ages say what is deleted, and whoever writes 7 means days.
func parsePeriod(text string) (time.Duration, bool) {
	age, ok := usertext.Duration(text)
	alone := strings.Trim(text, "0123456789.,_ ") == ""
	return age, ok && age > 0 && !alone
}

// protocolAge turns an age that a person wrote into the protocol's form, a whole number of
// one unit. Text in that form stays as it is, since the broker compares it with the text of
// clients that declare the stream anew.
func protocolAge(text string) (string, error) {
	if _, err := catalog.ParseRetention(map[string]string{"max-age": text}); err == nil && text != "" {
		return text, nil
	}
	age, ok := parsePeriod(text)
	if !ok || age%time.Second != 0 {
		return "", usage("max-age is %q, but must be whole seconds or more, of the units s m h d w M Y", text).suggest("such as " + periodExample)
	}
	for _, unit := range []struct {
		name string
		span time.Duration
	}{{"D", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}} {
		if age%unit.span == 0 {
			return strconv.FormatInt(int64(age/unit.span), 10) + unit.name, nil
		}
	}
	return strconv.FormatInt(int64(age/time.Second), 10) + "s", nil
}
