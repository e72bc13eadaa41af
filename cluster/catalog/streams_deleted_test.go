package catalog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

func keeping(s *Stream) *DeleteStreams {
	return &DeleteStreams{Streams: []OldStream{{s.VHost, s.Name, s.Incarnation}}, KeepMillis: 1000}
}

func (w *world) deleteKeeping(s *Stream) []Deletion {
	w.t.Helper()
	w.ok(keeping(s))
	return []Deletion{{s.Incarnation, s.Epoch}}
}

func TestUndelete_needsAMajorityOfCopies(t *testing.T) {
	nodes := []protocol.NodeID{"n1", "n2", "n3", "n4", "n5"}
	deletion := []Deletion{{newStream("s", "n1").Incarnation, 1}}
	lose := func(node protocol.NodeID) Body { return &LoseCopies{node, deletion} }
	for _, c := range []struct {
		name     string
		replicas int
		events   []Body
		want     string // empty: the stream is purged
	}{
		{"all copies", 3, nil, "e2 v1 n1 n2 n3"},
		{"one given up", 3, []Body{lose("n1"), lose("n1"), lose("n5")}, "e2 v2 n1- n2 n3"},
		{"two given up", 3, []Body{lose("n1"), lose("n2")}, ""},
		{"the only one given up", 1, []Body{lose("n1")}, ""},
		{"a new disk", 3, []Body{&PutNode{ID: "n2", Disk: "new", Replace: true}}, "e2 v2 n1 n2- n3"},
		{"a node removed", 3, []Body{&RemoveNode{"n1"}}, "e2 v2 n2 n3"},
		{"one removed and one given up", 3, []Body{&RemoveNode{"n1"}, lose("n2")}, ""},
		{"two of five removed", 5, []Body{&RemoveNode{"n1"}, &RemoveNode{"n2"}}, ""},
		{"the only node removed", 1, []Body{&RemoveNode{"n1"}}, ""},
		{"recovered from one node", 3, []Body{&GiveUpNodes{"n3"}}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, nodes...)
			w.deleteKeeping(w.led("s", nodes[:c.replicas]...))
			before := w.state
			for _, event := range c.events {
				w.ok(event)
			}
			var err error
			if w.state, err = Restore(w.state.Encode()); err != nil {
				t.Fatal(err)
			}
			if c.want != "" {
				w.ok(&UndeleteStreams{Streams: deletion})
				w.shape("s", c.want)
				return
			}
			ended := func(c Change) bool { return c.Kind == KeepingEnded }
			if !slices.ContainsFunc(w.changes, ended) || !slices.ContainsFunc(Diff(before, w.state), ended) {
				t.Error("the nodes are not told to remove their files")
			}
			w.refused(&UndeleteStreams{Streams: deletion}, ErrNotKept)
		})
	}
}

// Settled voters may lose one, although their quorum falls. The rest are not settled.
func TestUndelete_afterRemovalsFromAnEvenNumber(t *testing.T) {
	nodes := []protocol.NodeID{"n1", "n2", "n3", "n4"}
	for _, c := range []struct {
		name              string
		replicas, removed int
		settled           bool
		want              string // empty: the stream is purged
	}{
		{"one of four", 4, 1, true, "e2 v2 n2 n3 n4"},
		{"two of four", 4, 2, true, "e2 v3 n3 n4"},
		{"three of four", 4, 3, true, ""},
		{"one of four that are not settled", 4, 1, false, ""},
		{"one of two", 2, 1, true, "e2 v2 n2"},
		{"one of two that are not settled", 2, 1, false, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newWorld04(t, nodes...)
			s := g.led("s", nodes[:c.replicas]...)
			if c.settled {
				g.ok(&SettleVoters{[]Settlement{{s.Incarnation, s.Epoch, s.ConfigVersion}}})
			}
			undelete := &UndeleteStreams{Streams: g.deleteKeeping(s)}
			for _, node := range nodes[:c.removed] {
				foreseen := g.state.DeletedStreams()[0].SurvivesRemoval()
				g.ok(&RemoveNode{node})
				if _, kept := g.state.Deleted(s.Incarnation); kept != foreseen {
					t.Errorf("without %s the stream is kept: %v, and the forecast was %v", node, kept, foreseen)
				}
			}
			if c.want == "" {
				g.refused(undelete, ErrNotKept)
				return
			}
			g.ok(undelete)
			g.shape("s", c.want)
			if g.get("s").Configuration().Paired {
				t.Error("a voter that lags could lead alone")
			}
		})
	}
}

