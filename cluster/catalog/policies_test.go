package catalog

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

func policy(name, pattern string, priority int64, definition string) Policy {
	return Policy{PolicyName: PolicyName{Name: name}, Pattern: pattern, ApplyTo: "all", Priority: priority, Definition: definition}
}

func operatorPolicy(name, pattern string, priority int64, definition string) Policy {
	p := policy(name, pattern, priority, definition)
	p.Operator = true
	return p
}

func setPolicies(shorten bool, list ...Policy) *ChangePolicies {
	return &ChangePolicies{VHost: "/", Set: list, Shorten: shorten}
}

// policyWorld has the stream "s", which was declared with a max-age of two days.
func policyWorld(t *testing.T, version int) *world {
	w := newWorld(t)
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(version)})
	w.ok(&RaiseVersion{To: version})
	n := newStream("s", "n1")
	n.Arguments.MaxAge = "2D"
	w.ok(&CreateStreams{Streams: []NewStream{n}})
	return w
}

func (w *world) setAge(name, value string) {
	w.t.Helper()
	change, err := ParseRetention(map[string]string{keyMaxAge: value})
	if err != nil {
		w.t.Fatal(err)
	}
	w.ok(&SetRetention{"/", name, w.get(name).Incarnation, change})
}

func (w *world) wantAge(name, want string) {
	w.t.Helper()
	s := w.get(name)
	if got := fmt.Sprint(s.InForce().MaxAge, " ", s.Retention().AgeFrom); got != want {
		w.t.Errorf("%q has the max-age %s, want %s", name, got, want)
	}
}

func TestRetention_precedence(t *testing.T) {
	const absent = "-"
	for _, row := range []struct{ policy, set, operator, want string }{
		{absent, absent, absent, "2D as declared"},
		{"7D", absent, absent, `7D by policy "p"`},
		{"1D", absent, absent, `1D by policy "p"`},
		{"7D", "9D", absent, "9D set on the stream"},
		{"1D", "2D", absent, "2D set on the stream"},
		{"7D", "", absent, " set on the stream"},
		{"7D", absent, "100h", `100h by operator policy "o"`},
		{"7D", absent, "1Y", `7D by policy "p"`},
		{absent, "9D", "3D", `3D by operator policy "o"`},
		{absent, "", "3D", `3D by operator policy "o"`},
		{absent, "1D", "3D", "1D set on the stream"},
		{absent, absent, "3D", `3D by operator policy "o"`},
	} {
		w := policyWorld(t, Version)
		if row.policy != absent {
			w.ok(setPolicies(true, policy("p", "^s$", 0, `{"max-age":"`+row.policy+`"}`)))
		}
		if row.set != absent {
			w.setAge("s", row.set)
		}
		if row.operator != absent {
			w.ok(setPolicies(true, operatorPolicy("o", "", 0, `{"max-age":"`+row.operator+`"}`)))
		}
		w.wantAge("s", row.want)
		if s := w.get("s"); !s.Agrees(Arguments{MaxAge: "2D"}) || s.Retention().BytesFrom.Kind != ByArgument {
			t.Errorf("%+v: the stream is %+v", row, s)
		}
	}
}

func TestPolicies_governStreamsToCome(t *testing.T) {
	w := policyWorld(t, Version)
	w.ok(setPolicies(true, policy("low", "", 0, `{"max-age":"7D","max-length-bytes":5}`), policy("high", "^t", 1, `{"max-age":"9D"}`)))
	w.stream("t", "n1")
	w.ok(&CreateSuperStream{VHost: "/", Name: "u", Partitions: []NewPartition{{newStream("u-0", "n1"), "0"}}})
	w.wantAge("t", `9D by policy "high"`)
	w.wantAge("u-0", `7D by policy "low"`)
	if bytes := w.get("t").Retention().MaxLengthBytes; bytes != 0 {
		t.Errorf("two policies are merged: %d bytes", bytes)
	}
	w.ok(&ChangePolicies{VHost: "/", Delete: []PolicyName{{Name: "high"}}, Shorten: true})
	w.wantAge("t", `7D by policy "low"`)
	if len(w.changes) != 1 || w.changes[0].Stream != w.get("t") {
		t.Errorf("the changes are %+v", w.changes)
	}
}

