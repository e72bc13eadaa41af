package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// newRouting returns a world that knows exchanges, with streams of these names.
func newRouting(t *testing.T, streams ...string) *world {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Version})
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(Version)})
	for _, name := range streams {
		w.stream(name, "n1")
	}
	return w
}

func (w *world) exchange(name string, t Traits) { w.ok(&DeclareExchange{"/", name, t}) }

// bind binds to an exchange if the destination begins with ">".
func (w *world) bind(source, key, destination string) {
	w.t.Helper()
	to, toExchange := strings.CutPrefix(destination, ">")
	w.ok(&Bind{"/", source, Binding{key, to, toExchange}})
}

func (w *world) routes(exchange, key, want string) {
	w.t.Helper()
	restored, err := Restore(w.state.Encode())
	if err != nil {
		w.t.Fatal(err)
	}
	var r Router
	for _, s := range []*State{w.state, w.state, restored} { // the second answer is the remembered one
		streams, err := r.Route(s, "/", exchange, key)
		if got := strings.Join(names(streams), " "); err != nil && err.Error() != want || err == nil && got != want {
			w.t.Errorf("%q routes %q to %q, %v; want %s", exchange, key, got, err, want)
		}
	}
	checkState(w.t, w.state)
}

func TestRouter_types(t *testing.T) {
	w := newRouting(t, "a", "b", "c")
	w.exchange("super", Traits{})
	for _, x := range []string{"amq.direct", "amq.fanout", "amq.topic", "super"} {
		w.bind(x, "k", "a")
		w.bind(x, "k.*", "b")
		w.bind(x, "#", "a")
	}
	w.routes("", "c", "c")
	w.routes("", "none", "")
	w.routes("amq.direct", "k", "a")
	w.routes("amq.direct", "k.1", "")
	w.routes("super", "k.*", "b")
	w.routes("amq.fanout", "any", "a b")
	w.routes("amq.topic", "k", "a")
	w.routes("amq.topic", "k.1", "a b")
	w.routes("none", "k", `exchange does not exist: "none" in virtual host "/"`)
	if supers := slices.Collect(w.state.SuperStreamsOf("/")); len(supers) != 1 || len(supers[0].Partitions) != 3 {
		t.Errorf("super streams: %+v", supers)
	}
	w.refused(&CreateSuperStream{VHost: "/", Name: "super"}, ErrSuperStreamExists)
	w.exchange("t", Traits{Type: Topic})
	w.refused(&CreateSuperStream{VHost: "/", Name: "t"}, ErrExchangeDiffers)
	w.refused(&DeleteSuperStream{VHost: "/", Name: "t"}, ErrSuperStreamMissing)
	w.refused(&DeleteExchange{VHost: "/", Name: "amq.topic"}, ErrBadArgument)
	w.refused(&DeclareExchange{VHost: "none", Name: "t"}, ErrVHostMissing)
}

func TestRouter_betweenExchanges(t *testing.T) {
	w := newRouting(t, "a", "b", "rest")
	w.exchange("in", Traits{Type: Topic, Alternate: "spare"})
	w.exchange("mid", Traits{Type: Fanout, Internal: true})
	w.exchange("super", Traits{})
	w.bind("in", "k.#", ">mid")
	w.bind("mid", "", ">mid")
	w.bind("mid", "", ">in")
	w.bind("mid", "", ">super")
	w.bind("mid", "", "a")
	w.bind("super", "k.1", "a")
	w.bind("super", "k.1", "b")
	w.bind("super", "k.2", ">mid")
	w.routes("in", "k.1", "a b")
	w.routes("super", "k.2", "a")
	w.routes("mid", "k", `exchange is internal: "mid" in virtual host "/"`)
	w.routes("in", "other", "")
	w.exchange("spare", Traits{Type: Direct, Alternate: "in"})
	w.bind("spare", "other", "rest")
	w.bind("spare", "k.1", "rest")
	w.routes("in", "other", "rest")
	w.routes("in", "lost", "")
	w.routes("in", "k.1", "a b")
	w.ok(&DeleteExchange{VHost: "/", Name: "mid"})
	w.exchange("mid", Traits{Type: Fanout})
	w.bind("mid", "", "a")
	w.routes("super", "k.2", "")
}

