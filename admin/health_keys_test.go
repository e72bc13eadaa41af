package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestProblems_nameTheNodeWithOtherKeys(t *testing.T) {
	for _, row := range []struct{ name, reports, want string }{
		{"all match", "1: 2: 3:", "[]"},
		{"the odd node refuses the others", "1:3 2:3 3:", "[3]"},
		{"only the odd node has noticed", "1: 2: 3:12", "[3]"},
		{"the odd node can't be reached", "1:3 2:3", "[3]"},
		{"the odd node is asked", "3:12", "[3]"},
		{"two of five", "1:45 2:45 3:45", "[4 5]"},
		{"nobody can tell", "1:2 2:1", "[1 2]"},
	} {
		var seen Seen
		for report := range strings.FieldsSeq(row.reports) {
			node, others, _ := strings.Cut(report, ":")
			seen.Nodes = append(seen.Nodes, Health{Node: node, Keys: Keys{Mismatched: strings.Split(others, "")}})
		}
		seen.blameOddKeys()
		var named []string
		for _, p := range Problems(&seen) {
			named = append(named, p.Node)
		}
		if got := fmt.Sprint(named); got != row.want {
			t.Errorf("%s: %s, want %s", row.name, got, row.want)
		}
	}
}

func TestJudgeCertificates(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, row := range []struct {
		life, left time.Duration
		want       string
	}{
		{365 * day, 15 * day, ""},
		{365 * day, 13 * day, "certificate_expiring advice"},
		{day, 7 * time.Hour, ""},
		{day, 5 * time.Hour, "certificate_expiring advice"},
		{day, 0, "certificate_expired critical"},
	} {
		ends := now.Add(row.left)
		keys := JudgeCertificates([]Certificate{{For: "clients", Begins: ends.Add(-row.life), Ends: ends}}, now)
		got := ""
		for _, p := range (&Seen{Nodes: []Health{{Node: "n1", Keys: keys}}}).conditions() {
			got += p.Kind + " " + p.Level
		}
		if got != row.want {
			t.Errorf("%v of %v are left: %q, want %q", row.left, row.life, got, row.want)
		}
	}
}
