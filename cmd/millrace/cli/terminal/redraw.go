package terminal

import (
	"fmt"
	"strings"
)

// clearScreen moves the cursor to the top left corner, and erases what follows.
const clearScreen = "\033[H\033[J"

// Redraw replaces the screen with a title and with what write prints, unless write returns false.
// Errors come first, because the screen may be too short for the rest. A file or a pipe gets the
// output as it is.
func (t *Terminal) Redraw(title string, write func() bool) {
	if t.screen == nil {
		write()
		return
	}
	var out, problems strings.Builder
	columns, rows := t.size()
	stdout := t.Out
	stderr := t.Err
	t.Out = &EscapingWriter{To: &out, Columns: columns}
	t.Err = &EscapingWriter{To: &problems}
	show := write()
	t.Out = stdout
	t.Err = stderr
	if !show {
		return
	}
	lines := strings.SplitAfter(title+"\n"+problems.String()+"\n"+out.String(), "\n")
	if rows > 2 && len(lines) > rows {
		lines = append(lines[:rows-2], fmt.Sprintf("… %d more lines\n", len(lines)-rows+1))
	}
	fmt.Fprint(t.screen, clearScreen+strings.Join(lines, ""))
}
