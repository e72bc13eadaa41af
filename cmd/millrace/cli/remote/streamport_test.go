package remote

import (
	"context"
	"fmt"
	"testing"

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