func TestUndelete_refusesLateAndBadCommands(t *testing.T) {
	w := newWorld(t, "n1")
	first := w.deleteKeeping(w.led("s", "n1"))
	w.ok(&UndeleteStreams{Streams: first})
	second := w.deleteKeeping(w.get("s"))
	w.ok(&LoseCopies{"n1", first})
	w.refused(&ExpireDeleted{[]Expiry{{Deletion: first[0]}}}, ErrNotKept)
	w.refused(&UndeleteStreams{Streams: first}, ErrNotKept)
	w.refused(&CreateStreams{Streams: []NewStream{newStream("s", "n1")}}, ErrBadArgument)
	w.refused(&UndeleteStreams{}, ErrBadArgument)
	w.refused(&UndeleteStreams{Streams: second, As: "a\nb"}, ErrBadArgument)
	w.refused(&UndeleteStreams{Streams: second, Super: "other"}, ErrNotKept)
	w.refused(&UndeleteStreams{Streams: slices.Repeat(second, 2)}, ErrNotKept)
	w.ok(&ExpireDeleted{[]Expiry{{second[0], 400}, {second[0], 900}}})
	if left := w.state.DeletedStreams()[0].LeftMillis; left != 400 {
		t.Errorf("%d ms are left, want 400", left)
	}
}

func TestDeleted_waitsForTheGate(t *testing.T) {
	w := newWorld(t, "n1")
	for _, body := range []Body{keeping(w.led("s", "n1")), &DeleteSuperStream{KeepMillis: 1}, &DeleteVHost{KeepMillis: 1}, &UndeleteStreams{}} {
		if err := w.state.CheckCommand(Command{Body: body}); !errors.Is(err, ErrOldMember) {
			t.Errorf("%s beside an old node: %v", body.kind(), err)
		}
	}
}

// Beyond the limit, the virtual host with many deleted streams loses its oldest one. A quiet
// virtual host keeps its own.
func TestDeleted_limit(t *testing.T) {
	w := newWorld(t, "n1")
	quiet := newStream("quiet", "n1")
	quiet.VHost = "other"
	w.ok(&CreateVHost{Name: "other"})
	w.ok(&CreateStreams{Streams: []NewStream{quiet}})
	w.ok(&DeleteVHost{Name: "other", KeepMillis: 1})
	want := func(second string) {
		t.Helper()
		if list := w.state.DeletedStreams(); len(list) != 2000 || list[0].Stream.Name != "quiet" || list[1].Stream.Name != second {
			t.Errorf("%d are kept, beginning with %s and %s", len(list), list[0].Stream.Name, list[1].Stream.Name)
		}
	}
	for i := range DeletedMax - 1 {
		w.deleteKeeping(w.stream(fmt.Sprint("s", i), "n1"))
	}
	want("s0")
	w.deleteKeeping(w.stream("one more", "n1"))
	want("s1")
}

func TestRestore_refusesBadDeletedStreams(t *testing.T) {
	w := newWorld(t, "n1")
	live, err := json.Marshal(&Deleted{Stream: w.led("s", "n1")})
	if err != nil {
		t.Fatal(err)
	}
	for _, record := range []string{`null`, `{}`, `{"stream":{}}`, string(live)} {
		text := bytes.Replace(w.state.Encode(), []byte(`{`), []byte(`{"deleted":[`+record+`],`), 1)
		if _, err := Restore(text); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", record, err)
		}
	}
}

// A burst of empty streams pushes out no stream with messages, before or after a node has looked.
func TestDeleted_emptyStreamsGoFirst(t *testing.T) {
	w := newWorld(t, "n1")
	w.deleteKeeping(w.stream("orders", "n1"))
	orders := w.state.DeletedStreams()[0].Deletion()
	w.ok(&ExamineDeleted{Filled: []Deletion{orders}})
	w.ok(&ExamineDeleted{Empty: []Deletion{orders, {Stream: 0xdead}}}) // a late report, and one for a purged stream
	for i := range DeletedMax + 1 {
		w.deleteKeeping(w.stream(fmt.Sprint("s", i), "n1"))
	}
	want := func(count int, second string) {
		t.Helper()
		if list := w.state.DeletedStreams(); len(list) != count || list[0].Stream.Name != "orders" || list[1].Stream.Name != second {
			t.Fatalf("%d are kept, beginning with %s and %s", len(list), list[0].Stream.Name, list[1].Stream.Name)
		}
	}
	want(DeletedMax+1, "s1")
	var report ExamineDeleted
	for _, d := range w.state.DeletedStreams()[1:] {
		report.Empty = append(report.Empty, d.Deletion())
	}
	w.ok(&report)
	want(DeletedMax, "s2")
}