func TestPolicies_shortenOnlyIfAllowed(t *testing.T) {
	w := policyWorld(t, Version)
	hour, week := policy("hour", "", 0, `{"max-age":"1h"}`), policy("week", "^s", 1, `{"max-age":"7D"}`)
	w.refused(setPolicies(false, hour), ErrShortens)
	w.refused(setPolicies(false, operatorPolicy("cap", "", 0, `{"max-length-bytes":5}`)), ErrShortens)
	w.ok(setPolicies(false, hour, week)) // together they lengthen it
	w.refused(&ChangePolicies{VHost: "/", Delete: []PolicyName{week.PolicyName}}, ErrShortens)
	w.refused(&ChangePolicies{VHost: "/", Delete: []PolicyName{week.PolicyName, hour.PolicyName}}, ErrShortens)
	w.refused(setPolicies(false, policy("other", "", 2, `{"initial-cluster-size":1}`)), ErrShortens)
	w.refused(&ChangePolicies{VHost: "/", Delete: []PolicyName{{"week", true}}}, ErrPolicyMissing)
}

func TestPolicies_waitForAllMembers(t *testing.T) {
	w := policyWorld(t, Release02)
	for _, body := range []Body{setPolicies(true), &UpdateVHostMetadata{}, &SetRetention{Change: RetentionChange{Unset: LimitSet{MaxAge: true}}}} {
		if err := w.state.CheckCommand(Command{Body: body}); !errors.Is(err, ErrOldMember) {
			t.Errorf("%s: %v", body.kind(), err)
		}
	}
	w.setAge("s", "30D") // as the import of release 0.2 did for a policy
	checkState(t, w.state)
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: ReleaseOf(Version)})
	w.ok(&RaiseVersion{To: Version})
	w.ok(setPolicies(false, policy("p", "", 0, `{"max-age":"1D"}`)))
	w.wantAge("s", "30D set on the stream")
	w.setAge("s", Default)
	w.wantAge("s", `1D by policy "p"`)
}

func TestUndelete_namesThePolicyThatLowersALimit(t *testing.T) {
	w := policyWorld(t, Version)
	w.ok(setPolicies(false, policy("week", "^s$", 0, `{"max-age":"7D"}`)))
	s := w.get("s")
	w.ok(&DeleteStreams{Streams: []OldStream{{"/", "s", s.Incarnation}}, KeepMillis: 1000})
	undelete := UndeleteStreams{Streams: []Deletion{{s.Incarnation, s.Epoch}}, As: "t"}
	w.refused(&undelete, ErrShortens) // no policy matches the new name, so two days would count
	w.ok(setPolicies(false, operatorPolicy("hour", "", 0, `{"max-age":"1h"}`)))
	undelete.As = ""
	if err := w.do(&undelete).Err(); err == nil || !strings.Contains(err.Error(), `max-age 1h by operator policy "hour" (was 7D)`) {
		t.Errorf("the undelete: %v", err)
	}
	undelete.Shorten = true
	w.ok(&undelete)
	w.wantAge("s", `1h by operator policy "hour"`)
}

