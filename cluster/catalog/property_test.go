package catalog

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// generator draws commands that mostly fit the state, and sometimes not.
type generator struct {
	*rand.Rand
	n int
}

func (g *generator) node() protocol.NodeID { return protocol.NodeID(fmt.Sprintf("n%d", g.IntN(5))) }

func (g *generator) vhost() string { return []string{"/", "v", "w"}[g.IntN(3)] }

func (g *generator) name() string { return fmt.Sprintf("s%d", g.IntN(12)) }

// pick returns some stream, or a made-up one.
func (g *generator) pick(s *State) *Stream {
	all := slices.Collect(s.Streams())
	if len(all) == 0 || g.IntN(20) == 0 {
		return &Stream{Name: "none", Incarnation: 1, Replicas: []Replica{{Node: g.node()}}}
	}
	return all[g.IntN(len(all))]
}

func (g *generator) replica(s *Stream) Replica { return s.Replicas[g.IntN(len(s.Replicas))] }

func (g *generator) newStream() NewStream {
	n := NewStream{VHost: g.vhost(), Name: g.name(), Incarnation: chunk.Incarnation(g.Uint64())}
	for range 1 + g.IntN(3) {
		if id := g.node(); !slices.Contains(n.Replicas, id) {
			n.Replicas = append(n.Replicas, id)
		}
	}
	if g.IntN(2) == 0 {
		n.Arguments.MaxAge = fmt.Sprintf("%dh", 1+g.IntN(2))
	}
	n.Preferred = n.Replicas[0]
	return n
}

func (g *generator) exchanges(st *Stream) Body {
	source, other := fmt.Sprintf("s%d", g.IntN(2)), fmt.Sprintf("s%d", g.IntN(2))
	b := []Binding{{To: st.Name}, {To: other, ToExchange: true}}[g.IntN(2)]
	return []Body{
		&DeclareExchange{st.VHost, source, Traits{Type: []string{Direct, Topic}[g.IntN(2)], AutoDelete: g.IntN(2) == 0}},
		&Bind{st.VHost, source, b}, &Bind{st.VHost, "amq.fanout", b}, &Unbind{st.VHost, source, b}, &DeleteExchange{st.VHost, source, false},
	}[g.IntN(5)]
}

