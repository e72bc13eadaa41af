package output

import (
	"encoding/csv"
	"io"
	"regexp"
	"slices"
)

// Spreadsheets evaluate a cell that starts like a formula, even a quoted one. For example,
// =HYPERLINK(…) can leak other cells. Signed numbers start the same way but must stay numbers.
var (
	formula = regexp.MustCompile("^[=+\\-@\t\r\n＝＋－＠]")
	signed  = regexp.MustCompile(`^[+-]([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?$`)
)

// escapeFormula prefixes an apostrophe to a cell that a spreadsheet would evaluate.
func escapeFormula(cell string) string {
	if formula.MatchString(cell) && !signed.MatchString(cell) {
		return "'" + cell
	}
	return cell
}

// writeCSV writes lines of cells.
func writeCSV(w io.Writer, lines [][]string) error {
	out := csv.NewWriter(w)
	for _, line := range lines {
		cells := slices.Clone(line)
		for i := range cells {
			cells[i] = escapeFormula(cells[i])
		}
		if err := out.Write(cells); err != nil {
			return err
		}
	}
	out.Flush()
	return out.Error()
}
