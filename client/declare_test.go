package client_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
)

func TestDeclareSuperStream_logsOtherArguments(t *testing.T) {
	var log strings.Builder
	f := newFront(t, client.Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
	for _, age := range []string{"7d", "7d", "30d"} {
		f.must(f.DeclareSuperStream(f.ctx, "all", 2, map[string]string{"max-age": age}))
		if strings.Contains(log.String(), "max-age") != (age == "30d") {
			t.Errorf("after %s the log has %q", age, log.String())
		}
	}
}
