package catalog

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// siteWorld has the ordinary stream "own" and the super stream "topic", and the empty virtual host "empty".
func siteWorld(t *testing.T, version int) *world {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: version})
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(Version)})
	w.ok(&CreateVHost{Name: "empty"})
	w.led("own", "n1")
	w.ok(superOf("topic"))
	return w
}

func superOf(name string) *CreateSuperStream {
	return &CreateSuperStream{VHost: "/", Name: name, Partitions: []NewPartition{{NewStream: newStream(name+"-0", "n1"), Key: "0"}}}
}

// follow creates the feed "f" of a whole cluster, with the mirrors "a" and "b".
func (w *world) follow() {
	w.ok(wholeFeed("f"))
	w.ok(&RecordSourceVHosts{Feed: "f", Created: w.now, VHosts: []string{"/", "empty"}})
	for _, name := range []string{"a", "b"} {
		s := newStream(name, "n1")
		s.Mirror = true
		w.ok(&CreateStreams{[]NewStream{s}})
		w.ok(w.step(name, MirrorAttach))
	}
}

func (w *world) learnOfTakeOver() {
	w.ok(&StartBucket{URL: "u", Cluster: "own"})
	w.ok(&HaltBucket{Ref: w.state.Bucket().Ref(), Why: "replaced", Replaced: 5})
}

func (w *world) deletion(name string) *DeleteStreams {
	return &DeleteStreams{Streams: []OldStream{{"/", name, w.get(name).Incarnation}}, KeepMillis: 1e6}
}

// belongs checks CheckSite, also after a snapshot.
func (w *world) belongs(vhost string, want error) {
	w.t.Helper()
	restored, err := Restore(w.state.Encode())
	if err != nil {
		w.t.Fatal(err)
	}
	for _, s := range []*State{w.state, restored} {
		if got := s.CheckSite(vhost); !errors.Is(got, want) {
			w.t.Errorf("virtual host %q: %v, want %v", vhost, got, want)
		}
	}
}

func TestSite_refusesOnlyClientsAndOnlyChanges(t *testing.T) {
	for role, c := range map[string]struct {
		begin func(*world)
		want  error
	}{
		"standby":        {(*world).follow, ErrStandby},
		"former primary": {func(w *world) { w.ok(&SwitchVHosts{By: 7}) }, ErrMoved},
		"replaced":       {(*world).learnOfTakeOver, ErrMoved},
	} {
		w := siteWorld(t, Version)
		w.stream("unled", "n1")
		abandoned := w.deletion("unled")
		abandoned.OnlyIfNeverLed = true
		c.begin(w)
		w.belongs("/", c.want)
		w.belongs("empty", c.want)
		again := newStream("own", "n1")
		again.Incarnation++
		changes := []Body{&CreateStreams{[]NewStream{newStream("new", "n1")}}, superOf("new"), w.deletion("own"), &DeleteSuperStream{VHost: "/", Name: "topic"}, &DeleteVHost{Name: "empty"}}
		try := func(port string, b Body, want error) {
			if _, result, _ := w.state.Do(Command{By: Actor{User: "u", Port: port}, Body: b}); !errors.Is(result.Err(), want) {
				t.Errorf("%s, %s through %q: %v, want %v", role, b.kind(), port, result.Err(), want)
			}
		}
		for _, b := range changes {
			for _, port := range clientPorts {
				try(port, b, c.want)
			}
			for _, port := range []string{"http", "file", ""} {
				try(port, b, nil)
			}
		}
		try("stream", &CreateStreams{[]NewStream{again}}, ErrStreamExists)
		try("kafka", superOf("topic"), ErrSuperStreamExists)
		if !w.state.Fenced() { // there the stream has had another epoch
			try("stream", abandoned, nil)
		}
	}
}