func (g *generator) body(s *State) Body {
	switch { // a world to begin with
	case g.n <= 3:
		return &CreateVHost{Name: []string{"/", "v", "w"}[g.n-1]}
	case g.n <= 7:
		return &PutNode{ID: protocol.NodeID(fmt.Sprintf("n%d", g.n-4)), Disk: "0"}
	}
	st := g.pick(s)
	r := g.replica(st)
	automatic := s.Agreed() >= Release03 && g.n%2 == 0
	switch g.IntN(24) {
	case 0, 1, 2:
		return &CreateStreams{Streams: []NewStream{g.newStream(), g.newStream()}}
	case 3:
		return &DeleteStreams{Streams: []OldStream{{st.VHost, st.Name, st.Incarnation}}}
	case 4:
		if s.Agreed() >= Release010 && g.n%2 == 0 {
			return kafkaChange(st, g.n/2)
		}
		age := []string{"", "1h", "3h"}[g.IntN(3)]
		return &SetRetention{st.VHost, st.Name, st.Incarnation, RetentionChange{MaxAge: &age}}
	case 5:
		return &GrantEpochs{Streams: []Grant{{st.Incarnation, st.Epoch + 1, r.Node}, {1, 1, ""}}}
	case 6, 7, 8:
		return &AssignLeaders{Leaders: []Assign{{st.Incarnation, st.Epoch, r.Node, protocol.RunID(g.Uint64()), st.ConfigVersion}}}
	case 9:
		return &RegisterReplicas{Node: r.Node, Streams: []Registered{{st.Incarnation, r.Registration}}}
	case 10, 11:
		if automatic && g.n%3 == 0 {
			return &WantCopies{[]Count{{st.Incarnation, g.n % 5}}}
		}
		return &ClearReplicas{Replicas: []Cleared{{st.Incarnation, r.Node, r.Registration, st.Epoch}}}
	case 12:
		return &AddReplicas{Replicas: []Added{{Stream: st.Incarnation, Node: g.node(), Automatic: automatic}}}
	case 13:
		return []Body{
			&ChangeVoters{[]VoterChange{{st.Incarnation, st.Epoch, st.ConfigVersion, r.Node, r.Registration, !r.Voter}}},
			&TransferLeaders{[]Transfer{{st.Incarnation, r.Node}}},
		}[g.IntN(2)]
	case 14:
		return []Body{
			&RemoveReplicas{[]Removed{{st.Incarnation, r.Node, r.Registration}}},
			&RetireReplicas{[]Retired{{st.Incarnation, r.Node, g.IntN(3) == 0, automatic}}},
		}[g.IntN(2)]
	case 15:
		return []Body{
			&PutNode{ID: g.node(), Disk: fmt.Sprint(g.IntN(2)), Replace: g.IntN(4) == 0},
			&MarkNode{ID: g.node(), Leaving: g.IntN(2) == 0},
			&RemoveNode{ID: g.node()},
		}[g.IntN(3)]
	case 16:
		return []Body{&CreateVHost{Name: g.vhost()}, &CreateVHost{Name: g.vhost()}, &CreateVHost{Name: g.vhost()}, &CreateVHost{Name: g.vhost()}, &DeleteVHost{Name: g.vhost()}}[g.IntN(5)]
	case 17:
		return []Body{&PutUser{Name: g.name(), Hash: "h"}, &PutUser{Name: g.name(), New: true}, &DeleteUser{Name: g.name()}}[g.IntN(3)]
	case 18:
		return []Body{
			&SetPermission{VHost: g.vhost(), User: g.name(), Configure: ".*", Write: "^a"},
			&ClearPermission{VHost: g.vhost(), User: g.name()},
		}[g.IntN(2)]
	}
	if s.Agreed() >= Release02 && g.IntN(6) == 0 {
		most := int64(g.IntN(5) - 1)
		return []Body{
			&LimitVHost{g.vhost(), []Limit{{MaxQueues, most}}}, &LimitUser{g.name(), []Limit{{MaxChannels, most}}},
		}[g.IntN(2)]
	}
	if g.IntN(20) == 0 {
		return &SetGossipKey{Key: bytes.Repeat([]byte{byte(g.n)}, gossipKeyBytes-g.IntN(2))}
	}
	if g.IntN(3) > 0 {
		group := g.group(st)
		if automatic && g.n%4 == 0 {
			return (&generator{Rand: rand.New(rand.NewPCG(uint64(g.n), uint64(st.Incarnation)))}).exchanges(st)
		}
		if automatic {
			return (&generator{Rand: rand.New(rand.NewPCG(uint64(g.n), 0))}).policies(st.VHost)
		}
		return group
	}
	if s.Agreed() >= Release02 && g.IntN(3) == 0 {
		return &BindPartition{st.VHost, g.name(), Partition{st.Name, g.name(), Given(g.Int64N(4))}}
	}
	if g.IntN(2) == 0 {
		return &DeleteSuperStream{VHost: g.vhost(), Name: g.name()}
	}
	c := &CreateSuperStream{VHost: g.vhost(), Name: g.name()}
	for range g.IntN(3) {
		p := NewPartition{NewStream: g.newStream()}
		p.VHost = c.VHost
		c.Partitions = append(c.Partitions, p)
	}
	return c
}

// policies draws a change of policies.
func (g *generator) policies(vhost string) Body {
	p := policy(fmt.Sprint("p", g.IntN(3)), []string{"", "^s1", "[2-6]$"}[g.IntN(3)], g.Int64N(2), fmt.Sprintf(`{"max-age":"%dh"}`, 1+g.IntN(3)))
	p.Operator = g.IntN(3) == 0
	if g.n%2 == 0 {
		p.Definition = `{"compression.type":"producer",` + p.Definition[1:]
	}
	if g.IntN(3) == 0 {
		return &ChangePolicies{VHost: vhost, Delete: []PolicyName{p.PolicyName}, Shorten: g.IntN(2) == 0}
	}
	return &ChangePolicies{VHost: vhost, Set: []Policy{p}, Shorten: g.IntN(4) > 0}
}

