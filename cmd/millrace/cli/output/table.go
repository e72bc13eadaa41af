package output

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

const (
	columnSpacing = 2 // blanks between columns
	// narrowest is the width up to which a cell always stays in its column.
	narrowest = 24
)

// A tableColumn is a column's title and cells as they are shown.
type tableColumn struct {
	right bool
	cells []string
	sizes []int
	width int
}

// printTable writes the listing in aligned columns. It never truncates a cell, so names can be copied. On a
// terminal that is too narrow, a long cell ends its line, and the rest of its row follows on the next one.
func (l *Listing) printTable(w io.Writer, wide bool) error {
	columns := l.tableColumns(wide)
	if screen, ok := w.(*terminal.EscapingWriter); ok && screen.Columns > 0 {
		narrow(columns, screen.Columns)
	}
	for row := range len(l.rows) + 1 {
		line := ""
		end := 0
		for _, c := range columns {
			end += c.width + columnSpacing
			switch cell, spare := c.cells[row], c.width-c.sizes[row]; {
			case spare < 0:
				line += cell + "\n" + strings.Repeat(" ", end)
			case c.right:
				line += strings.Repeat(" ", spare) + cell + strings.Repeat(" ", columnSpacing)
			default:
				line += cell + strings.Repeat(" ", spare+columnSpacing)
			}
		}
		if _, err := fmt.Fprintln(w, strings.TrimRight(line, " \n")); err != nil {
			return err
		}
	}
	return nil
}

func (l *Listing) tableColumns(wide bool) (columns []*tableColumn) {
	for i, declared := range l.Columns {
		if declared.wide && !wide {
			continue
		}
		c := &tableColumn{right: declared.rightAligned, cells: append([]string{declared.title}, make([]string, len(l.rows))...)}
		for row, cells := range l.rows {
			if i < len(cells) {
				c.cells[row+1] = shell.Visible(cells[i].Text)
			}
		}
		for _, cell := range c.cells {
			c.sizes = append(c.sizes, text.StringWidthWithoutEscSequences(cell))
		}
		c.width = slices.Max(c.sizes)
		columns = append(columns, c)
	}
	return columns
}

// narrow shrinks the widest column to its next shorter cell, until the table fits the available width.
func narrow(columns []*tableColumn, space int) {
	for {
		total := -columnSpacing
		for _, c := range columns {
			total += c.width + columnSpacing
		}
		widest := slices.MaxFunc(columns, func(a, b *tableColumn) int { return a.width - b.width })
		if total <= space || widest.width <= narrowest {
			return
		}
		next := 0
		for _, size := range widest.sizes {
			if size < widest.width {
				next = max(next, size)
			}
		}
		widest.width = next
	}
}
