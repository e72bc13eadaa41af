package output

import (
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

func Count(n uint64) string { return humanize.BigComma(new(big.Int).SetUint64(n)) }

// Plural is a number of things as a person says it: 1 segment, 2 segments.
func Plural[N int | uint64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return Count(uint64(n)) + " " + thing + "s"
}

func Size(n uint64) string { return humanize.Bytes(n) }

// Percent is a share; of nothing there is none.
func Percent(part, whole uint64) string {
	if whole == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f %%", 100*float64(part)/float64(whole))
}

// Period shows how long something took, or takes, at a glance: 37d, 4h12m, 31s.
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

func Milliseconds(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).String()
}

// moment shows a chunk's timestamp; 0 is "none".
func moment(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05.000")
}

func Rate(n uint64, elapsed time.Duration) string {
	return fmt.Sprintf("%s/s", humanize.Comma(int64(float64(n)/max(elapsed.Seconds(), 1e-9))))
}
