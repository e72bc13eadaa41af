package admin

import (
	"strings"
	"testing"
)

// Pods that a StatefulSet has dropped look like lost nodes, but their data is intact.
func TestRemedies_scaleBackComesFirst(t *testing.T) {
	remedies := map[string]string{}
	for _, c := range nodeConditions {
		remedies[c.kind] = c.remedy
	}
	for _, c := range clusterConditions {
		remedies[c.kind] = c.remedy
	}
	for _, kind := range []string{"no_majority", "node_down", "stream_no_majority"} {
		if beforeCommands, _, _ := strings.Cut(remedies[kind], "millrace "); !strings.Contains(beforeCommands, scaleBack) {
			t.Errorf("%s advises: %s", kind, remedies[kind])
		}
	}
}
