package command

import (
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
)

// PeriodExample lists valid ages, for error messages.
const PeriodExample = "7d, 2w, 12h, 1h30m"

// ParsePeriod parses an age: 2w, 36h, 1h30m. Unlike other durations, it requires a unit. Ages
// decide what is deleted, and a user who writes 7 probably means days, not seconds.
func ParsePeriod(text string) (time.Duration, bool) {
	age, ok := usertext.Duration(text)
	alone := strings.Trim(text, "0123456789.,_ ") == ""
	return age, ok && age > 0 && !alone
}

// ProtocolAge converts an age to the protocol's form, a whole number of one unit. It leaves text in
// that form unchanged, because the broker compares the text when a client declares the stream
// again.
func ProtocolAge(text string) (string, error) {
	if _, err := catalog.ParseRetention(map[string]string{"max-age": text}); err == nil && text != "" {
		return text, nil
	}
	age, ok := ParsePeriod(text)
	if !ok || age%time.Second != 0 {
		return "", terminal.Usage("max-age is %q, but must be whole seconds or more, in the units s m h d w M Y", text).Suggest("such as " + PeriodExample)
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

// ParseMoment reads @TIME: RFC 3339, or milliseconds since 1970.
func ParseMoment(text string) (ms int64, ok bool) {
	moment, ok := strings.CutPrefix(text, "@")
	if !ok {
		return 0, false
	}
	if ms, err := strconv.ParseInt(moment, 10, 64); err == nil {
		return ms, true
	}
	at, err := time.Parse(time.RFC3339, moment)
	return at.UnixMilli(), err == nil
}