// group draws commands about consumer groups.
func (g *generator) group(st *Stream) Body {
	ref := GroupRef{st.VHost, st.Name, []string{"app", "b"}[g.IntN(2)]}
	m := MemberID{g.node(), fmt.Sprint("c", g.IntN(3)), uint8(g.IntN(2))}
	return []Body{
		&JoinGroup{ref, g.IntN(3) - 1, m}, &JoinGroup{ref, Plain, m}, &JoinGroup{ref, Plain, m},
		&LeaveGroups{Group: ref, Member: m}, &LeaveGroups{Node: m.Node, Connections: []string{m.Connection}},
		&StoppedMember{ref, m}, &ActivateGroup{ref},
		&ReachMembers{m.Node, []Reach{Connected, Disconnected, PresumedDown}[g.IntN(3)]},
		&ChangeGroups{[]GroupChange{
			{Leave, ref, 0, m, Instance{}}, {Join, ref, Plain, m, Instance{}}, {Join, ref, Plain, MemberID{g.node(), m.Connection, m.Subscription}, Instance{}},
			{Stopped, ref, 0, MemberID{g.node(), "c1", 0}, Instance{}}, {Leave, GroupRef{ref.VHost, ref.Stream, "b"}, 0, m, Instance{}},
		}[:g.IntN(6)]},
	}[g.IntN(9)]
}

func (g *generator) command(s *State) []byte {
	g.n++
	return Command{Request: fmt.Sprintf("r%d", g.n), At: chunk.Timestamp(g.n), Body: g.body(s)}.Encode()
}

func apply(t *testing.T, s *State, command []byte) (*State, Result, []Change) {
	t.Helper()
	next, r, changes, err := s.Apply(command)
	if err != nil {
		t.Fatalf("%s: %v", command, err)
	}
	return next, r, changes
}

// Any sequence of commands, with any of them sent again later, gives the state
// of the sequence sent once; a restored snapshot goes on like the original.
func TestApply_repetitionAndRestoreChangeNothing(t *testing.T) {
	t.Parallel()
	for seed := range scaletest.Pick[uint64](6, 30) {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
		once, twice := New(), New()
		if seed%2 == 1 { // all members know all
			once, _, _ = apply(t, once, Command{Body: &RaiseVersion{To: Version}}.Encode())
			twice = once
		}
		most := 0
		var sent [][]byte
		var answers []Result
		for step := range 4000 {
			if step >= 400 && most >= 5 { // a seed that has drawn a low quota needs longer
				break
			}
			c := g.command(once)
			var first, second Result
			before := once
			var changes []Change
			once, first, changes = apply(t, once, c)
			twice, second, _ = apply(t, twice, c)
			sent = append(sent, c)
			answers = append(answers, first)
			if !sameResult(first, second) {
				t.Fatalf("seed %d step %d: %s\nanswers differ: %+v, %+v", seed, step, c, first, second)
			}
			for range g.IntN(3) {
				at := g.IntN(len(sent))
				again, r, changes := apply(t, twice, sent[at])
				if again != twice || len(changes) != 0 || !sameResult(r, answers[at]) {
					t.Fatalf("seed %d step %d: a repetition of %s answers %+v, first %+v", seed, step, sent[at], r, answers[at])
				}
			}
			most = max(most, once.StreamCount())
			checkState(t, once)
			checkChanges(t, before, once, changes)
			if step%50 == 0 {
				restored, err := Restore(twice.Encode())
				if err != nil {
					t.Fatal(err)
				}
				twice = restored
			}
			if step%20 == 0 && !bytes.Equal(once.Encode(), twice.Encode()) {
				t.Fatalf("seed %d step %d: states differ:\n%s\n%s", seed, step, once.Encode(), twice.Encode())
			}
		}
		if most < 5 {
			t.Errorf("seed %d never had more than %d streams: the generator tests nothing", seed, most)
		}
	}
}

func sameResult(a, b Result) bool {
	return slices.EqualFunc(a.Outcomes, b.Outcomes, func(x, y Outcome) bool {
		if (x.Refusal == nil) != (y.Refusal == nil) || x.Refusal != nil && *x.Refusal != *y.Refusal {
			return false
		}
		return x.Incarnation == y.Incarnation && x.Epoch == y.Epoch && x.Registration == y.Registration
	})
}

