package usertext

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Age reads an age: 2w, 36h, 1h30m. Unlike other durations, it requires a unit. Ages decide what is
// deleted, and a user who writes 7 probably means days, not seconds.
func Age(text string) (time.Duration, bool) {
	age, ok := Duration(text)
	alone := strings.Trim(text, "0123456789.,_ ") == ""
	return age, ok && age > 0 && !alone
}

var protocolAge = regexp.MustCompile(`^(0*[1-9]\d*)([YMDhms])$`)

// MaxAge converts an age to the form of the stream argument max-age, a whole number of one unit. It leaves
// text in that form unchanged, because a broker compares the text when a client declares the stream again.
func MaxAge(text string) (string, bool) {
	if m := protocolAge.FindStringSubmatch(text); m != nil {
		n, err := strconv.ParseInt(m[1], 10, 64)
		return text, err == nil && n <= math.MaxInt64/unitDuration(m[2]).Milliseconds()
	}
	age, ok := Age(text)
	if !ok {
		return "", false
	}
	for _, unit := range []string{"D", "h", "m", "s"} {
		if age%unitDuration(unit) == 0 {
			return strconv.FormatInt(int64(age/unitDuration(unit)), 10) + unit, true
		}
	}
	return "", false
}

// AgeText writes an age exactly, in the largest unit that divides it.
func AgeText(d time.Duration) string {
	for _, unit := range []struct {
		name string
		span time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}} {
		if d >= unit.span && d%unit.span == 0 {
			return strconv.FormatInt(int64(d/unit.span), 10) + unit.name
		}
	}
	return d.String()
}
