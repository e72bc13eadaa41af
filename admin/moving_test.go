package admin

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// A move takes no copy away from its stream, so it is no problem.
func TestCluster_aMoveIsNotUnderReplicated(t *testing.T) {
	leaving := catalog.Replica{Node: "n3", Voter: true, Leaving: true}
	learner := catalog.Replica{Node: "n4", NonVoting: true}
	for name, row := range map[string]struct {
		more          []catalog.Replica // beside voters on n1 and n2
		down          protocol.NodeID
		short, moving int
	}{
		"a move":                        {[]catalog.Replica{leaving, learner}, "", 0, 1},
		"its end":                       {[]catalog.Replica{{Node: "n3", Leaving: true}, {Node: "n4", Voter: true}}, "", 0, 1},
		"the replacement of a dead one": {[]catalog.Replica{leaving, learner}, "n3", 1, 1},
		"a missing one is filled":       {[]catalog.Replica{learner}, "", 1, 0},
	} {
		s := &catalog.Stream{Replicas: append([]catalog.Replica{{Node: "n1", Voter: true}, {Node: "n2", Voter: true}}, row.more...), Copies: catalog.Copies{Wanted: 3}}
		c := Cluster{census: replicaCounts{nodes: 4}}
		c.countReplicas(s, func(n protocol.NodeID) bool { return n != row.down })
		if c.UnderReplicated != row.short || c.Moving != row.moving {
			t.Errorf("%s: %d under-replicated and %d moving", name, c.UnderReplicated, c.Moving)
		}
	}
}
