package admin

import (
	"strings"
	"testing"
)

// Three of six nodes are lost, and their votes are gone. The other three run, but one that stops
// would wait for a fourth at its start.
func TestStopCheck_needsAMajorityOfMembers(t *testing.T) {
	c := &Cluster{Seen: true}
	for i, node := range []string{"n1", "n2", "n3", "n4", "n5", "n6"} {
		c.Members = append(c.Members, Member{Node: node, Voter: i < 3, State: StateOf(i < 3)})
	}
	if why := metadataWithout(c, "n1", nil); !strings.Contains(why, "quorum of all 6 members") {
		t.Errorf("three of six: %q", why)
	}
	c.Members = c.Members[:5]
	if why := metadataWithout(c, "n1", nil); why != "" {
		t.Errorf("three of five: %q", why)
	}
}
