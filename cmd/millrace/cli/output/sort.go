package output

import (
	"cmp"
	"math/big"
	"slices"
	"strings"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// Sort orders the rows by a column, which has its title or its CSV name. A minus before the name
// puts the largest first. Numbers are compared as numbers, and rows without a value go last.
func (l *Listing) Sort(by string) error {
	name, descending := strings.CutPrefix(by, "-")
	name = strings.NewReplacer(" ", "_", "-", "_").Replace(strings.ToLower(name))
	column := slices.IndexFunc(l.Columns, func(c Column) bool {
		return c.name() == name || Left(c.title).name() == name || Left(c.title).Formerly(c.former).name() == name
	})
	if column < 0 {
		var names []string
		for _, c := range l.Columns {
			names = append(names, Left(c.title).name())
		}
		return terminal.Usage("--sort %s is not a column of this list", by).Suggest("one of " + strings.Join(names, ", "))
	}
	rows := make([]sortedRow, len(l.rows))
	for i, cells := range l.rows {
		text := cells[column].CSV
		rows[i] = sortedRow{l.values[i], cells, text, numberOf(text)}
	}
	slices.SortStableFunc(rows, func(a, b sortedRow) int {
		order := strings.Compare(a.text, b.text)
		if a.number != nil && b.number != nil {
			order = a.number.Cmp(b.number)
		}
		if descending {
			order = -order
		}
		return cmp.Or(cmp.Compare(a.kind(), b.kind()), order)
	})
	for i, row := range rows {
		l.values[i] = row.value
		l.rows[i] = row.cells
	}
	return nil
}

type sortedRow struct {
	value  any
	cells  []Cell
	text   string
	number *big.Rat // nil unless text is a number
}

// kind puts numbers before texts, and those before empty cells.
func (r *sortedRow) kind() int {
	switch {
	case r.number != nil:
		return 0
	case r.text != "":
		return 1
	}
	return 2
}

// numberOf reads a plain decimal exactly, because a float would confuse large offsets.
func numberOf(text string) *big.Rat {
	if strings.TrimLeft(text, "-.0123456789") != "" {
		return nil
	}
	number, _ := new(big.Rat).SetString(text)
	return number
}
