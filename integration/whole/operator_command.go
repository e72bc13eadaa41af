package whole

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/cmd/millrace/cli"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// outcome is that of a command.
type outcome struct {
	line, text string
	code       int
}

func (o outcome) says(text string) bool { return strings.Contains(o.text, text) }
func (o outcome) String() string {
	return fmt.Sprintf("millrace %s exits with %d:\n%s", o.line, o.code, o.text)
}

// runCommand runs the real command line against a node. It logs in as guest, unless the variables name another user.
func (w *world) runCommand(on *machine, line string, variables map[string]string) outcome {
	defaults := map[string]string{
		"MILLRACE_ADDR": "http://" + address(on.number, httpPort), "MILLRACE_USER": "guest", "MILLRACE_PASSWORD": "guest", "MILLRACE_PROFILE": "none",
	}
	var text strings.Builder
	getenv := func(name string) string { return cmp.Or(variables[name], defaults[name]) }
	t := &terminal.Terminal{In: strings.NewReader(""), Out: &text, Err: &text, Getenv: getenv}
	ctx, cancel := context.WithTimeout(context.Background(), siteTimeout)
	defer cancel()
	code := cli.Run(ctx, t, strings.Fields(line))
	got := outcome{line: line, text: text.String(), code: code}
	w.log.say(fmt.Sprint("on ", on.name(), ", ", got))
	return got
}
