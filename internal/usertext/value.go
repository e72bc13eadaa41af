package usertext

import (
	"encoding/csv"
	"math"
	"math/bits"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// spans are the units of durations. Case is ignored, except that M is a month, as in the protocol's
// max-age.
var spans = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond, "ms": time.Millisecond,
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": day, "day": day, "w": 7 * day, "week": 7 * day,
	"month": 30 * day, "y": 365 * day, "year": 365 * day,
}

// unitDuration is the length of a unit; 0 if there is none of that name.
func unitDuration(unit string) time.Duration {
	if unit == "M" {
		return spans["month"]
	}
	unit = strings.ToLower(unit)
	if s, ok := spans[unit]; ok {
		return s
	}
	if len(unit) > 2 {
		return spans[strings.TrimSuffix(unit, "s")] // hours, mins
	}
	return 0
}

// Duration reads a time: 90s, 1h30m, 0.5 s, 7 days. A number alone is seconds.
func Duration(text string) (d time.Duration, ok bool) {
	rest, negative := strings.CutPrefix(strings.TrimSpace(text), "-")
	if rest == "" {
		return 0, false
	}
	for alone := true; rest != ""; alone = false {
		var n number
		var unit string
		if n, rest, ok = splitNumber(rest); !ok {
			return 0, false
		}
		next := strings.IndexAny(rest, "0123456789")
		if next < 0 {
			next = len(rest)
		}
		unit = strings.TrimSpace(rest[:next])
		rest = rest[next:]
		if alone && unit == "" && rest == "" {
			unit = "s"
		}
		part, ok := n.times(uint64(unitDuration(unit)))
		if !ok || unitDuration(unit) == 0 || part > math.MaxInt64-int64(d) {
			return 0, false
		}
		d += time.Duration(part)
	}
	if negative {
		d = -d
	}
	return d, true
}

// units are the units of sizes. G means GB, because Millrace shows sizes in powers of 1,000.
var units = []struct {
	name  string
	bytes uint64
}{
	{"EiB", 1 << 60}, {"PiB", 1 << 50}, {"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10},
	{"EB", 1e18}, {"PB", 1e15}, {"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3},
}

// Size reads a number of bytes: 1048576, 500MB, 1.5 GiB, 20g.
func Size(text string) (n int64, ok bool) {
	number, unit, ok := splitNumber(strings.TrimSpace(text))
	if !ok {
		return 0, false
	}
	unit = strings.ToLower(strings.TrimSpace(unit))
	if unit == "" || unit == "b" || unit == "byte" || unit == "bytes" {
		return number.times(1)
	}
	for _, u := range units {
		if name := strings.ToLower(u.name); unit == name || unit == strings.TrimSuffix(name, "b") {
			return number.times(u.bytes)
		}
	}
	return 0, false
}

// SizeText returns the shortest text that Size parses to exactly n.
func SizeText(n int64) string {
	shortest := strconv.FormatInt(n, 10)
	for _, u := range units {
		text := strconv.FormatInt(n/int64(u.bytes), 10) + u.name
		if n > 0 && n%int64(u.bytes) == 0 && len(text) <= len(shortest) {
			shortest = text
		}
	}
	return shortest
}

// Whole parses an integer. It is decimal, even with leading zeros, unless it starts with 0x, 0o or
// 0b.
func Whole(text string) (n int64, ok bool) {
	text = strings.TrimSpace(text)
	if len(text) > 2 && text[0] == '0' && strings.ContainsRune("xXoObB", rune(text[1])) {
		n, err := strconv.ParseInt(text, 0, 64)
		return n, err == nil
	}
	text, negative := strings.CutPrefix(text, "-")
	number, rest, ok := splitNumber(text)
	if !ok || rest != "" {
		return 0, false
	}
	if n, ok = number.times(1); negative {
		n = -n
	}
	return n, ok
}

// List parses a comma-separated list. It trims spaces and drops empty items. An item that contains
// a comma needs double quotes.
func List(text string) (items []string) {
	r := csv.NewReader(strings.NewReader(text))
	r.LazyQuotes = true
	r.TrimLeadingSpace = true
	r.FieldsPerRecord = -1
	lines, err := r.ReadAll()
	if err != nil { // an open quote
		lines = [][]string{strings.Split(text, ",")}
	}
	for _, line := range lines {
		for _, item := range line {
			item = strings.TrimSpace(item)
			if item != "" {
				items = append(items, item)
			}
		}
	}
	return items
}

// number is an unsigned decimal, split at the point: 1500.25 is 1500 and 0.25.
type number struct {
	whole uint64
	part  float64
}

// Commas and underscores may separate groups of digits. Any other comma is rejected, because 1,5
// may mean one and a half.
var numberAhead = regexp.MustCompile(`^\+?([0-9]{1,3}(?:,[0-9]{3})+|[0-9]+(?:_[0-9]+)*|)(\.[0-9]*)?`)

var withoutSeparators = strings.NewReplacer(",", "", "_", "")

// splitNumber splits text into its leading number and the rest.
func splitNumber(text string) (n number, rest string, ok bool) {
	m := numberAhead.FindStringSubmatch(text)
	if !strings.ContainsAny(m[0], "0123456789") {
		return n, text, false
	}
	n.part, _ = strconv.ParseFloat("0"+m[2], 64)
	n.whole, _ = strconv.ParseUint("0"+withoutSeparators.Replace(m[1]), 10, 64)
	return n, text[len(m[0]):], n.whole < math.MaxUint64 // ParseUint returns MaxUint64 on overflow
}

// times returns n × unit. It fails on overflow, and on a fraction of the smallest unit, such as
// half a byte.
func (n number) times(unit uint64) (int64, bool) {
	high, low := bits.Mul64(n.whole, unit)
	part := math.Round(n.part * float64(unit))
	if high > 0 || low > math.MaxInt64-uint64(part) || unit == 1 && n.part != 0 {
		return 0, false
	}
	return int64(low + uint64(part)), true
}

// ParseOffset reads a whole number, also with the commas that tables print.
func ParseOffset(text string) (offset uint64, ok bool) {
	if n, rest, ok := splitNumber(text); ok && rest == "" && !strings.ContainsAny(text, "+.") {
		return n.whole, true
	}
	offset, err := strconv.ParseUint(text, 10, 64) // splitNumber refuses the highest one
	return offset, err == nil
}
