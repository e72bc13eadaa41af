package remote

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestProblem_blamesOnlyASilentNode(t *testing.T) {
	for cause, why := range map[error]string{context.DeadlineExceeded: timeoutReason, client.ErrStreamUnavailable: unavailableReason} {
		p := terminal.Explain(new(StreamPort).Problem(fmt.Errorf("%w: %w", client.ErrNoBroker, cause), "orders"))
		if p.Code != terminal.Unreachable || p.Why != why {
			t.Errorf("%v gives code %d because %q, want %d because %q", cause, p.Code, p.Why, terminal.Unreachable, why)
		}
	}
}

func TestConfig_notesAnIgnoredAddress(t *testing.T) {
	for _, c := range []struct {
		env   map[string]string
		notes int
	}{
		{nil, 0},
		{map[string]string{"MILLRACE_ADDR": "a"}, 1},
		{map[string]string{"MILLRACE_ADDR": "a", "MILLRACE_STREAM": "a"}, 0},
	} {
		var stderr strings.Builder
		var port StreamPort
		port.AddFlags(new(pflag.FlagSet), &terminal.Terminal{Err: &stderr, Getenv: func(name string) string { return c.env[name] }}, "read")
		for range 2 {
			if _, err := port.Config("test"); err != nil {
				t.Fatal(err)
			}
		}
		if strings.Count(stderr.String(), "MILLRACE_STREAM") != c.notes {
			t.Errorf("with %v, got %q, want %d notes", c.env, stderr.String(), c.notes)
		}
	}
}
