package catalog

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// upgrade has the only node, n1, and with it the cluster, use the newest version.
func (w *world) upgrade() {
	w.ok(&PutNode{ID: "n1", Disk: "disk-n1", Version: ReleaseOf(Version)})
	w.ok(&RaiseVersion{To: Version})
}

// wantPartitions compares the streams of "super" and their numbers.
func (w *world) wantPartitions(want string) {
	w.t.Helper()
	super, _ := w.state.SuperStream("/", "super")
	var got []string
	for _, stream := range super.Streams() {
		got = append(got, fmt.Sprint(stream, "=", w.state.PartitionIndex("/", "super", stream)))
	}
	if strings.Join(got, " ") != want {
		w.t.Errorf("partitions %v, want %s", got, want)
	}
}

func TestSuperStream_losesDeletedPartitionsOnceAllNodesAgree(t *testing.T) {
	w := newWorld(t, "n1")
	remove := func(name string) { w.ok(&DeleteStreams{Streams: []OldStream{{"/", name, w.get(name).Incarnation}}}) }
	w.ok(&CreateSuperStream{VHost: "/", Name: "super", Partitions: partitions("p", "q", "r")})
	remove("p")
	w.wantPartitions("p=0 q=1 r=2")
	for _, body := range []Body{&BindPartition{}, &UnbindPartition{}, &DeleteSuperStream{KeepStreams: true}} {
		if err := w.state.CheckCommand(Command{Body: body}); !errors.Is(err, ErrOldMember) {
			t.Errorf("%s with an old node: %v", body.kind(), err)
		}
	}
	w.upgrade()
	w.wantPartitions("q=1 r=2")
	remove("q")
	w.stream("q", "n1")
	w.wantPartitions("r=2")
	w.ok(&DeleteSuperStream{VHost: "/", Name: "super"})
	if got := fmt.Sprint(w.streamsOf("/")); got != "[q]" {
		t.Errorf("streams %s, want the new q", got)
	}
}

func TestSuperStream_bindings(t *testing.T) {
	w := newWorld(t, "n1")
	w.upgrade()
	bind := func(stream, key string, order Number) Body {
		return &BindPartition{"/", "super", Partition{stream, key, order}}
	}
	for _, name := range []string{"p", "q", "r"} {
		w.stream(name, "n1")
	}
	w.refused(bind("p", "a", Number{}), ErrSuperStreamMissing)
	w.refused(&UnbindPartition{"/", "super", "p", "a"}, ErrSuperStreamMissing)
	w.ok(&CreateSuperStream{VHost: "/", Name: "super"})
	w.ok(bind("q", "b", Given(10)))
	w.ok(bind("p", "a", Given(0)))
	w.ok(bind("r", "c", Number{}))
	w.ok(bind("p", "a", Number{}))
	w.wantPartitions("p=0 q=10 r=11")
	w.ok(bind("r", "c", Given(2)))
	w.ok(&UnbindPartition{"/", "super", "p", "a"})
	w.ok(&UnbindPartition{"/", "super", "q", "another key"})
	w.wantPartitions("r=2 q=10")

	w.refused(bind("none", "a", Number{}), ErrStreamMissing)
	w.refused(bind("p", "a", Given(-1)), ErrBadArgument)
	w.refused(bind("p", "a", Given(1<<31)), ErrBadArgument)
	w.refused(bind("p", strings.Repeat("k", keyBytesMax+1), Number{}), ErrBadArgument)
	for i := 2; i < PartitionsMax; i++ {
		w.ok(bind("p", fmt.Sprint(i), Number{}))
	}
	w.refused(bind("p", "one more", Number{}), ErrLimit)

	w.ok(&DeleteSuperStream{VHost: "/", Name: "super", KeepStreams: true})
	if got := w.streamsOf("/"); len(got) != 3 {
		t.Errorf("streams %v, want all three", got)
	}
}

// Release 0.2 refuses to bind a long key, so all nodes must refuse it until the version rises.
func TestSuperStream_bindsALongKeyOnceAllNodesAgree(t *testing.T) {
	w := newWorld(t, "n1")
	w.ok(&PutNode{ID: "n1", Disk: "disk-n1", Version: ReleaseOf(Release02)})
	w.ok(&RaiseVersion{To: Release02})
	w.ok(&CreateSuperStream{VHost: "/", Name: "super", Partitions: partitions("p")})
	bind := &BindPartition{VHost: "/", Name: "super", Partition: Partition{Stream: "p", Key: strings.Repeat("k", 256)}}
	if err := w.state.CheckCommand(Command{Body: bind}); !errors.Is(err, ErrOldMember) {
		t.Errorf("with an old node: %v", err)
	}
	w.refused(bind, ErrBadArgument)
	w.upgrade()
	w.ok(bind)
}

func TestBindPartitions_bindsAllOrNone(t *testing.T) {
	w := newWorld(t, "n1")
	w.upgrade()
	w.ok(&CreateSuperStream{VHost: "/", Name: "super", Partitions: partitions("p")})
	added := []Partition{{Stream: "p", Key: "second"}, {Stream: "missing", Key: "third"}}
	w.refused(&BindPartitions{VHost: "/", Name: "super", Partitions: added}, ErrStreamMissing)
	if super, _ := w.state.SuperStream("/", "super"); len(super.Partitions) != 1 {
		t.Errorf("it has %v", super.Partitions)
	}
}
