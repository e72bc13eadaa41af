package admin

import (
	"strings"
	"testing"
)

func TestLargeCompactTopics_addUpAcrossNodes(t *testing.T) {
	const half = compactBytesMax / 2
	nodes := []Health{
		{Node: "n1", CompactTopics: []TopicSize{{"/", "spread", half + 1}, {"/", "exact", half}, {"/", "namesake", half + 1}}},
		{Node: "n2", CompactTopics: []TopicSize{{"/", "spread", half}, {"/", "exact", half}, {"other", "namesake", half + 1}, {"/", "huge", 5 * half}}},
	}
	c := (&Seen{Nodes: nodes, Cluster: &Cluster{Seen: true, largeCompact: largeCompactTopics(nodes)}}).withProblems()
	if len(c.Problems)+len(c.Applications) > 0 || len(c.Advice) != 1 {
		t.Fatalf("got %+v", c)
	}
	text := c.Advice[0].Text
	if !strings.Contains(text, "no space is reclaimed") || !strings.HasSuffix(text, `: "huge" in "/" (2.5 GB), "spread" in "/" (1.0 GB)`) {
		t.Error(text)
	}
}
