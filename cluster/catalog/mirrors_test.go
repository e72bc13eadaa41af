package catalog

import (
	"fmt"
	"testing"
)

func feed(name string) *CreateFeed {
	return &CreateFeed{Feed: Feed{Name: name, VHost: "/", Source: FeedSource{HTTP: []string{"http://a"}, VHost: "/", User: "u", Password: "p"}}}
}

// mirrorWorld has the feed "f" with the mirrors "a" and "b".
func mirrorWorld(t *testing.T) *world {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Version})
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(Version)})
	w.ok(feed("f"))
	for _, name := range []string{"a", "b"} {
		s := newStream(name, "n1")
		s.Mirror = true
		w.ok(&CreateStreams{[]NewStream{s}})
		w.elect(w.get(name), "n1")
		w.ok(w.step(name, MirrorAttach))
	}
	return w
}

func (w *world) step(name string, step MirrorStep) *ChangeMirror {
	return &ChangeMirror{Stream: w.get(name).Incarnation, Step: step, Feed: "f", Epoch: w.get(name).Epoch}
}

// The catalog refuses a bad feed, and too many feeds. A feed ends with its virtual host.
func TestFeeds_areChecked(t *testing.T) {
	w := mirrorWorld(t)
	w.refused(feed("f"), ErrFeedExists)
	w.refused(&DeleteFeed{Name: "g"}, ErrFeedMissing)
	for _, spoil := range []func(*Feed){
		func(f *Feed) { f.Name = "" }, func(f *Feed) { f.Match = "(" }, func(f *Feed) { f.Match = "(abcdefgh){1000}" }, func(f *Feed) { f.Source.HTTP = nil },
	} {
		c := feed("g")
		spoil(&c.Feed)
		w.refused(c, ErrBadArgument)
	}
	for i := 1; i < FeedsMax; i++ {
		w.ok(feed(fmt.Sprint(i)))
	}
	w.refused(feed("g"), ErrLimit)
	w.ok(&DeleteVHost{Name: "/"})
	if _, ok := w.state.Feed("f"); ok {
		t.Error("a feed outlives its virtual host")
	}
}

func TestMirrors_theLastPromotionEndsTheFeed(t *testing.T) {
	w := mirrorWorld(t)
	late := w.step("a", MirrorPromote)
	w.ok(&GrantEpochs{Streams: []Grant{{late.Stream, 2, ""}}})
	w.refused(late, ErrStaleEpoch) // the next leader may have copied more
	w.ok(w.step("a", MirrorPromote))
	w.refused(w.step("a", MirrorPromote), ErrNoMirror)
	if f, _ := w.state.Feed("f"); w.get("a").Mirrored() || fmt.Sprint(f.Promoted) != "[a]" {
		t.Fatalf("after the first promotion the feed is %+v", f)
	}
	w.ok(w.step("b", MirrorPromote))
	if _, ok := w.state.Feed("f"); ok {
		t.Error("the feed has no mirror, and goes on")
	}
}

func TestMirrors_aGapIsAcceptedOnlyWhereTheyWereOvertaken(t *testing.T) {
	w := mirrorWorld(t)
	halt := w.step("a", MirrorHalt)
	w.refused(halt, ErrBadArgument)
	halt.Halt = Halt{Reason: "differs", Next: 0}
	w.ok(halt)
	w.refused(w.step("a", MirrorAcceptGap), ErrUnsafe)
	halt.Halt.Overtaken = true
	w.ok(halt)
	w.ok(w.step("a", MirrorAcceptGap))
	if m := w.get("a").Mirror; m.Halted() || m.GapAcceptedAt != Given(0) {
		t.Errorf("the mirror is %+v", m)
	}
	w.ok(halt)
	if m := w.get("a").Mirror; m.GapAcceptedAt.Given {
		t.Errorf("the acceptance outlasts the next halt: %+v", m)
	}
}

func TestMirrors_aForcedPromotionForksTheTimelineAndRecordsTheOldOne(t *testing.T) {
	w := mirrorWorld(t)
	old := w.get("a").Timeline()
	promote := w.step("a", MirrorPromote)
	promote.Forced = true
	w.ok(promote)
	if s := w.get("a"); s.Timeline().ID == old.ID || !s.Timeline().Forked || s.Promotion.Timeline != old.ID {
		t.Errorf("timeline %+v has become %+v, with the promotion %+v", old, s.Timeline(), s.Promotion)
	}
}

func TestMirrors_passFromFeedToFeed(t *testing.T) {
	w := mirrorWorld(t)
	w.ok(feed("g"))
	attach := &ChangeMirror{Stream: w.get("a").Incarnation, Step: MirrorAttach, Feed: "g"}
	w.refused(attach, ErrNameTaken)
	w.ok(&DeleteFeed{Name: "f"})
	w.ok(attach)
	if a, b := w.get("a"), w.get("b"); w.state.FeedOf(a).Name != "g" || w.state.FeedOf(b) != nil || !b.Mirrored() {
		t.Errorf("the mirrors are %+v and %+v", a.Mirror, b.Mirror)
	}
	w.led("plain", "n1")
	w.refused(&ChangeMirror{Stream: w.get("plain").Incarnation, Step: MirrorAttach, Feed: "g"}, ErrNoMirror)
	w.ok(w.step("plain", MirrorDemote))
	w.shape("plain", "e2 v1 n1")
}

func TestMirrors_comeBackUnderAnotherNameAsOrdinaryStreams(t *testing.T) {
	w := mirrorWorld(t)
	a := w.get("a")
	w.ok(&DeleteStreams{Streams: []OldStream{{"/", "a", a.Incarnation}}, KeepMillis: 1})
	w.ok(&UndeleteStreams{Streams: []Deletion{{a.Incarnation, a.Epoch}}, As: "c"})
	if w.get("c").Mirrored() {
		t.Error("it follows a stream that the source does not have")
	}
}

func TestRenameStream_isAllOrNothing(t *testing.T) {
	w := mirrorWorld(t)
	s := w.led("orders", "n1")
	w.ok(&ChangePolicies{VHost: "/", Set: []Policy{policy("short", "^cut$", 0, `{"max-age":"1s"}`)}})
	w.refused(&RenameStream{s.Incarnation, "orders", "a"}, ErrNameTaken)
	w.refused(&RenameStream{s.Incarnation, "orders", "cut"}, ErrShortens)
	w.ok(&RenameStream{s.Incarnation, "orders", "kept"})
	w.refused(&RenameStream{s.Incarnation, "orders", "again"}, ErrStreamMissing)
	w.shape("kept", "e2 v1 n1")
	checkState(t, w.state)
}

func TestSetFeedPassword_sparesALaterFeedOfTheName(t *testing.T) {
	w := mirrorWorld(t)
	f, _ := w.state.Feed("f")
	w.refused(&SetFeedPassword{Name: "f", Created: f.Created - 1, Password: "new"}, ErrFeedMissing)
	for range 2 {
		w.ok(&SetFeedPassword{Name: "f", Created: f.Created, Password: "new"})
	}
	if now, _ := w.state.Feed("f"); now.Source.Password != "new" || now.Revision != 1 || f.Source.Password != "p" {
		t.Errorf("the feed went from %+v to %+v", f, now)
	}
}
