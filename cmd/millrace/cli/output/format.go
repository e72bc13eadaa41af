package output

import (
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// Count formats n with thousands separators.
func Count(n uint64) string { return humanize.BigComma(new(big.Int).SetUint64(n)) }

// Plural formats a count with its noun: 1 segment, 2 segments.
func Plural[N int | uint64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	if stem, ok := strings.CutSuffix(thing, "cy"); ok { // policy
		thing = stem + "cie"
	}
	return Count(uint64(n)) + " " + thing + "s"
}

// Size formats bytes in decimal units: 20 GB.
func Size(n uint64) string { return humanize.Bytes(n) }

// Percent formats part/whole as a percentage, or "-" if whole is 0.
func Percent(part, whole uint64) string {
	if whole == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f %%", 100*float64(part)/float64(whole))
}

// Period formats a duration roughly: 37d, 4h12m, 31s.
func Period(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= time.Minute:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	case d >= time.Second:
		return d.Round(time.Second).String()
	}
	return d.Round(time.Millisecond).String()
}

// Milliseconds formats a duration exactly: 1.5s.
func Milliseconds(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).String()
}

// Rate formats n per second.
func Rate(n uint64, elapsed time.Duration) string {
	return fmt.Sprintf("%s/s", humanize.Comma(int64(float64(n)/max(elapsed.Seconds(), 1e-9))))
}
