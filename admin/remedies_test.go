package admin

import (
	"os"
	"path/filepath"
	"regexp"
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

// A remedy that names a command has a test with real nodes, which causes the problem and runs it.
func TestConditions_remediesAreTried(t *testing.T) {
	files, err := filepath.Glob("../integration/cases/*/*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	tried, awaits := map[string]bool{}, regexp.MustCompile(`AwaitProblem\(.*?, "(\w+)"\)`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range awaits.FindAllSubmatch(text, -1) {
			tried[string(found[1])] = true
		}
	}
	check := func(kind, remedy string) {
		if strings.Contains(remedy, "millrace ") && !tried[kind] {
			t.Errorf("no test in integration/cases calls rig.AwaitProblem for %s: %s", kind, remedy)
		}
	}
	for _, c := range nodeConditions {
		check(c.kind, c.remedy)
	}
	for _, c := range clusterConditions {
		check(c.kind, c.remedy)
	}
}

// After a scale-down that came too early, the missing nodes explain a stuck stream, and no disk does.
func TestRemedy_ofAStuckStreamNamesItsCause(t *testing.T) {
	for _, row := range []struct {
		state     string
		unreached []string
		want      string
	}{
		{"down", []string{"n4"}, scaleBack},
		{"down", nil, scaleBack},
		{memberUp, []string{"n4"}, "network"},
		{memberUp, nil, "disks"},
	} {
		seen := &Seen{
			Nodes:   []Health{{Node: "n1", StuckStreams: 1, Stuck: []string{"orders"}, Unreached: row.unreached}},
			Cluster: &Cluster{Seen: true, Members: []Member{{Node: "n1", State: memberUp}, {Node: "n4", State: row.state}}},
		}
		seen.judgeLinks()
		if first := Problems(seen)[0]; first.Kind != "stream_stuck" || !strings.Contains(first.Remedy, row.want) {
			t.Errorf("%+v: %+v", row, first)
		}
	}
}

func TestLinkRemedy_blamesTheNetworkLast(t *testing.T) {
	for cause, seen := range map[string]*Seen{
		"network": {Nodes: []Health{{}}, Cluster: &Cluster{}},
		"secrets": {Nodes: []Health{{Keys: Keys{Mismatched: []string{"n2"}}}}, Cluster: &Cluster{}},
		"disk":    {Nodes: []Health{{}}, Cluster: &Cluster{Members: []Member{{Node: "n2", State: memberUp, DiskPace: paceStalled}}}},
	} {
		seen.Nodes[0].Unreached = []string{"n2"}
		seen.judgeLinks()
		if remedy := seen.Cluster.linkRemedy(); !strings.Contains(remedy, cause) {
			t.Errorf("%s: %s", cause, remedy)
		}
	}
}
