package catalog

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// newestWorld has one node, and uses the newest version.
func newestWorld(t *testing.T) *world {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Version})
	w.ok(&PutNode{ID: "n1", Disk: "d1", Version: ReleaseOf(Version)})
	return w
}

func TestRaiseStarts(t *testing.T) {
	w := newestWorld(t)
	i := w.led("s", "n1").Incarnation
	w.refused(&RaiseStarts{Stream: i + 1, Starts: Starts{Trim: Trim{10, 100}}}, ErrStreamMissing)
	w.refused(&RaiseStarts{Stream: i, Starts: Starts{Trim: Trim{10, 100}}, Units: Trim{11, 100}}, ErrBadArgument)
	for _, c := range []struct {
		name    string
		starts  Starts
		want    Trim
		changes bool
	}{
		{"a trim", Starts{Trim: Trim{10, 100}}, Trim{10, 100}, true},
		{"a lower DeleteRecords", Starts{Kafka: Trim{5, 90}}, Trim{10, 100}, true},
		{"a higher one", Starts{Kafka: Trim{20, 100}}, Trim{20, 100}, true},
		{"a late repetition", Starts{Kafka: Trim{5, 90}, Trim: Trim{10, 100}}, Trim{20, 100}, false},
		{"after offsets were given out again", Starts{Trim: Trim{7, 200}}, Trim{7, 200}, true},
	} {
		before := w.state
		w.ok(&RaiseStarts{Stream: i, Starts: c.starts})
		changed := Diff(before, w.state)[0].Kind == StreamChanged
		if got := w.get("s").Start(); got != c.want || changed != c.changes {
			t.Errorf("%s: the start is %+v, want %+v; a snapshot shows a change: %t", c.name, got, c.want, changed)
		}
	}
}

func TestTrim_skipIn(t *testing.T) {
	start := Trim{Before: 15, Newest: 100}
	for _, c := range []struct {
		base chunk.Offset
		at   chunk.Timestamp
		want chunk.Offset
	}{{0, 99, 10}, {10, 100, 15}, {20, 100, 20}, {10, 101, 10}} {
		if got := start.SkipIn(&chunk.Header{BaseOffset: c.base, Records: 10, Timestamp: c.at}); got != c.want {
			t.Errorf("the chunk at offset %d and time %d begins at %d, want %d", c.base, c.at, got, c.want)
		}
	}
}

// A deleted topic returns as a whole, and takes publishers. Without an undelete, nothing changes.
func TestDeleteOrphans(t *testing.T) {
	w := newestWorld(t)
	var partitions []Partition
	var deletions []Deletion
	command := &DeleteOrphans{}
	for _, name := range []string{"t-0", "t-1"} {
		w.led(name, "n1")
		w.ok(w.step(name, MirrorDemote))
		partitions = append(partitions, Partition{Stream: name, Key: name})
		command.Promotions = append(command.Promotions, *w.step(name, MirrorPromote))
		deletions = append(deletions, Deletion{w.get(name).Incarnation, w.get(name).Epoch})
	}
	w.ok(&DeclareExchange{"/", "t", Traits{}})
	for _, p := range partitions {
		w.ok(&BindPartition{VHost: "/", Name: "t", Partition: p})
	}
	w.refused(command, ErrNotKept)
	if !w.get("t-0").Mirrored() {
		t.Fatal("a refused command has promoted a mirror")
	}
	command.KeepMillis = 1000
	w.ok(command)
	if _, stays := w.state.SuperStream("/", "t"); stays || w.state.StreamCount() > 0 {
		t.Fatalf("the super stream stays: %t, and so do %d streams", stays, w.state.StreamCount())
	}
	w.ok(&UndeleteStreams{Streams: deletions, Super: "t"})
	if super, back := w.state.SuperStream("/", "t"); !back || len(super.Partitions) != 2 || w.get("t-1").Mirrored() {
		t.Errorf("the undelete has brought back %+v and %+v", super, w.get("t-1"))
	}
}
