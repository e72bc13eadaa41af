package terminal

import (
	"fmt"
	"strings"
	"testing"
)

func TestRedraw(t *testing.T) {
	var screen strings.Builder
	term := &Terminal{screen: &screen, size: func() (int, int) { return 80, 6 }}
	for _, show := range []bool{true, false} {
		term.Redraw("title", func() bool {
			fmt.Fprint(term.Out, "\033a\nb\nc\nd\n")
			fmt.Fprintln(term.Err, "error")
			return show
		})
	}
	if want := clearScreen + "title\nerror\n\n\\u001ba\n… 3 more lines\n"; screen.String() != want {
		t.Errorf("got %q, want %q", &screen, want)
	}
}
