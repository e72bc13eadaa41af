package cluster

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// A create can reach the log twice: the caller retries it at a new leader, and the old leader passes
// its copy on after a partition. The second copy must not bring back a name that was deleted since.
func TestCreate_appliesOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := open(t, t.TempDir(), newReplicas(newDisk(), 1))
		kinds := map[string]struct {
			create func(CreateStream) error
			delete func() error
			exists error
		}{
			"stream": {
				func(s CreateStream) error { return c.creator.create(within(t), s) },
				func() error { return c.DeleteStream(within(t), "/", "stream", ForGood) },
				catalog.ErrStreamExists,
			},
			"partition": {
				func(s CreateStream) error {
					return c.creator.createSuper(within(t), superCreation{VHost: "/", Name: "super", Streams: []CreateStream{s}, Partitions: []catalog.Partition{{Stream: s.Name, Key: "k"}}})
				},
				func() error { return c.DeleteSuperStream(within(t), "/", "super", ForGood) },
				catalog.ErrSuperStreamExists,
			},
		}
		for name, kind := range kinds {
			accepted := CreateStream{VHost: "/", Name: name, Incarnation: newIncarnation()}
			refused := CreateStream{VHost: "/", Name: name, Incarnation: newIncarnation()}
			sendBoth := func(want error) {
				t.Helper()
				if first, second := kind.create(accepted), kind.create(refused); !errors.Is(first, want) || !errors.Is(second, kind.exists) {
					t.Errorf("%s: got %v and %v, want %v and %v", name, first, second, want, kind.exists)
				}
			}
			sendBoth(nil)
			if err := kind.delete(); err != nil {
				t.Fatal(err)
			}
			sendBoth(ErrUnavailable)
			if _, ok := c.View().Stream("/", name); ok {
				t.Errorf("the deleted %s is back", name)
			}
		}
	})
}

// A late copy of a create gets the first one's success, but its caller has left. It must not
// propose a deletion: during an upgrade, the catalog would not spare a stream that is in use.
func TestCreate_lateCopyProposesNoDeletion(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := open(t, t.TempDir(), newReplicas(newDisk(), 1))
		request := CreateStream{VHost: "/", Name: "s", Incarnation: newIncarnation()}
		if err := c.creator.create(within(t), request); err != nil {
			t.Fatal(err)
		}
		late := []*creation{{ctx: t.Context(), request: request, answered: make(chan struct{})}}
		c.creator.propose(t.Context(), late)
		late[0].decided.Store(true) // as enqueue does
		before := c.View().Version()
		c.creator.answer(t.Context(), late)
		if c.View().Version() != before {
			t.Error("the late copy has proposed a command")
		}
	})
}

// A super stream is deleted by name, and another client may have taken that name since.
func TestCreate_lateCopySparesANewerSuperStream(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		r := newReplicas(newDisk(), 1)
		c := open(t, t.TempDir(), r)
		request := func(partition string) superCreation {
			stream := CreateStream{VHost: "/", Name: partition, Incarnation: newIncarnation()}
			return superCreation{VHost: "/", Name: "super", Streams: []CreateStream{stream}, Partitions: []catalog.Partition{{Stream: partition, Key: "k"}}}
		}
		old := request("old")
		if err := errors.Join(c.creator.createSuper(within(t), old), c.DeleteSuperStream(within(t), "/", "super", ForGood)); err != nil {
			t.Fatal(err)
		}
		r.fail("new", errors.New("not yet"))
		newer := make(chan error, 1)
		go func() { newer <- c.creator.createSuper(within(t), request("new")) }()
		eventually(t, c, "the name is taken again", func(v *catalog.State) bool { return v.StreamCount() == 1 })
		if err := c.creator.createSuper(within(t), old); !errors.Is(err, ErrUnavailable) {
			t.Errorf("the late copy: got %v, want %v", err, ErrUnavailable)
		}
		r.fail("new", nil)
		if err := <-newer; err != nil {
			t.Errorf("the newer create: %v", err)
		}
	})
}
