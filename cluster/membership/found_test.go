package membership

import (
	"testing"

	"github.com/millrace/millrace/cluster/identity"
)

// A pledge survives a restart, and is given to one founder alone.
func TestFound_pledges(t *testing.T) {
	t.Parallel()
	l := emptyNode(t)
	for i, row := range []struct {
		to   introduction
		want bool
	}{
		{introduction{Node: "f", Disk: "1"}, true},
		{introduction{Node: "f", Disk: "1"}, true},
		{introduction{Node: "f", Disk: "2"}, false}, // that founder was emptied: it does not know of the pledge
		{introduction{Node: "g", Disk: "1"}, false},
	} {
		if got, err := l.givePledge(row.to); got != row.want || err != nil {
			t.Errorf("%d: %v, %v", i, got, err)
		}
	}
	id, err := identity.Open(l.Dir, "p", true, 0)
	if err != nil || id.Pledge.Founder != "f" {
		t.Fatalf("after a restart: %+v, %v", id.Pledge, err)
	}
}

func TestFound_noPledgeBesideACluster(t *testing.T) {
	t.Parallel()
	l := emptyNode(t)
	for _, cluster := range []string{"c", ""} { // the neighbour is emptied
		l.peers.neighbours.met(introduction{Node: "a", Cluster: cluster})
		if given, err := l.givePledge(introduction{Node: "f", Disk: "1"}); given != (cluster == "") || err != nil {
			t.Errorf("beside cluster %q: %v, %v", cluster, given, err)
		}
	}
}

// emptyNode is a node "p" that has no cluster yet.
func emptyNode(t *testing.T) *Local {
	dir := t.TempDir()
	id, err := identity.Open(dir, "p", true, 0)
	if err != nil {
		t.Fatal(err)
	}
	c := &Config{Dir: dir, Node: "p", Joins: Joins{Expect: 3}, Identity: identity.NewStore(dir, id, func() error { return nil })}
	c.Generations = identity.OpenGenerations(dir)
	return &Local{Config: c, peers: &peers{Config: c}}
}

// A founder's one-shot RPC may arrive while this node is deciding to found a cluster itself.
func TestFound_keepsAPledgeGivenMeanwhile(t *testing.T) {
	l := emptyNode(t)
	founder := introduction{Node: "f", Disk: "1"}
	if given, err := l.givePledge(founder); !given || err != nil {
		t.Fatal(given, err)
	}
	if err := l.volunteer(); err != nil {
		t.Fatal(err)
	}
	if got := l.Identity.Get().Pledge; got != founder.support() {
		t.Errorf("the node pledged to f, and then to %s", got.Founder)
	}
}
