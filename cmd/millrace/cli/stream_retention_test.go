package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// On a terminal, new limits are set without a question only if they surely delete nothing.
func TestStreamRetention_asksBeforeItDeletes(t *testing.T) {
	const loses = `{"leads": true, "goes": {"units": 1, "messages": 1000}, "goes_later": {}}`
	for _, c := range []struct {
		name          string
		status        int
		dryRun, typed string
		asks          string
		set           bool
	}{
		{"nothing goes", 200, `{"leads": true, "goes_later": {}}`, "", "", true},
		{"declined", 200, loses, "no\n", "would delete: 1,000 messages", false},
		{"confirmed", 200, loses, "orders\n", "would delete: 1,000 messages", true},
		{"messages go later", 200, `{"leads": true, "goes_later": {"units": 1, "messages": 7}}`, "", "will be deleted later: 7 messages", false},
		{"a deposed leader", 200, `{"goes_later": {}}`, "", "more may be deleted", false},
		{"no leader", 503, `{"code": "not_led", "error": "no leader"}`, "orders\n", "can't tell", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var set atomic.Bool
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/api/v1/openapi.yaml" {
					http.ServeFile(w, r, "../../../admin/openapi.yaml")
					return
				}
				w.Header().Set("Content-Type", "application/json")
				if r.Method == http.MethodPut {
					set.Store(true)
				} else {
					w.WriteHeader(c.status)
				}
				_, _ = io.WriteString(w, c.dryRun)
			}))
			defer node.Close()
			var prompt strings.Builder
			cmd := streamRetention(&terminal.Terminal{In: strings.NewReader(c.typed), InTTY: true, Out: io.Discard, Err: &prompt, Getenv: func(string) string { return "" }})
			cmd.SetArgs([]string{"orders", "--set", "max-age=5s", "--addr", node.URL})
			cmd.SetOut(io.Discard)
			cmd.SetErr(io.Discard)
			err := cmd.ExecuteContext(t.Context())
			if asked := prompt.String(); set.Load() != c.set || (err == nil) != c.set || !strings.Contains(asked, c.asks) || (asked == "") != (c.asks == "") {
				t.Errorf("set: %v, error: %v, prompt: %q", set.Load(), err, asked)
			}
		})
	}
}