// The router refuses a message whose key takes too many steps to match. A shorter key still finds
// its stream.
func TestRouter_boundsItsWork(t *testing.T) {
	w := newRouting(t, "a")
	for i := range 64 { // each pattern has its own branch, which fits a long key in many ways
		branch := strings.NewReplacer("0", "k.", "1", "*.").Replace(fmt.Sprintf("%06b", i))
		w.bind("amq.topic", branch+"#."+strings.Repeat("*.", 30)+"end", "a")
	}
	var r Router
	for range 2 {
		if _, err := r.Route(w.state, "/", "amq.topic", strings.Repeat("k.", 126)+"end"); !errors.Is(err, ErrLimit) {
			t.Errorf("a long key: %v", err)
		}
	}
	if streams, err := r.Route(w.state, "/", "amq.topic", strings.Repeat("k.", 36)+"end"); err != nil || len(streams) != 1 {
		t.Errorf("a shorter key reaches %d streams: %v", len(streams), err)
	}
}

func TestExchanges_autoDelete(t *testing.T) {
	w := newRouting(t, "a", "b")
	for _, name := range []string{"outer", "inner", "unused"} {
		w.exchange(name, Traits{Type: Fanout, AutoDelete: true})
	}
	w.bind("outer", "", ">inner")
	w.bind("inner", "", "a")
	w.bind("inner", "", "b")
	w.ok(&Unbind{"/", "unused", Binding{To: "a"}})
	w.ok(&Unbind{"/", "inner", Binding{To: "a"}})
	w.routes("outer", "", "b")
	w.ok(&DeleteStreams{Streams: []OldStream{{"/", "b", w.get("b").Incarnation}}})
	if left := collect(w.state.exchanges); len(left) != 1 || left[0].Name != "unused" {
		t.Errorf("left: %+v", left)
	}
}

func TestExchanges_undelete(t *testing.T) {
	w := newRouting(t, "a")
	remove := func() Deletion {
		a := w.get("a")
		w.ok(&DeleteStreams{Streams: []OldStream{{"/", "a", a.Incarnation}}, KeepMillis: 1})
		return Deletion{a.Incarnation, a.Epoch}
	}
	for _, x := range []string{"stays", "replaced"} {
		w.exchange(x, Traits{Type: Topic})
		w.bind(x, "k.*", "a")
	}
	w.bind("amq.direct", "k", "a")
	deletion := remove()
	w.ok(&DeleteExchange{"/", "replaced", true})
	w.exchange("replaced", Traits{Type: Topic})
	w.routes("stays", "k.1", "")
	w.ok(&UndeleteStreams{Streams: []Deletion{deletion}})
	w.routes("stays", "k.1", "a")
	w.routes("amq.direct", "k", "a")
	w.routes("replaced", "k.1", "")

	// A virtual host takes its exchanges with it. The next one of its name inherits no binding.
	deletion = remove()
	w.ok(&DeleteVHost{Name: "/"})
	w.ok(&CreateVHost{Name: "/"})
	w.ok(&UndeleteStreams{Streams: []Deletion{deletion}})
	if left := collect(w.state.exchanges); len(left) != 0 {
		t.Errorf("left: %+v", left)
	}
}

