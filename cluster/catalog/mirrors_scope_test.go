package catalog

import (
	"slices"
	"testing"
)

func wholeFeed(name string) *CreateFeed {
	return &CreateFeed{Feed: Feed{Name: name, All: true, Source: FeedSource{HTTP: []string{"http://a"}}}}
}

// wholeWorld has the feed "f", with the mirror "a" in two virtual hosts.
func wholeWorld(t *testing.T) (w *world, mirrors []*ChangeMirror) {
	w = newWorld(t)
	w.ok(&RaiseVersion{To: Version})
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(Version)})
	w.ok(&CreateVHost{Name: "v"})
	w.ok(wholeFeed("f"))
	for i, vhost := range []string{"/", "v"} {
		s := newStream("a", "n1")
		s.VHost = vhost
		s.Mirror = true
		s.Incarnation += 100 << i
		w.ok(&CreateStreams{[]NewStream{s}})
		w.ok(&ChangeMirror{Stream: s.Incarnation, Step: MirrorAttach, Feed: "f"})
		mirrors = append(mirrors, &ChangeMirror{Stream: s.Incarnation, Step: MirrorPromote, Epoch: 1})
	}
	return w, mirrors
}

// A cluster has one feed with --all. The definitions that it has copied stay marked until its last
// stream is promoted.
func TestWholeFeed_ownsItsItemsUntilTheLastPromotion(t *testing.T) {
	w, promotions := wholeWorld(t)
	w.refused(wholeFeed("g"), ErrFeedExists)
	user := Item{Kind: UserItem, Name: "app"}
	w.ok(&MarkItems{Feed: "f", Mark: []Item{user}})
	w.ok(promotions[0])
	if f := w.state.WholeFeed(); !w.state.Released(f, "/", "a") || w.state.Released(f, "v", "a") || !w.state.Copied(user) {
		t.Fatalf("after one promotion the feed is %+v", f)
	}
	w.refused(&FollowSource{Stream: promotions[0].Stream, Limits: &RetentionChange{MaxAge: new("1s")}}, ErrNoMirror)
	w.ok(&DeleteFeed{Name: "f"})
	w.refused(&MarkItems{Feed: "f", Unmark: []Item{user}}, ErrFeedMissing)
	w.ok(wholeFeed("g"))
	w.ok(&ChangeMirror{Stream: promotions[1].Stream, Step: MirrorAttach, Feed: "g"})
	if !w.state.Copied(user) {
		t.Error("a feed with a new login does not continue the user")
	}
	w.ok(promotions[1])
	if w.state.WholeFeed() != nil || w.state.Copied(user) {
		t.Error("the feed, or its mark, outlasts the last promotion")
	}
}

func TestItems_areAdoptedAndRemoved(t *testing.T) {
	w, _ := wholeWorld(t)
	w.ok(&DeleteFeed{Name: "f"})
	for _, name := range []string{"app", "caller"} {
		w.ok(&PutUser{Name: name, Hash: "h"})
		w.ok(&LimitUser{Name: name, Limits: []Limit{{"max-connections", 1}}})
		w.ok(&SetPermission{VHost: "v", User: name})
		w.ok(&SetTopicPermission{Permission: TopicPermission{VHost: "v", User: name, Exchange: "x"}})
	}
	w.ok(&LimitVHost{Name: "v", Limits: []Limit{{"max-queues", 9}}})
	w.ok(&ChangePolicies{VHost: "v", Shorten: true, Set: []Policy{policy("p", "", 0, `{"max-age":"7D"}`), operatorPolicy("p", "^z", 0, `{"max-length-bytes":9}`)}})
	w.ok(&DeclareExchange{"v", "x", Traits{}})
	w.ok(&Bind{"v", "x", Binding{"k", "a", false}})
	w.ok(&Bind{"v", "amq.topic", Binding{"k", "x", true}})
	create := wholeFeed("f")
	create.Adopt = true
	create.Caller = "caller"
	w.ok(create)
	before, kinds := w.state, map[ItemKind]bool{}
	for _, item := range before.Items() {
		kinds[item.Kind] = true
		if before.Copied(item) == (item.User() == "caller") {
			t.Errorf("%+v has the wrong mark", item)
		}
		if after, result, _ := before.Do(Command{Body: item.Removal()}); result.Err() != nil || slices.Contains(after.Items(), item) {
			t.Errorf("%+v is not removed: %v", item, result.Err())
		}
	}
	if len(kinds) != len(ItemKinds) {
		t.Errorf("only %v were tried", kinds)
	}
}
