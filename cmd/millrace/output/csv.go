package output

import (
	"encoding/csv"
	"io"
	"regexp"
	"slices"
)

// Spreadsheets run a cell that begins like a formula, also one in quotes:
// =HYPERLINK(…) sends what stands beside it away. Numbers begin with a sign as well,
// and stay numbers.
var (
	formula = regexp.MustCompile("^[=+\\-@\t\r\n＝＋－＠]")
	signed  = regexp.MustCompile(`^[+-]([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?$`)
)

// inert is a cell as a spreadsheet takes it for text: an apostrophe stands before what
// would be a formula.
func inert(cell string) string {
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
			cells[i] = inert(cells[i])
		}
		if err := out.Write(cells); err != nil {
			return err
		}
	}
	out.Flush()
	return out.Error()
}
