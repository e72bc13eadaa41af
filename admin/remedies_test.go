package admin

import (
	"strings"
	"testing"
)

func TestConditions_haveRemedies(t *testing.T) {
	remedies := map[string]string{}
	for _, c := range nodeConditions {
		remedies[c.kind] = c.remedy
		if c.unready && c.level != LevelCritical {
			t.Errorf("%s keeps a node from serving, and is only %s", c.kind, c.level)
		}
	}
	for _, c := range clusterConditions {
		remedies[c.kind] = c.remedy
	}
	for kind, remedy := range remedies {
		if remedy == "" {
			t.Errorf("%s has no remedy", kind)
		}
	}
	got := Problems(&Seen{Nodes: []Health{{Node: "n2", DiskLevel: levelLow}}})
	if len(got) != 1 || !strings.Contains(got[0].Remedy, "space on n2") {
		t.Errorf("the remedy does not name the node: %+v", got)
	}
}
