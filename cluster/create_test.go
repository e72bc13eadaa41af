package cluster

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// A create can reach the log twice: the caller retries it at a new leader, and the old leader passes
// its copy on after a partition. The second copy must not bring back a name that was deleted since.
func TestCreate_appliesOnce(t *testing.T) {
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
				return c.creator.createSuper(within(t), superCreation{"/", "super", []CreateStream{s}, []catalog.Partition{{Stream: s.Name, Key: "k"}}})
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
}