func TestSite_standbyEndsWithItsFirstPromotion(t *testing.T) {
	w := siteWorld(t, Version)
	w.ok(&CreateVHost{Name: "local"})
	w.follow()
	w.belongs("local", nil)
	w.ok(w.step("a", MirrorPromote))
	w.belongs("/", nil)
	w.belongs("empty", ErrStandby)
	w.ok(w.deletion("a")) // its application may create it again
	w.belongs("/", nil)
	copied := newStream("a", "n1")
	copied.Incarnation++
	copied.Mirror = true
	w.ok(&CreateStreams{[]NewStream{copied}})
	w.belongs("/", ErrStandby)
	w.ok(&PromoteVHost{Name: "empty"})
	w.belongs("empty", nil)
	w.ok(&DeleteFeed{Name: "f"})
	w.belongs("/", nil)
	w.ok(wholeFeed("f")) // after the drill
	w.ok(&RecordSourceVHosts{Feed: "f", Created: w.now, VHosts: []string{"/", "empty"}})
	w.belongs("empty", ErrStandby)
}

func TestSite_otherFeedsNeverBeginIt(t *testing.T) {
	rabbit := wholeFeed("f")
	rabbit.Feed.Source.Rabbit = []string{"rabbitmq-stream://r"}
	for _, create := range []*CreateFeed{feed("f"), rabbit} {
		w := siteWorld(t, Version)
		w.ok(create)
		w.refused(&RecordSourceVHosts{Feed: "f", Created: w.now, VHosts: []string{"/"}}, ErrFeedMissing)
		w.belongs("/", nil)
	}
}

func TestSite_switchEnds(t *testing.T) {
	w := siteWorld(t, Version)
	w.refused(&SwitchVHosts{}, ErrBadArgument)
	w.ok(&SwitchVHosts{By: 7})
	w.ok(&SwitchVHosts{By: 8})
	w.ok(&SwitchVHosts{By: 8, Undo: true}) // of a second standby
	w.belongs("/", ErrMoved)
	w.ok(&SwitchVHosts{By: 7, Undo: true})
	w.belongs("/", nil)

	w.ok(&SwitchVHosts{By: 7})
	w.follow()
	w.ok(&DeleteFeed{Name: "f"})
	w.belongs("/", ErrMoved)
	w.ok(w.step("a", MirrorPromote))
	w.belongs("/", nil)
	w.belongs("empty", ErrMoved)

	w = siteWorld(t, Version)
	w.ok(&SwitchVHosts{By: 7})
	w.follow()
	orphan := w.step("a", MirrorPromote)
	orphan.Orphaned = true
	w.ok(orphan)
	w.belongs("/", ErrMoved) // no application has moved with it
	w.ok(w.step("b", MirrorPromote))
	w.belongs("/", nil)
	w.belongs("empty", nil)
}

func TestSite_takeOverFencesEveryStream(t *testing.T) {
	for way, end := range map[string]func(*Bucket) Body{
		"off":    func(b *Bucket) Body { return &StopBucket{Cluster: b.Cluster} },
		"resume": func(b *Bucket) Body { return &ResumeBucket{Ref: b.Ref(), URL: "u"} },
	} {
		w := siteWorld(t, Version)
		gone := map[string]chunk.Incarnation{"before": w.led("before", "n1").Incarnation}
		w.ok(w.deletion("before"))
		undelete := func(name string) {
			d, _ := w.state.Deleted(gone[name])
			w.ok(&UndeleteStreams{Streams: []Deletion{d.Deletion()}})
		}
		all := func(want bool) {
			t.Helper()
			for s := range w.state.Streams() {
				if s.Fenced != want {
					t.Errorf("%s: %q is fenced: %v", way, s.Name, s.Fenced)
				}
			}
		}
		w.learnOfTakeOver()
		if s := w.get("own"); s.Epoch != 2 || s.Led() {
			t.Errorf("the publishers of %+v go on", s)
		}
		gone["during"] = w.led("during", "n1").Incarnation
		undelete("before")
		all(true)
		w.ok(w.deletion("during"))
		w.ok(end(w.state.Bucket()))
		undelete("during")
		all(false)
		w.belongs("/", nil)
	}
}

func TestSite_takeOverOfRelease010StopsNothing(t *testing.T) {
	w := siteWorld(t, Release010)
	w.learnOfTakeOver()
	w.ok(&RaiseVersion{To: Version})
	w.belongs("/", nil)
	if s := w.get("own"); s.Fenced || s.Epoch != 1 {
		t.Errorf("the stream is %+v", s)
	}
}
