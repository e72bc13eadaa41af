package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
)

// Each member has its role and reach, and a reason that names the node or partition behind them.
func TestGroups_why(t *testing.T) {
	h := newFixture(t)
	h.create("/", "s", nil)
	ref := catalog.GroupRef{VHost: "/", Stream: "s", Name: "app"}
	join := func(name string, partition int, members ...catalog.MemberID) {
		t.Helper()
		for _, m := range members {
			if err := h.pretend(&catalog.JoinGroup{Group: catalog.GroupRef{VHost: "/", Stream: "s", Name: name}, Partition: partition, Member: m}); err != nil {
				t.Fatal(err)
			}
		}
	}
	a := catalog.MemberID{Node: "n1", Connection: "a", Subscription: 1}
	b := catalog.MemberID{Node: "n2", Connection: "b", Subscription: 2}
	join("app", catalog.Plain, a, b)
	join("part", 1, a, b)
	handler := h.server().Handler()
	list := func(path string) (groups []Group) {
		t.Helper()
		r, body := call(t, handler, "root", "GET", path, nil)
		if r.StatusCode != http.StatusOK {
			t.Fatal(r.StatusCode, body)
		}
		if err := json.Unmarshal([]byte(body), &groups); err != nil {
			t.Fatal(err)
		}
		return groups
	}
	want := func(g Group, lines ...string) {
		t.Helper()
		for i, m := range g.Members {
			state, cause, _ := strings.Cut(lines[i], ": ")
			if m.Role+" ("+m.Reach+")" != state || m.Why == "" || !strings.Contains(m.Why, cause) {
				t.Errorf("%s, member %d: %+v, want %q", g.Name, i, m, lines[i])
			}
		}
	}
	groups := list("/api/v1/groups")
	if len(groups) != 2 || groups[0].Partition != nil || *groups[1].Partition != 1 || groups[0].Members[1].Subscription != 2 {
		t.Fatalf("%+v", groups)
	}
	want(groups[0], "active (connected)", "waiting (connected): n1")
	want(groups[1], "deactivating (connected)", "waiting (connected): n1")

	// Nor may it have heard of that.
	reach := func(r catalog.Reach) {
		t.Helper()
		if err := h.pretend(&catalog.ReachMembers{Node: "n1", Reach: r}); err != nil {
			t.Fatal(err)
		}
	}
	reach(catalog.Disconnected)
	want(list("/api/v1/groups")[1], "deactivating (disconnected): n1", "waiting (connected): n1")
	reach(catalog.Connected)

	// An operator need not wait for it.
	h.must(h.pretend(&catalog.ActivateGroup{Group: catalog.GroupRef{VHost: "/", Stream: "s", Name: "part"}}))
	want(list("/api/v1/groups?vhost=%2F&stream=s")[1], "waiting (connected): n2", "active (connected): partition 1")
	if r, _ := call(t, handler, "root", "POST", "/api/v1/streams/%2F/s/groups/activate", ActivateGroup{Group: "none"}); r.StatusCode != http.StatusNotFound {
		t.Errorf("activation of no group: %d", r.StatusCode)
	}

	for now, lines := range map[catalog.Reach][]string{
		catalog.Disconnected: {"active (disconnected): n1", "waiting (connected): n1"},
		catalog.PresumedDown: {"active (presumed down): n1", "active (connected)"},
	} {
		reach(catalog.Connected)
		if err := h.pretend(&catalog.ActivateGroup{Group: ref}); err != nil {
			t.Fatal(err)
		}
		reach(now)
		want(list("/api/v1/groups")[0], lines...)
	}
	if got := list("/api/v1/groups?stream=other"); len(got) != 0 {
		t.Errorf("groups of another stream: %+v", got)
	}
}

// An operator can activate the next consumer while the previous one doesn't answer.
func TestGroups_activate(t *testing.T) {
	h := newFixture(t)
	first, _ := h.connect("plain", "/", "")
	second, _ := h.connect("plain", "/", "")
	h.must(first.CreateSuperStream(t.Context(), "super", []string{"r", "s"}, []string{"0", "1"}, nil))
	told := make(chan bool, 8)
	for _, conn := range []*client.Conn{first, second} {
		from := wire.OffsetSpec{Type: wire.OffsetFirst}
		_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: "s", Offset: from, Deliver: func(*client.Delivery) {},
			Properties: map[string]string{"single-active-consumer": "true", "name": "part", "super-stream": "super"},
			Update: func(active bool) wire.OffsetSpec {
				told <- active
				if !active {
					<-t.Context().Done()
				}
				return from
			},
		})
		h.must(err)
		<-told // the first consumer is activated, and then told to stop
	}
	g := ask[Group](h, "POST", ofS+"/groups/activate", ActivateGroup{Group: "part"})
	if g.Members[0].Role != "waiting" || g.Members[1].Role != "active" {
		t.Errorf("after the activation: %+v", g)
	}
}
