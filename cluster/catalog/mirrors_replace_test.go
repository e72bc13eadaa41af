package catalog

import (
	"reflect"
	"testing"
)

func replacing(old *Stream, keptAs string) *CreateStreams {
	n := newStream(old.Name, "n1")
	n.Incarnation = old.Incarnation + 1000
	n.Mirror = true
	n.Replaces = Replacement{old.Incarnation, keptAs}
	return &CreateStreams{[]NewStream{n}}
}

func TestReplace_keepsRoutesAndRetentionWithoutSpareQuota(t *testing.T) {
	w := mirrorWorld(t)
	w.ok(&ChangePolicies{VHost: "/", Set: []Policy{policy("long", "^s$", 1, `{"max-age":"7D"}`), policy("short", "kept", 0, `{"max-age":"1D"}`)}})
	old := w.stream("s", "n1")
	w.ok(&DeclareExchange{VHost: "/", Name: "x", Traits: Traits{Type: Fanout, AutoDelete: true}})
	w.ok(&Bind{VHost: "/", Source: "x", Binding: Binding{To: "s"}})
	w.ok(&LimitVHost{Name: "/", Limits: []Limit{{MaxQueues, 3}}})
	for range 2 { // a new leader may repeat it
		w.ok(replacing(old, "kept"))
	}
	if routed, err := new(Router).Route(w.state, "/", "x", ""); err != nil || len(routed) != 1 || !routed[0].Mirrored() {
		t.Errorf("the exchange routes to %v: %v", names(routed), err)
	}
	if kept := w.get("kept"); kept.Incarnation != old.Incarnation || kept.Retention().MaxAge != "7D" {
		t.Errorf("the kept stream is %+v", kept)
	}
	w.ok(&LimitVHost{Name: "/", Limits: []Limit{{MaxQueues, 4}}})
	w.stream("fourth", "n1")
	w.refused(&CreateStreams{[]NewStream{newStream("fifth", "n1")}}, ErrLimit)
}

func TestReplace_changesNothingIfItIsRefused(t *testing.T) {
	w := mirrorWorld(t)
	w.ok(&ChangePolicies{VHost: "/", Set: []Policy{operatorPolicy("cap", "capped", 0, `{"max-age":"1D"}`)}})
	old := w.stream("s", "n1")
	for _, c := range []struct {
		spoil func(*NewStream)
		want  error
	}{
		{func(n *NewStream) { n.Mirror = false }, ErrBadArgument},
		{func(n *NewStream) { n.Replaces.KeptAs = "s" }, ErrBadArgument},
		{func(n *NewStream) { n.Replaces.KeptAs = "a" }, ErrNameTaken},
		{func(n *NewStream) { n.Replaces.KeptAs = "capped" }, ErrShortens},
		{func(n *NewStream) { n.Replaces.Stream++ }, ErrStreamExists},
		{func(n *NewStream) { n.Replicas = nil }, ErrNotEnoughNodes},
	} {
		command := replacing(old, "kept")
		c.spoil(&command.Streams[0])
		w.refused(command, c.want)
		if !reflect.DeepEqual(w.get("s"), old) || w.state.StreamCount() != 3 {
			t.Fatalf("after %v the streams are %v", c.want, w.streamsOf("/"))
		}
	}
}

// A policy for the new name may keep more, and the stream follows its old policy again once it has its name back.
func TestReplace_leavesLongerPoliciesInForce(t *testing.T) {
	for _, c := range []struct{ forNewName, set, kept, back string }{
		{forNewName: "30D", kept: "30D", back: "90D"},
		{forNewName: "1D", kept: "7D", back: "90D"},
		{forNewName: "1D", set: "7D", kept: "7D", back: "7D"},
		{forNewName: "1D", set: "100D", kept: "100D", back: "100D"},
	} {
		w := mirrorWorld(t)
		govern := func(name, age string) {
			w.ok(&ChangePolicies{VHost: "/", Set: []Policy{policy(name, "^"+name+"$", 0, `{"max-age":"`+age+`"}`)}})
		}
		govern("s", "7D")
		govern("kept", c.forNewName)
		old := w.stream("s", "n1")
		w.ok(replacing(old, "kept"))
		if c.set != "" {
			w.ok(&SetRetention{VHost: "/", Name: "kept", Incarnation: old.Incarnation, Change: RetentionChange{MaxAge: &c.set}})
		}
		kept := w.get("kept")
		govern("s", "90D")
		w.deleteKeeping(w.get("s"))
		w.ok(&UndeleteStreams{Streams: w.deleteKeeping(kept), As: "s"})
		if back := w.get("s").Retention(); kept.Retention().MaxAge != c.kept || back.MaxAge != c.back || back.BytesFrom.Kind != ByArgument {
			t.Errorf("%+v: the stream has %+v, and then %+v", c, kept.Retention(), back)
		}
	}
}