// The bindings of an exchange, and those of a virtual host, are bounded.
func TestExchanges_limits(t *testing.T) {
	w := newRouting(t, "a", "gone")
	w.bind("amq.direct", "k", "gone")
	gone := w.get("gone")
	w.ok(&DeleteStreams{Streams: []OldStream{{"/", "gone", gone.Incarnation}}, KeepMillis: 1})
	full := make([]Binding, BindingsMax)
	for i := range full {
		full[i] = Binding{Key: fmt.Sprintf("%05d", i), To: "a"}
	}
	fill := func(name string) {
		w.state.exchanges = w.state.exchanges.put(key("/", name), &Exchange{VHost: "/", Name: name, Traits: Traits{Type: Topic}, Bindings: full})
	}
	fill("0")
	w.bind("0", "00007", "a")
	w.bind("amq.topic", "k", "a")
	if err := w.do(&Bind{"/", "0", Binding{Key: "k", To: "a"}}).Err(); !errors.Is(err, ErrLimit) {
		t.Errorf("a full exchange: %v", err)
	}
	for i := range VHostBindingsMax / BindingsMax {
		fill(fmt.Sprint(i))
	}
	if err := w.do(&Bind{"/", "amq.topic", Binding{Key: "l", To: "a"}}).Err(); !errors.Is(err, ErrLimit) {
		t.Errorf("a full virtual host: %v", err)
	}
	undelete := &UndeleteStreams{Streams: []Deletion{{gone.Incarnation, gone.Epoch}}}
	if err := w.do(undelete).Err(); !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "under a new name") {
		t.Errorf("an undelete whose binding exceeds the limit: %v", err)
	}
}

