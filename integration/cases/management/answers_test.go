//go:build cases

package management

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// A script that misspells the exchange must not believe that it has lifted a limit.
func TestManagement_deletingNoTopicPermission(t *testing.T) {
	t.Parallel()
	const all = "topic-permissions/%2F/guest"
	m := manager{t, harness.Start(t), "guest"}
	m.want(404, "DELETE "+all, "")
	for _, path := range []string{all, all + "/events"} {
		m.want(201, "PUT "+all, `{"exchange": "events", "write": "", "read": ""}`)
		m.want(404, "DELETE "+all+"/event", "")
		m.want(204, "DELETE "+path, "")
		m.want(404, "DELETE "+path, "")
	}
}
