package membership

import (
	"testing"

	"github.com/millrace/millrace/cluster/identity"
)

// A pledge survives a restart, is given to one founder alone, and is free again
// once that founder says that it founds nothing.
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
	s := search{Config: l.Config}
	still := introduction{Node: "f", Disk: "1", Pledge: identity.Pledge{Founder: "f", Disk: "1"}}
	for _, row := range []struct {
		name string
		seen []introduction
		free bool
	}{
		{"nobody is there", nil, false},
		{"it still founds", []introduction{still}, false},
		{"another of its name", []introduction{{Node: "f", Disk: "2"}}, false},
		{"it gave up", []introduction{{Node: "f", Disk: "1"}}, true},
	} {
		if err := s.checkFounder(l.peers.introduce(), row.seen); err != nil {
			t.Fatal(err)
		}
		if free := l.Identity.Get().Pledge == noPledge; free != row.free {
			t.Errorf("%s: free %v", row.name, free)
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
	free, founder := l.peers.introduce(), introduction{Node: "f", Disk: "1"}
	if given, err := l.givePledge(founder); !given || err != nil {
		t.Fatal(given, err)
	}
	if err := (&search{Config: l.Config}).volunteer(free, []introduction{{Node: "q"}, {Node: "r"}}); err != nil {
		t.Fatal(err)
	}
	if got := l.Identity.Get().Pledge; got != founder.support() {
		t.Errorf("the node pledged to f, and then to %s", got.Founder)
	}
}