// checkState holds the invariants of a state.
func checkState(t *testing.T, s *State) {
	t.Helper()
	if version := highestFieldVersion(reflect.ValueOf(s.snapshot())); version > s.Agreed() {
		t.Fatalf("a field of version %d is set though the cluster uses version %d: %s", version, s.Agreed(), s.Encode())
	}
	for _, super := range s.exchanges.all() {
		for _, b := range super.Bindings {
			if err := (&Bind{super.VHost, super.Name, b}).Check(s); err != nil {
				t.Fatalf("a binding of %q leads nowhere: %v", super.Name, err)
			}
		}
		for i, p := range super.Partitions {
			if _, ok := s.Stream(super.VHost, p.Stream); !ok && s.Agreed() >= Release02 || i > 0 && super.Order(i) < super.Order(i-1) {
				t.Fatalf("partition %d is deleted or out of order: %+v", i, super)
			}
		}
	}
	loads := map[protocol.NodeID]Load{}
	count := 0
	for st := range s.Streams() {
		count++
		if same, ok := s.Stream(st.VHost, st.Name); !ok || same != st {
			t.Fatalf("stream %q is not found by its name", st.Name)
		}
		if _, ok := s.VHost(st.VHost); !ok {
			t.Fatalf("stream %q outlived its virtual host", st.Name)
		}
		governed := *st
		s.PoliciesOf(st.VHost).Govern(&governed)
		if !governed.equal(st) {
			t.Fatalf("stream %+v should be governed as %+v", st, governed)
		}
		if len(st.Voters()) == 0 || st.Epoch == 0 || st.ConfigVersion == 0 {
			t.Fatalf("stream %+v", st)
		}
		if _, ok := st.Replica(st.Leader.Node); st.Led() && !ok {
			t.Fatalf("stream %q is led from without: %s", st.Name, shape(st))
		}
		if !slices.IsSortedFunc(st.Replicas, func(a, b Replica) int { return bytes.Compare([]byte(a.Node), []byte(b.Node)) }) {
			t.Fatalf("replicas out of order: %s", shape(st))
		}
		for _, r := range st.Replicas {
			l := loads[r.Node]
			l.Replicas++
			if r.Node == st.place() {
				l.Leaders++
			}
			if !r.Voter && !r.Leaving {
				l.Learners++
			}
			loads[r.Node] = l
			if _, ok := s.Node(r.Node); !ok {
				t.Fatalf("a replica of %q is on %q, which is no member", st.Name, r.Node)
			}
		}
	}
	for v := range s.VHosts() {
		there := 0
		for range s.StreamsOf(v.Name) {
			there++
		}
		if n := s.StreamCountIn(v.Name); n != there {
			t.Fatalf("%d streams are counted in %q, which has %d", n, v.Name, there)
		}
	}
	if count != s.StreamCount() || s.names.len() != count {
		t.Fatalf("%d streams, %d names, count %d", count, s.names.len(), s.StreamCount())
	}
	for _, g := range s.groups.all() {
		checkGroup(t, s, g)
	}
	checkKafkaGroups(t, s)
	checkIndexes(t, s)
	for i := range 5 {
		id := protocol.NodeID(fmt.Sprintf("n%d", i))
		if s.Load(id) != loads[id] {
			t.Fatalf("load of %s is %+v, counted %+v", id, s.Load(id), loads[id])
		}
	}
}

// checkIndexes compares what the state keeps up to date with a walk of all streams and groups.
func checkIndexes(t *testing.T, s *State) {
	t.Helper()
	digests, unserved := map[protocol.NodeID]protocol.Leaderships{}, map[*Stream]bool{}
	for _, stream := range s.streams.all() {
		if stream.Led() {
			digests[stream.Leader.Node] = digests[stream.Leader.Node].With(stream.Incarnation, stream.Epoch, 1)
		}
		if !stream.Led() || stream.Restoring() {
			unserved[stream] = true
		}
	}
	if kept := maps.Collect(s.Leaderships()); !maps.Equal(kept, digests) {
		t.Fatalf("the leaders' digests are %v, computed %v", kept, digests)
	}
	kept := slices.Collect(s.Unserved())
	if len(kept) != len(unserved) || slices.ContainsFunc(kept, func(stream *Stream) bool { return !unserved[stream] }) {
		t.Fatalf("unserved streams are %v, found %v", kept, unserved)
	}
	for _, g := range s.groups.all() {
		if !slices.Contains(slices.Collect(s.GroupsNamed(g.VHost, g.Name)), g) {
			t.Fatalf("group %+v is not found by its name", g)
		}
	}
	if s.groupStreams.len() != s.groups.len() {
		t.Fatalf("%d groups are listed by name, and there are %d", s.groupStreams.len(), s.groups.len())
	}
}

