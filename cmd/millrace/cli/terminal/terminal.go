package terminal

import (
	"io"
	"os"

	"golang.org/x/term"
)

// Terminal is what a command reads from and writes to.
type Terminal struct {
	In       io.Reader
	Out, Err io.Writer
	// draw is standard error without escaping, for our own control sequences.
	draw io.Writer
	// screen is standard output without escaping, and size measures it. Both are nil without a terminal.
	screen io.Writer
	size   func() (columns, rows int)
	// These report which streams are terminals. Prompts and progress lines need one.
	InTTY, OutTTY, ErrTTY bool
	Getenv                func(string) string
	Interrupted           <-chan struct{} // closed when a signal asks the process to exit
	// ConnectionFlags are the given flags for reaching a node. A printed command
	// repeats them, so that it reaches the same cluster.
	ConnectionFlags []any
}

// OfProcess returns the standard streams of this process. It escapes control characters on standard
// error, and on standard output if that is a terminal.
func OfProcess() *Terminal {
	t := &Terminal{
		In: os.Stdin, Out: os.Stdout, Err: &EscapingWriter{To: os.Stderr}, draw: os.Stderr,
		InTTY:  term.IsTerminal(int(os.Stdin.Fd())),
		OutTTY: term.IsTerminal(int(os.Stdout.Fd())),
		ErrTTY: term.IsTerminal(int(os.Stderr.Fd())),
		Getenv: os.Getenv,
	}
	if t.OutTTY {
		t.screen = os.Stdout
		t.size = func() (columns, rows int) {
			columns, rows, _ = term.GetSize(int(os.Stdout.Fd())) // 0 if they are unknown
			return columns, rows
		}
		columns, _ := t.size()
		t.Out = &EscapingWriter{To: os.Stdout, Columns: columns}
	}
	return t
}
