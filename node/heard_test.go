package node

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/node/hosting"
)

// A fence may bring a stream that is deleted before the catalog here has shown it,
// and a snapshot in place of entries then never does. Its replica must not stay.
func TestResidents_heardOfAndGone(t *testing.T) {
	t.Parallel()
	w := newWhole(t)
	w.start(w.config("n1"))
	n := w.nodes["n1"]
	s := &catalog.Stream{
		VHost: "/", Name: "gone", Incarnation: 7, Epoch: 1, ConfigVersion: 1,
		Replicas: []catalog.Replica{{Node: "n1", Voter: true}},
	}
	fence := func() error {
		answers, err := hosting.Fencer{Host: n.storage.hosting}.Fence(t.Context(), "n1", []planner.FenceRequest{{Stream: s}})
		return errors.Join(err, answers[0].Err)
	}
	if err := fence(); err != nil {
		t.Fatal(err)
	}
	if _, runs := n.storage.replicas.Replica(7); !runs {
		t.Fatal("the fence's replica does not run")
	}
	until(t, "the replica is gone", func() bool { return !n.storage.store.Has(7) })
	if err := fence(); err == nil {
		t.Error("a late fence brings the stream back")
	}
}
