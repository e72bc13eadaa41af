//go:build cases

package operations

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// interrupt is Ctrl-C.
const interrupt = "\x03"

// TestPrompts_interrupted types Ctrl-C at each question of the command line: the command
// ends, does nothing, and leaves the terminal as it was.
func TestPrompts_interrupted(t *testing.T) {
	t.Parallel()
	w := rig.NewWorld(t, harness.Start(t))
	before := w.Contents()
	environment := []string{"MILLRACE_ADDR=" + w.Node.HTTP}
	const name = "Type its name to go on: "
	for i, c := range []struct {
		args     string
		question string
		first    string // typed before that
	}{
		{args: "user passwd guest", question: "New password: "},
		{args: "stream delete orders", question: name},
		{args: "user delete bob", question: name},
		{args: "vhost delete shop", question: name},
		{args: "tracking delete orders app", question: name},
		{args: "tracking set orders app 1", question: name},
		{args: "replica remove orders dev", question: name},
		{args: "cluster remove dev", question: name},
		{args: "user add ann", question: "New password: "},
		{args: "user passwd bob", question: "Once more: ", first: "half\r"},
	} {
		for _, by := range []string{interrupt, "SIGTERM"} {
			if by != interrupt && i > 1 {
				continue // one question of each kind is enough
			}
			x := harness.StartTerminal(t, environment, strings.Fields(c.args)...)
			if c.first != "" {
				x.Await("New password: ")
				x.Type(c.first)
			}
			x.Await(c.question)
			if by == interrupt {
				x.Type(by)
			} else {
				x.Signal(syscall.SIGTERM)
			}
			begin := time.Now()
			code, ended := x.Exit(5 * time.Second)
			if !ended || code != 130 {
				t.Fatalf("%s at %q of %s: ended %v with %d, want 130; shown:\n%s", by, c.question, c.args, ended, code, x.Shown())
			}
			if took := time.Since(begin); took > time.Second {
				t.Logf("FIGURE end after an interrupt: %v; goal 1 s", took)
			}
			if echo, lines, interrupts := x.Modes(); !echo || !lines || !interrupts {
				t.Errorf("%s at %q of %s: the terminal is left with echo %v, lines %v, interrupts %v", by, c.question, c.args, echo, lines, interrupts)
			}
		}
	}
	if got := rig.Changed(before, w.Contents()); len(got) > 0 {
		t.Errorf("interrupted questions have changed %s", got)
	}
}

// A password prompt takes the text as typed and does not show it. Typing the name at a confirmation
// lets the command continue.
func TestPrompts_answered(t *testing.T) {
	t.Parallel()
	w := rig.NewWorld(t, harness.Start(t))
	environment := []string{"MILLRACE_ADDR=" + w.Node.HTTP}
	const password = "pä ss"
	x := harness.StartTerminal(t, environment, "user", "passwd", "guest")
	x.Await("New password: ")
	x.Type("wrong\x15pä sx\x7fs\r") // the line is cleared once, and a letter taken back
	x.Await("Once more: ")
	x.Type(password + "\n")
	if code, ended := x.Exit(10 * time.Second); !ended || code != 0 || strings.Contains(x.Shown(), "ss\r") {
		t.Fatalf("ended %v with %d: %q", ended, code, x.Shown())
	}
	file := t.TempDir() + "/password"
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, answer := range []struct {
		typed string
		code  int
	}{{"order", 1}, {"orders", 0}} {
		x := harness.StartTerminal(t, environment, "stream", "delete", "orders", "--vhost", "shop", "--password-file", file)
		x.Await("Type its name to go on: ")
		x.Type(answer.typed + "\n")
		if code, ended := x.Exit(10 * time.Second); !ended || code != answer.code {
			t.Errorf("answered %q: ended %v with %d, want %d: %q", answer.typed, ended, code, answer.code, x.Shown())
		}
	}
}
