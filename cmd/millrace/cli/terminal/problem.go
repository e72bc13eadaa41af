package terminal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"
)

// This file defines how a command fails, and with which exit code.
//
// A command returns a Problem, and Report prints it as "error", "why" and "try" lines.

// Exit codes. Scripts rely on them, so they must not change.
const (
	OK          = 0
	Failed      = 1
	BadUsage    = 2
	NotFound    = 3
	Conflict    = 4
	NotAllowed  = 5
	Unreachable = 6
	Unsafe      = 7
	Degraded    = 8
	Interrupted = 130 // 128 + SIGINT, the shells' convention
)

// A Problem is an error for the user: what happened, why, and what to try. Code is the exit code.
type Problem struct {
	Code     int
	What     string
	Why      string
	Try      []string
	Err      error // the cause, for errors.Is
	Reported bool  // already printed; Report only returns the code
}

func (p *Problem) Error() string { return p.What }
func (p *Problem) Unwrap() error { return p.Err }

// Because sets the "why" line.
func (p *Problem) Because(why string) *Problem { p.Why = why; return p }

// Suggest adds "try" lines.
func (p *Problem) Suggest(lines ...string) *Problem { p.Try = append(p.Try, lines...); return p }

// Fail formats a Problem like fmt.Errorf. It quotes strings that a terminal can't show.
func Fail(code int, format string, args ...any) *Problem {
	err := fmt.Errorf(format, quoteArgs(args)...)
	return &Problem{Code: code, What: err.Error(), Err: errors.Unwrap(err)}
}

// Usage is Fail with the code BadUsage.
func Usage(format string, args ...any) *Problem { return Fail(BadUsage, format, args...) }

// Explain turns any error into a problem.
func Explain(err error) *Problem {
	var p *Problem
	if errors.As(err, &p) {
		return p
	}
	var network *net.OpError
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &network):
		return Fail(Unreachable, "%w", err)
	case errors.Is(err, os.ErrNotExist):
		return Fail(NotFound, "%w", err)
	case errors.Is(err, os.ErrPermission):
		return Fail(NotAllowed, "%w", err)
	}
	return Fail(Failed, "%w", err)
}

// Report prints err with its reason and what to try, and returns the exit code.
func Report(w io.Writer, err error) int {
	if err == nil {
		return OK
	}
	p := Explain(err)
	if p.Reported {
		return p.Code
	}
	fmt.Fprintf(w, "error: %s\n", indent(HidePasswords(p.What), "       "))
	if p.Why != "" {
		fmt.Fprintf(w, "  why:   %s\n", indent(HidePasswords(p.Why), "         "))
	}
	for i, line := range p.Try {
		label := "  try:   "
		if i > 0 {
			label = "         "
		}
		fmt.Fprintf(w, "%s%s\n", label, line)
	}
	return p.Code
}

// urlLogin matches a URL from its scheme's end to its last @, if a colon follows the first name.
var urlLogin = regexp.MustCompile(`(://[^/:@\s]*:)(\d+/)?\S*@`)

// HidePasswords replaces the passwords of URLs. Errors repeat what the user has typed, and end up in logs.
func HidePasswords(text string) string {
	return urlLogin.ReplaceAllStringFunc(text, func(match string) string {
		parts := urlLogin.FindStringSubmatch(match)
		if parts[2] != "" { // a port, and the @ is in the path
			return match
		}
		return parts[1] + "xxxxx@"
	})
}

// indent puts margin before every line but the first.
func indent(text, margin string) string { return strings.ReplaceAll(text, "\n", "\n"+margin) }
