package client

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
)

func TestClient_logsReusedIDsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		for _, run := range []struct {
			firstID uint64
			stable  bool
			lines   int
		}{{firstID: 1}, {firstID: 4}, {firstID: 1, lines: 1}, {firstID: 1, stable: true}} {
			var log strings.Builder
			c := g.client()
			c.options = Options{Reference: "import", StableIDs: run.stable, Log: slog.New(slog.NewTextHandler(&log, nil))}
			for i := range uint64(3) {
				if err := c.Publish(t.Context(), "all-1", Message{PublishingID: run.firstID + i}); err != nil {
					t.Fatal(err)
				}
			}
			c.Close()
			if strings.Count(log.String(), "publisher=import") != run.lines {
				t.Errorf("%+v logs %q", run, &log)
			}
		}
	})
}