// The catalog refuses a bad policy, too many policies, and patterns that are too long together.
func TestPolicies_bounds(t *testing.T) {
	w := policyWorld(t, Version)
	const week = `{"max-age":"7D"}`
	for _, p := range []Policy{
		policy("", "", 0, week), policy("a\nb", "", 0, week), policy("p", "(", 0, week), policy("p", strings.Repeat("a", patternBytesMax+1), 0, week),
		policy("p", "(ab){999}", 0, week), policy("p", "", 0, `{}`), policy("p", "", 0, `[]`), policy("p", "", 0, `{"max-age":7}`),
		policy("p", "", 0, `{"max-age":null}`), policy("p", "", 0, `{"max-length-bytes":0}`), policy("p", "", 0, `{"max-length-bytes":1.5}`),
		policy("p", "", 0, `{"a":"`+strings.Repeat("a", definitionBytesMax)+`"}`), {PolicyName: PolicyName{Name: "p"}, ApplyTo: "stream", Definition: week},
	} {
		w.refused(setPolicies(true, p), ErrBadArgument)
	}
	var many, long []Policy
	for i := range PoliciesMax {
		many = append(many, policy(fmt.Sprint(i), "x", 0, week))
	}
	for i := range patternsBytesMax/patternBytesMax + 1 {
		long = append(long, policy(fmt.Sprint(i), strings.Repeat("x", patternBytesMax), 0, week))
	}
	w.refused(setPolicies(true, long...), ErrLimit)
	w.ok(setPolicies(true, long[1:]...))
	w.ok(setPolicies(true, many...))
	w.ok(setPolicies(true, many[0]))
	w.refused(setPolicies(true, operatorPolicy("0", "x", 0, week)), ErrLimit)
}

func FuzzPolicy(f *testing.F) {
	f.Add("^s", `{"max-age":"7D","max-length-bytes":5}`)
	f.Fuzz(func(t *testing.T, pattern, definition string) {
		w := policyWorld(t, Version)
		before := w.get("s").Retention()
		w.do(setPolicies(false, policy("p", pattern, 0, definition)))
		if _, err := Restore(w.state.Encode()); err != nil || w.get("s").Retention().LoweredLimits(before) != "" {
			t.Errorf("the stream is %+v, and the snapshot gives %v", w.get("s"), err)
		}
	})
}

// BenchmarkChangePolicies sets a policy that governs 10,000 streams, below 99 that don't.
func BenchmarkChangePolicies(b *testing.B) {
	const week = `{"max-age":"7D"}`
	create, others := &CreateStreams{}, setPolicies(true)
	for i := range 10_000 {
		create.Streams = append(create.Streams, NewStream{
			VHost: "/", Name: fmt.Sprintf("orders-europe-%d", i), Incarnation: chunk.Incarnation(i + 1), Replicas: []protocol.NodeID{"n1"},
		})
	}
	for i := range PoliciesMax - 1 {
		others.Set = append(others.Set, policy(fmt.Sprint(i), fmt.Sprintf(`^team-%d\..*`, i), 1, week))
	}
	s := New()
	for _, body := range []Body{&CreateVHost{Name: "/"}, &PutNode{ID: "n1", Disk: "d"}, create, others} {
		s, _, _ = s.Do(Command{Body: body})
	}
	for b.Loop() {
		if _, _, changes := s.Do(Command{Body: setPolicies(true, policy("all", ".*", 0, week))}); len(changes) != 10_000 {
			b.Fatal(len(changes))
		}
	}
}

func TestPolicies_presetFillsWhatANewStreamLeavesOut(t *testing.T) {
	const definition = `{"stream-max-segment-size-bytes":500000,"initial-cluster-size":1,"queue-leader-locator":"balanced","stream-filter-size-bytes":32}`
	const want = "500000 5 balanced 32"
	w := policyWorld(t, Version)
	w.ok(setPolicies(false, policy("p", "^new$", 0, definition), operatorPolicy("o", "", 9, `{"stream-filter-size-bytes":64}`)))
	n := newStream("new", "n1")
	declared := Arguments{InitialClusterSize: Given(5)}
	n.Arguments = w.state.PoliciesOf("/").Preset("new", declared)
	w.ok(&CreateStreams{Streams: []NewStream{n}})
	w.ok(&ChangePolicies{VHost: "/", Delete: []PolicyName{{Name: "p"}}})
	restored, err := Restore(w.state.Encode())
	if err != nil {
		t.Fatal(err)
	}
	s, _ := restored.Stream("/", "new")
	a := s.InForce()
	if got := fmt.Sprint(a.SegmentSize(), s.WantedCopies(), " ", a.Locator(), a.FilterSize()); got != want || !s.Agrees(declared) {
		t.Errorf("%s, want %s", got, want)
	}
}
