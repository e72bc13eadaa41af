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

	"github.com/millrace/millrace/internal/shell"
)

// An interrupt ends any prompt at once and restores the terminal's mode.

func interrupted() error { return Fail(Interrupted, "interrupted: nothing was done") }

// Await returns the result of read, or an error if the process is interrupted first. A read from a
// terminal can't be cancelled, so its goroutine then lives until the process exits.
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

// readLine reads a line and strips the line ending, which the last line may lack.
func (t *Terminal) readLine() (string, error) {
	line, err := Await(t, func() (string, error) { return bufio.NewReader(t.In).ReadString('\n') })
	if errors.Is(err, io.EOF) && line != "" {
		err = nil
	}
	return strings.TrimRight(line, "\r\n"), err
}

// Confirm prints the warning and makes the user type name before a destructive change.
func Confirm(t *Terminal, warning, name string) error {
	if !t.InTTY {
		return Usage("there is no terminal to confirm on: %s", Paragraph(warning)).Suggest("--yes   to skip the confirmation")
	}
	fmt.Fprintf(t.Err, "%s\nType its name to go on: ", warning)
	line, err := t.readLine()
	switch {
	case errors.Is(err, io.EOF):
		fmt.Fprintln(t.Err)
		return Fail(Failed, "not confirmed: nothing was done")
	case err != nil:
		return fmt.Errorf("read the confirmation: %w", err)
	case line != name && line != shell.Visible(name):
		return Fail(Failed, "not confirmed: nothing was done")
	}
	return nil
}

// AskTwice prompts twice for a new password, without echo.
func AskTwice(t *Terminal) (string, error) {
	fd := int(os.Stdin.Fd())
	before, err := term.MakeRaw(fd) // in raw mode, Ctrl-C arrives as a key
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
		return "", Fail(Failed, "the passwords differ: nothing was done")
	}
	return typed[0], nil
}

// Control keys, as a terminal in raw mode sends them.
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
			return "", Fail(Failed, "no password was typed: nothing was done")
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
