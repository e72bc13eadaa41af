package cli

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestWatch_OutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var stderr strings.Builder
		err := watch(ctx, &terminal.Terminal{Err: &stderr}, "", 2*time.Second, func() error { return terminal.Fail(terminal.Unreachable, "down") })
		if err != nil || stderr.String() != strings.Repeat("error: down\n", 3) {
			t.Errorf("%v, %q", err, &stderr)
		}
	})
}

func TestWatch_EndsAtARefusedLogin(t *testing.T) {
	refused := terminal.Fail(terminal.NotAllowed, "wrong password")
	if err := watch(t.Context(), &terminal.Terminal{}, "", time.Hour, func() error { return refused }); !errors.Is(err, refused) {
		t.Error(err)
	}
}
