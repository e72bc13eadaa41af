package hosting

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// TestStoppedReplicas: a replica counts as stopped until a further run has lasted, and
// each reason is news once.
func TestStoppedReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stopped
		fault := errors.New("input/output error")
		want := func(when string, count int) {
			t.Helper()
			if n, _ := s.List(); n != count || (s.Reason(1) != nil) != (count > 0) {
				t.Errorf("%s: %d have stopped, %v", when, n, s.Reason(1))
			}
		}
		want("at first", 0)
		if !s.record(1, "orders", fault) {
			t.Error("the first end is no news")
		}
		want("stopped", 1)
		s.restarted(1)
		time.Sleep(steadyAfter / 2)
		want("a further run has just begun", 1)
		if s.record(1, "orders", fault) {
			t.Error("the same end of a short run is news")
		}
		if !s.record(1, "orders", errors.New("damage")) {
			t.Error("another reason is no news")
		}
		s.restarted(1)
		time.Sleep(steadyAfter)
		want("a further run has lasted", 0)
		if !s.record(1, "orders", fault) {
			t.Error("the end of a run that has lasted is no news")
		}
		s.forget(1)
		want("opened anew", 0)
		for i := range 7 {
			s.record(chunk.Incarnation(i), fmt.Sprint("s", i), fault)
		}
		if count, some := s.List(); count != 7 || len(some) != namedMax || !slices.IsSorted(some) {
			t.Errorf("%d have stopped: %q", count, some)
		}
	})
}
