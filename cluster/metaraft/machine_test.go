package metaraft

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestMachine_refusesASnapshotOfALaterVersion(t *testing.T) {
	var reason error
	m := &machine{view: newView(), failed: func(err error) { reason = err }, state: catalog.New()}
	later := io.NopCloser(strings.NewReader(`{"format":99}`))
	if err := m.Restore(later); !errors.Is(err, catalog.ErrNewerVersion) || !errors.Is(reason, catalog.ErrNewerVersion) {
		t.Errorf("restore: %v, told %v", err, reason)
	}
	if got := m.Apply(&raft.Log{Index: 9, Type: raft.LogCommand}); !errors.Is(got.(error), ErrFailed) {
		t.Errorf("applied behind it: %v", got)
	}
}

// While the machine replays old entries, it neither shows nor announces their states,
// however many batches the replay takes.
func TestMachine_holdsTheViewWhileItCatchesUp(t *testing.T) {
	entry := func(index uint64, name string) *raft.Log {
		command := catalog.Command{Body: &catalog.CreateVHost{Name: name}}
		return &raft.Log{Index: index, Type: raft.LogCommand, Data: command.Encode()}
	}
	r := &Raft{view: newView()}
	told := 0
	r.Subscribe(func([]catalog.Change) { told++ })
	fail := func(err error) { t.Error(err) }
	first := &machine{view: r.view, failed: fail, state: catalog.New()}
	for i, name := range []string{"a", "b", "c"} {
		first.Apply(entry(uint64(i+1), name))
	}
	published := r.View()
	told = 0
	second := &machine{view: r.view, failed: fail, state: catalog.New(), published: first.applied}
	for i, name := range []string{"a", "b"} {
		second.Apply(entry(uint64(i+1), name))
		if r.View() != published || told != 0 {
			t.Fatalf("at entry %d the view is at version %d, told %d times", i+1, r.View().Version(), told)
		}
	}
	second.ApplyBatch([]*raft.Log{entry(3, "c"), entry(4, "d")})
	if _, ok := r.View().VHost("d"); !ok || told != 1 {
		t.Errorf("beyond it the view is at version %d, told %d times", r.View().Version(), told)
	}
}

// A snapshot that is truncated anywhere is refused as a whole.
func TestHostile_truncatedSnapshot(t *testing.T) {
	next, _, _ := catalog.New().Do(catalog.Command{Body: &catalog.CreateVHost{Name: "v"}})
	var sink discardSink
	if err := (&snapshot{next, 77}).Persist(&sink); err != nil {
		t.Fatal(err)
	}
	whole := sink.Bytes()
	for length := range len(whole) {
		failed := error(nil)
		m := &machine{view: newView(), failed: func(err error) { failed = err }, state: catalog.New()}
		before := m.view.state.Load()
		if err := m.Restore(io.NopCloser(bytes.NewReader(whole[:length]))); err == nil || failed == nil || m.view.state.Load() != before {
			t.Fatalf("truncated to %d of %d bytes: %v, told %v", length, len(whole), err, failed)
		}
	}
	m, failed := offlineMachine()
	if err := m.Restore(io.NopCloser(bytes.NewReader(whole))); err != nil || *failed != nil || m.applied != 77 {
		t.Fatalf("whole: %v, applied %d", err, m.applied)
	}
	// One that was made before snapshots had an index is read too.
	if err := m.Restore(io.NopCloser(bytes.NewReader(next.Encode()))); err != nil || m.applied != 0 {
		t.Fatalf("without an index: %v", err)
	}
}

type discardSink struct{ bytes.Buffer }

func (*discardSink) ID() string    { return "1" }
func (*discardSink) Cancel() error { return nil }
func (*discardSink) Close() error  { return nil }
