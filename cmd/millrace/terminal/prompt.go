package terminal

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/millrace/millrace/cmd/millrace/exit"
	"github.com/millrace/millrace/cmd/millrace/screen"
)

// Questions to a person. An interrupt ends every one of them at once and leaves
// the terminal as it was.

func interrupted() error { return exit.Fail(exit.Interrupted, "interrupted: nothing was done") }

// Await returns what read returns, or that the process was told to end. A read from
// a terminal can't be called off: it goes on alone until the process ends.
func Await[T any](t *Terminal, read func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := read()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-t.Interrupted:
		fmt.Fprintln(t.Err)
		var none T
		return none, interrupted()
	}
}

// readLine reads a line without its end. The last one may lack that.
func (t *Terminal) readLine() (string, error) {
	line, err := Await(t, func() (string, error) { return bufio.NewReader(t.In).ReadString('\n') })
	if errors.Is(err, io.EOF) && line != "" {
		err = nil
	}
	return strings.TrimRight(line, "\r\n"), err
}

// Confirm has a person type the name of what is going to be lost.
func Confirm(t *Terminal, warning, name string) error {
	if !t.InTTY {
		return exit.Usage("nobody is there to confirm: %s", warning).Suggest("--yes   if it is meant")
	}
	fmt.Fprintf(t.Err, "%s\nType its name to go on: ", warning)
	line, err := t.readLine()
	switch {
	case errors.Is(err, io.EOF):
		fmt.Fprintln(t.Err)
		return exit.Fail(exit.Failed, "not confirmed: nothing was done")
	case err != nil:
		return fmt.Errorf("read the confirmation: %w", err)
	case line != name && line != screen.Quote(name):
		return exit.Fail(exit.Failed, "not confirmed: nothing was done")
	}
	return nil
}

// AskTwice has a person type a password that is not shown.
func AskTwice(t *Terminal) (string, error) {
	fd := int(os.Stdin.Fd())
	before, err := term.MakeRaw(fd) // each key comes as it is typed, an interrupt too
	if err != nil {
		return "", fmt.Errorf("read the new password: %w", err)
	}
	defer func() { _ = term.Restore(fd, before) }()
	in := bufio.NewReader(t.In)
	var typed [2]string
	for i, question := range []string{"New password: ", "Once more: "} {
		fmt.Fprint(t.Err, question)
		typed[i], err = Await(t, func() (string, error) { return readSecret(in) })
		fmt.Fprint(t.draw, "\r\n")
		if err != nil {
			return "", err
		}
	}
	if typed[0] != typed[1] {
		return "", exit.Fail(exit.Failed, "the two are not the same: nothing was done")
	}
	return typed[0], nil
}

// Keys as a terminal sends them that passes all on.
const (
	keyInterrupt = 'C' & 0x1f
	keyEnd       = 'D' & 0x1f
	keyClear     = 'U' & 0x1f
	keyBackspace = '\b'
	keyDelete    = 0x7f
)

// readSecret reads keys up to the end of a line.
func readSecret(in io.ByteReader) (string, error) {
	var typed []byte
	for {
		key, err := in.ReadByte()
		switch {
		case err != nil:
			return "", fmt.Errorf("read the new password: %w", err)
		case key == keyInterrupt:
			return "", interrupted()
		case key == keyEnd && len(typed) == 0:
			return "", exit.Fail(exit.Failed, "no password was typed: nothing was done")
		case key == '\r' || key == '\n' || key == keyEnd:
			return string(typed), nil
		case key == keyClear:
			typed = nil
		case key == keyBackspace || key == keyDelete:
			_, last := utf8.DecodeLastRune(typed)
			typed = typed[:len(typed)-last]
		default:
			typed = append(typed, key)
		}
	}
}
