package output

import (
	"fmt"
	"strconv"
	"time"
)

// A Cell is one value of a listing. Text is for tables. CSV holds the bare number, in the unit that
// the column's name gives.
type Cell struct{ Text, CSV string }

// TextCell has the same text in tables and CSV, except that None and Unknown are empty in CSV.
func TextCell(text string) Cell {
	if text == None || text == Unknown {
		return Cell{text, ""}
	}
	return Cell{text, text}
}

const (
	None    = "-"
	Unknown = "?"
)

// CountCell is a whole number, with thousands separators in tables.
func CountCell(n uint64) Cell { return Cell{Count(n), strconv.FormatUint(n, 10)} }

// SizeCell is a number of bytes.
func SizeCell(n uint64) Cell { return Cell{Size(n), strconv.FormatUint(n, 10)} }

// PercentCell is a percentage in tables and a ratio in CSV.
func PercentCell(part, whole uint64) Cell {
	c := Cell{Text: Percent(part, whole)}
	if whole > 0 {
		c.CSV = Decimal(float64(part) / float64(whole))
	}
	return c
}

// DurationCell is text in tables and milliseconds in CSV.
func DurationCell(ms int64, text string) Cell { return Cell{text, strconv.FormatInt(ms, 10)} }

// TimeCell is a time in Unix milliseconds. It shows 0 as None.
func TimeCell(ms int64) Cell {
	if ms == 0 {
		return TextCell(None)
	}
	return Cell{time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05.000"), time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")}
}

// NumberCell is a number that tables round and show with its unit. It shows 0 as None.
func NumberCell(v float64, decimals int, unit string) Cell {
	if v == 0 {
		return TextCell(None)
	}
	return Cell{fmt.Sprintf("%.*f%s", decimals, v, unit), Decimal(v)}
}

// RateCell is a number that tables show without decimals.
func RateCell(v float64) Cell { return Cell{Count(uint64(v)), Decimal(v)} }

// Decimal formats v at full precision, without an exponent.
func Decimal(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// OptionalCell returns of(*n), or None if n is nil.
func OptionalCell(n *uint64, of func(uint64) Cell) Cell {
	if n == nil {
		return TextCell(None)
	}
	return of(*n)
}
