package harness

import (
	"strings"
	"testing"
)

func TestNode_reportsACrash(t *testing.T) {
	for log, want := range map[string]string{
		"[INFO] stopping\npanic: closed twice\n\ngoroutine 1": "V24",
		"fatal error: concurrent map writes\n":                "V24",
		"[INFO] created stream: stream=\"panic: no\"\n":       "",
	} {
		test := &recorder{TB: t}
		n := &Node{t: test}
		n.reportCrash(log)
		wantInvariant(t, strings.TrimSpace(log), test.failures, want)
	}
}