func TestRestore_badExchanges(t *testing.T) {
	w := newRouting(t, "a")
	w.bind("amq.topic", "k1", "a")
	w.bind("amq.topic", "k2", "a")
	for old, bad := range map[string]string{`"k1"`: `"k3"`, `"topic"`: `"headers"`, `"super-streams":[`: `"super-streams":[null,`} {
		if _, err := Restore(bytes.Replace(w.state.Encode(), []byte(old), []byte(bad), 1)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

// matchesPlainly is the definition of a topic pattern, by a table of suffixes.
func matchesPlainly(pattern, key string) bool {
	words := func(s string) []string {
		if s == "" {
			return nil
		}
		return strings.Split(s, ".")
	}
	k := words(key)
	next := make([]bool, len(k)+1)
	next[len(k)] = true
	for _, p := range slices.Backward(words(pattern)) {
		row := make([]bool, len(k)+1)
		for i := len(k); i >= 0; i-- {
			if more := i < len(k); p == "#" {
				row[i] = next[i] || more && row[i+1]
			} else {
				row[i] = more && (p == "*" || p == k[i]) && next[i+1]
			}
		}
		next = row
	}
	return next[0]
}

func FuzzTopic(f *testing.F) {
	const patterns = "a.b.c a.*.c a.#.b a.b.b.c # #.# #.b *.* a.* *.b.c a.# a.#.# b.b.c  * *.# #.*.# *.#.# #.#.* . a. a- a-.b a/.b a..b a\x00 ab ab.c *b #b.c"
	for key := range strings.SplitSeq("a.b.c a.b a.b.b  b.c.c a.a.a.a.a a.b.b.c a . a. a..b a-.b ab.c * # a.# #b.c", " ") {
		f.Add(patterns, key)
	}
	// A matcher that tries every way to spread these words never returns.
	f.Add(strings.Repeat("#.a.", 63)+"b "+strings.Repeat("#.", 127)+"b", strings.Repeat("a.", 127)+"a")
	var m topicMatcher
	f.Fuzz(func(t *testing.T, patterns, key string) {
		if (strings.Count(patterns, ".")+2)*(strings.Count(key, ".")+2) > TopicStepsMax {
			t.Skip("so many words may take more steps than a message gets")
		}
		m.steps = 0 // as Route does for each message
		var bindings, want []Binding
		for pattern := range strings.SplitSeq(patterns, " ") {
			bindings = append(bindings, Binding{Key: pattern})
		}
		slices.SortFunc(bindings, Binding.compare)
		for _, b := range bindings {
			if matchesPlainly(b.Key, key) {
				want = append(want, b)
			}
		}
		got := slices.Concat(m.match(bindings, key)...)
		slices.SortFunc(got, Binding.compare)
		if !slices.Equal(got, want) {
			t.Errorf("%q matches %+v, want %+v", key, got, want)
		}
	})
}

func BenchmarkRouter(b *testing.B) {
	e := &edit{}
	x := &Exchange{VHost: "/", Name: "x", Traits: Traits{Type: Topic}}
	var keys []string
	for i := range BindingsMax {
		s := newStream(fmt.Sprintf("s%04d", i), "n1")
		e.putStream(&Stream{VHost: "/", Name: s.Name, Incarnation: s.Incarnation})
		x.Bindings = append(x.Bindings, Binding{Key: "orders." + s.Name + ".*", To: s.Name})
		keys = append(keys, "orders."+s.Name+".paid")
	}
	e.putExchange(x)
	var r Router
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if streams, _ := r.Route(&e.State, "/", "x", keys[i%len(keys)]); len(streams) != 1 {
			b.Fatal(streams)
		}
	}
}

// One exchange leads to every link of a chain, and loses all these bindings in one step.
func TestExchanges_aChainGoesAtOnce(t *testing.T) {
	const links = 300
	w := newRouting(t, "a", "b")
	w.exchange("hub", Traits{Type: Fanout, AutoDelete: true})
	w.bind("hub", "", "b")
	next := "a"
	for i := range links {
		name := fmt.Sprint("link", i)
		w.exchange(name, Traits{Type: Fanout, AutoDelete: true})
		w.bind(name, "one", next)
		w.bind(name, "two", next)
		next = ">" + name
		w.bind("hub", "", next)
	}
	e := &edit{State: *w.state}
	e.dropBindingsTo("/", Binding{To: "a"})
	if left := collect(e.exchanges); len(left) != 1 || !slices.Equal(left[0].Bindings, []Binding{{To: "b"}}) {
		t.Errorf("left: %+v", left)
	}
	if most := links + 2; len(e.changes) > most {
		t.Errorf("exchanges were written %d times, and %d are enough", len(e.changes), most)
	}
}

func TestRouter_alternateFromAPolicy(t *testing.T) {
	w := newRouting(t, "a", "b", "c")
	w.exchange("plain", Traits{})
	w.exchange("declared", Traits{Alternate: "amq.topic"})
	w.bind("plain", "k", "a")
	w.bind("amq.fanout", "", "b")
	w.bind("amq.topic", "#", "c")
	w.routes("plain", "other", "")
	w.ok(setPolicies(false, policy("rest", ".*", 0, `{"alternate-exchange":"amq.fanout","message-ttl":5}`)))
	w.routes("plain", "k", "a")
	w.routes("plain", "other", "b")
	w.routes("amq.direct", "other", "b")
	w.routes("declared", "other", "c")
	w.routes("", "none", "")

	above := policy("above", "^plain$", 1, `{"max-age":"1h"}`)
	above.ApplyTo = "queues"
	w.ok(setPolicies(false, above, operatorPolicy("cap", "^plain$", 1, `{"alternate-exchange":"amq.topic"}`)))
	w.routes("plain", "other", "b")
	above.ApplyTo = "all"
	w.ok(setPolicies(false, above))
	w.routes("plain", "other", "")
}

func TestRouter_furtherKeys(t *testing.T) {
	w := newRouting(t, "a", "b", "rest")
	w.exchange("x", Traits{Alternate: "amq.fanout"})
	w.bind("x", "1", "a")
	w.bind("x", "2", ">amq.topic")
	w.bind("amq.topic", "*.b", "b")
	w.bind("amq.fanout", "", "rest")
	var r Router
	for _, row := range [][2]string{{"0", "rest"}, {"0 1", "a"}, {"0", "rest"}, {"0 3", "rest"}, {"1 1 2 to.b", "a b"}, {"2 0", ""}} {
		keys := strings.Fields(row[0])
		if streams, err := r.Route(w.state, "/", "x", keys[0], keys[1:]...); strings.Join(names(streams), " ") != row[1] {
			t.Errorf("%q go to %q, %v; want %q", keys, names(streams), err, row[1])
		}
	}
	if _, err := r.Route(w.state, "/", "x", "1", slices.Repeat([]string{"1"}, TopicStepsMax)...); !errors.Is(err, ErrLimit) {
		t.Errorf("endless keys: %v", err)
	}
}