// checkGroup holds the invariants of a group.
func checkGroup(t *testing.T, s *State, g *Group) {
	t.Helper()
	if _, ok := s.Stream(g.VHost, g.Stream); !ok || len(g.Members) == 0 {
		t.Fatalf("group %+v is empty or outlived its stream", g)
	}
	active, stopping, fit := 0, 0, 0
	blocked := false
	for _, m := range g.Members {
		switch {
		case m.Role == Stopping && m.Reach == PresumedDown:
			t.Fatalf("nobody waits for %+v: %+v", m, g)
		case m.Role == Stopping:
			stopping++
		case m.Role == Active && m.Reach == Connected:
			active++
		case m.Role == Active && m.Reach == Disconnected:
			blocked = true
		}
		if m.Reach == Connected {
			fit++
		}
	}
	if active > 1 || active == 1 && stopping > 0 {
		t.Fatalf("%d active and %d stopping: %+v", active, stopping, g)
	}
	if active == 0 && stopping == 0 && !blocked && fit > 0 {
		t.Fatalf("nobody is active: %+v", g)
	}
}

// checkChanges: what Apply reports about streams and nodes, each thing's last
// change counted, is what Diff finds; and epochs only grow.
func checkChanges(t *testing.T, before, after *State, changes []Change) {
	t.Helper()
	got := map[string]bool{}
	for _, c := range changes {
		got[subject(c)] = true
	}
	for _, c := range Diff(before, after) {
		if c.Kind == AccessChanged || c.Kind == ExchangeChanged {
			continue
		}
		if !got[subject(c)] {
			t.Fatalf("unreported change of %s", subject(c))
		}
		if c.Before != nil && c.Stream != nil && (c.Stream.Epoch < c.Before.Epoch ||
			c.Stream.Epoch == c.Before.Epoch && c.Before.Led() && c.Stream.Leader != c.Before.Leader) {
			t.Fatalf("two leaders for one epoch: %s, then %s", shape(c.Before), shape(c.Stream))
		}
	}
}

func subject(c Change) string {
	switch {
	case c.Kind == NodeChanged:
		return "node " + string(c.Node)
	case c.Group != nil:
		return "group " + c.Group.Stream + c.Group.Name
	case c.GroupBefore != nil:
		return "group " + c.GroupBefore.Stream + c.GroupBefore.Name
	case c.Stream != nil:
		return "stream " + c.Stream.Incarnation.String()
	case c.Before != nil:
		return "stream " + c.Before.Incarnation.String()
	}
	return "other"
}

// The memory is bounded by requests and by outcomes, and forgets the oldest.
func TestMemory_isBounded(t *testing.T) {
	var m recentResults
	for i := range requestsMax + 100 {
		m = m.remember(fmt.Sprint(i), Result{Outcomes: make([]Outcome, 1)})
	}
	if _, ok := m.recall("99"); ok || m.order.len() != requestsMax {
		t.Errorf("%d requests remembered", m.order.len())
	}
	if _, ok := m.recall("100"); !ok {
		t.Error("a request was forgotten too early")
	}
	m = m.remember("big", Result{Outcomes: make([]Outcome, outcomesMax-50)})
	if m.outcomes > outcomesMax || m.order.len() != 51 {
		t.Errorf("%d outcomes of %d requests remembered", m.outcomes, m.order.len())
	}
	m = m.remember("huge", Result{Outcomes: make([]Outcome, 2*outcomesMax)})
	if _, ok := m.recall("huge"); !ok || m.order.len() != 1 || m.by.len() != 1 {
		t.Error("the newest is not kept alone")
	}
	if _, ok := m.recall(""); ok || m.remember("", Result{}).order.len() != 1 {
		t.Error("a command without a request is remembered")
	}
}
