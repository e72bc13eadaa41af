package command

import (
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
)

// PeriodExample lists valid ages, for error messages.
const PeriodExample = "7d, 2w, 12h, 1h30m"

// ParsePeriod parses an age, which needs a unit: 2w, 36h, 1h30m.
func ParsePeriod(text string) (time.Duration, bool) { return usertext.Age(text) }

// ProtocolAge converts an age to the protocol's form.
func ProtocolAge(text string) (string, error) {
	age, ok := usertext.MaxAge(text)
	if !ok {
		return "", terminal.Usage("max-age is %q, but must be whole seconds or more, in the units s m h d w M Y", text).Suggest("such as " + PeriodExample)
	}
	return age, nil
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
