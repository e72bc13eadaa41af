package terminal

import (
	"io"
	"os"

	"golang.org/x/term"

	"github.com/millrace/millrace/cmd/millrace/screen"
)

// Terminal is what a command reads from and writes to.
type Terminal struct {
	In       io.Reader
	Out, Err io.Writer
	// draw is err for what a terminal has to obey, such as the end of a line of
	// progress.
	draw io.Writer
	// The streams are a person's: progress is shown, questions may be asked.
	InTTY, OutTTY, ErrTTY bool
	Getenv                func(string) string
	Interrupted           <-chan struct{} // closed once the process is to end
}

func OfProcess() *Terminal {
	t := &Terminal{
		In: os.Stdin, Out: os.Stdout, Err: &screen.Writer{To: os.Stderr}, draw: os.Stderr,
		InTTY:  term.IsTerminal(int(os.Stdin.Fd())),
		OutTTY: term.IsTerminal(int(os.Stdout.Fd())),
		ErrTTY: term.IsTerminal(int(os.Stderr.Fd())),
		Getenv: os.Getenv,
	}
	if t.OutTTY {
		t.Out = &screen.Writer{To: os.Stdout}
	}
	return t
}
