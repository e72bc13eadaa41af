package output

import (
	"fmt"
	"strconv"
	"time"
)

// A Cell is one value of a listing: as a person reads it, and as CSV has it for
// programs, which is the number alone, in the unit that the column's name tells.
type Cell struct{ Text, CSV string }

// TextCell is a cell that reads the same for both, but for "-" and "?": they show a
// person that there is nothing, or that nobody knows, which CSV leaves empty.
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

func CountCell(n uint64) Cell { return Cell{Count(n), strconv.FormatUint(n, 10)} }

// SizeCell is a number of bytes.
func SizeCell(n uint64) Cell { return Cell{Size(n), strconv.FormatUint(n, 10)} }

// PercentCell is a share: a percentage, or the ratio alone.
func PercentCell(part, whole uint64) Cell {
	c := Cell{Text: Percent(part, whole)}
	if whole > 0 {
		c.CSV = Decimal(float64(part) / float64(whole))
	}
	return c
}

// DurationCell is a time in milliseconds, shown as text.
func DurationCell(ms int64, text string) Cell { return Cell{text, strconv.FormatInt(ms, 10)} }

// TimeCell is a moment in milliseconds; 0 is none.
func TimeCell(ms int64) Cell {
	if ms == 0 {
		return TextCell(None)
	}
	return Cell{moment(ms), time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")}
}

// NumberCell is a figure with so many decimals and a unit, as people read it; 0 is
// none.
func NumberCell(v float64, decimals int, unit string) Cell {
	if v == 0 {
		return TextCell(None)
	}
	return Cell{fmt.Sprintf("%.*f%s", decimals, v, unit), Decimal(v)}
}

// RateCell is a figure of which people do not want the decimals.
func RateCell(v float64) Cell { return Cell{Count(uint64(v)), Decimal(v)} }

func Decimal(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// OptionalCell is a cell of a number, or that there is none.
func OptionalCell(n *uint64, of func(uint64) Cell) Cell {
	if n == nil {
		return TextCell(None)
	}
	return of(*n)
}
