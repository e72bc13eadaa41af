package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// estate is a world of the newest version, with the eligibility of its nodes.
type estate struct {
	*world
	eligibility map[protocol.NodeID]Eligibility
}

// newEstate takes nodes as cluster does.
func newEstate(t *testing.T, nodes string) *estate {
	w, _ := cluster(t, strings.Fields(nodes)...)
	e := &estate{w, map[protocol.NodeID]Eligibility{}}
	e.agree(catalog.Version)
	return e
}

func ids(names string) (nodes []protocol.NodeID) {
	for name := range strings.FieldsSeq(names) {
		nodes = append(nodes, protocol.NodeID(name))
	}
	return nodes
}

func (e *estate) set(eligibility Eligibility, nodes string) {
	for _, n := range ids(nodes) {
		e.eligibility[n] = eligibility
	}
}

func (e *estate) want(name string, wanted int) {
	e.t.Helper()
	e.ok(&catalog.WantCopies{Streams: []catalog.Count{{Stream: e.get(name).Incarnation, Wanted: wanted}}})
}

func (e *estate) up(n protocol.NodeID) bool { return e.eligibility[n] < NodeDown }

// begin starts the steps of one call of Reconcile.
func (e *estate) begin() Steps {
	e.t.Helper()
	steps := Reconcile(e.state, e.eligibility, catalog.NoFindings, RebalanceOptions{})
	e.ok(&catalog.AddReplicas{Replicas: steps.Added})
	e.ok(&catalog.RetireReplicas{Replicas: steps.Retired})
	return steps
}

// finish does what leaders and the coordinator do with joining and leaving replicas.
func (e *estate) finish() {
	for before := (*catalog.State)(nil); before != e.state; {
		before = e.state
		for s := range before.Streams() {
			e.advance(s)
		}
	}
}

func (e *estate) advance(s *catalog.Stream) {
	for _, r := range s.Replicas {
		switch {
		case r.Voter:
			continue
		case r.Leaving && r.Node == s.Leader.Node:
			e.ok(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: s.Incarnation, Epoch: s.Epoch + 1}}})
			e.elect(e.get(s.Name), s.Voters()[0])
		case r.Leaving:
			e.ok(&catalog.RemoveReplicas{Replicas: []catalog.Removed{{Stream: s.Incarnation, Node: r.Node, Registration: r.Registration}}})
		case e.up(r.Node):
			e.ok(e.change(s.Name, r.Node, true))
		default:
			continue
		}
		return
	}
	if next, _ := NextChange(s, s.Leader.Node, s.ConfigVersion, e.up, catalog.NoFindings); next != nil {
		e.ok(&catalog.ChangeVoters{Changes: []catalog.VoterChange{*next}})
	}
}

// settle reconciles until nothing is left to do, and returns the number of copies that it made.
func (e *estate) settle() (copies int) {
	e.t.Helper()
	for range 1000 {
		e.finish()
		steps := e.begin()
		copies += len(steps.Added)
		if steps.Empty() {
			return copies
		}
	}
	e.t.Fatal("the replicas keep changing")
	return 0
}

// holds checks a stream's replicas, written as by shape without epoch, version and leader.
func (e *estate) holds(name, want string) {
	e.t.Helper()
	if got := strings.ReplaceAll(strings.SplitN(shape(e.get(name)), " ", 3)[2], "*", ""); got != want {
		e.t.Errorf("%s is on %q, want %q", name, got, want)
	}
}

func TestReconcile(t *testing.T) {
	for _, row := range []struct {
		name, nodes, on   string
		wanted            int
		unfit, down, lost string
		want              string
		copies            int
	}{
		{name: "grows to three", nodes: "n1 n2 n3", on: "n1", want: "n1 n2 n3", copies: 2},
		{name: "one on each node", nodes: "n1 n2", on: "n1", want: "n1 n2", copies: 1},
		{name: "wants one", nodes: "n1 n2 n3", on: "n1", wanted: 1, want: "n1"},
		{name: "passes over bad nodes", nodes: "n1 n2~drain n3 n4 n5", on: "n1", unfit: "n3", down: "n4", want: "n1 n5", copies: 1},
		{name: "grows into other racks", nodes: "n1/a n2/a n3/a n4/b n5/c", on: "n1", want: "n1 n4 n5", copies: 2},
		{name: "shrinks around its leader", nodes: "n1 n2 n3", on: "n2 n1 n3", wanted: 1, want: "n2"},
		{name: "drops a dead replica first", nodes: "n1 n2 n3 n4", on: "n1 n2 n3 n4", down: "n3", want: "n1 n2 n4"},
		{name: "drops from a drained node", nodes: "n1 n2 n3 n4~drain", on: "n1 n2 n3 n4", want: "n1 n2 n3"},
		{name: "drops from the fullest rack", nodes: "n1/a n2/b n3/a n4/c", on: "n1 n2 n3 n4", want: "n1 n2 n4"},
		{name: "waits for a node", nodes: "n1 n2 n3 n4", on: "n1 n2 n3", down: "n3", want: "n1 n2 n3"},
		{name: "replaces a lost node", nodes: "n1 n2 n3 n4", on: "n1 n2 n3", lost: "n3", want: "n1 n2 n4", copies: 1},
		{name: "replaces two", nodes: "n1 n2 n3 n4 n5 n6 n7", on: "n1 n2 n3 n4 n5", wanted: 5, lost: "n4 n5", want: "n1 n2 n3 n6 n7", copies: 2},
		{name: "keeps what it can't replace", nodes: "n1 n2 n3 n4", on: "n1 n2 n3", lost: "n3", unfit: "n4", want: "n1 n2 n3"},
		{name: "no majority", nodes: "n1 n2 n3 n4 n5", on: "n1 n2 n3", wanted: 2, down: "n2", lost: "n3", want: "n1 n2 n3"},
		{name: "no leader", nodes: "n1 n2 n3 n4", on: "n1 n2 n3", lost: "n1", want: "n1 n2 n3"},
		{name: "spreads over racks", nodes: "n1/a n2/a n3/b n4/c", on: "n1 n2 n3", want: "n1 n3 n4", copies: 1},
		{name: "spreads twice", nodes: "n1/a n2/a n3/a n4/b n5/c", on: "n1 n2 n3", want: "n1 n4 n5", copies: 2},
		{name: "no better rack", nodes: "n1/a n2/a n3/b n4/b n5", on: "n1 n2 n3", want: "n1 n2 n3"},
		{name: "spreads only while all are up", nodes: "n1/a n2/a n3/b n4/c", on: "n1 n2 n3", down: "n3", want: "n1 n2 n3"},
	} {
		t.Run(row.name, func(t *testing.T) {
			e := newEstate(t, row.nodes)
			e.led("s", ids(row.on)...)
			if row.wanted > 0 {
				e.want("s", row.wanted)
			}
			e.set(NodeUnfit, row.unfit)
			e.set(NodeDown, row.down)
			e.set(NodeLost, row.lost)
			if copies := e.settle(); copies != row.copies {
				t.Errorf("%d copies, want %d", copies, row.copies)
			}
			e.holds("s", row.want)
		})
	}
}

func TestReconcile_whenTheNewNodeIsLostToo(t *testing.T) {
	e := newEstate(t, "n1 n2 n3 n4")
	e.led("s", "n1", "n2", "n3")
	e.set(NodeLost, "n3")
	e.begin()
	e.set(NodeLost, "n4")
	e.settle()
	e.holds("s", "n1 n2 n3! n4l-") // the old replica stays until a new one votes
	e.set(NodeReady, "n3")
	e.settle()
	e.holds("s", "n1 n2 n3")

	e.set(NodeReady, "n4")
	e.want("s", 4)
	e.begin()
	e.set(NodeLost, "n4")
	e.settle()
	e.holds("s", "n1 n2 n3")
}

func TestReconcile_replacesALostLearnerBeforeALostVoter(t *testing.T) {
	e := newEstate(t, "n1 n2 n3 n4 n5")
	e.led("s", "n1", "n2", "n3")
	e.want("s", 4)
	learner := e.begin().Added[0].Node
	e.set(NodeLost, "n3 "+string(learner))
	if added := e.begin().Added; len(added) != 1 || added[0].Instead != learner {
		t.Errorf("want a copy in place of the learner on %s: %+v", learner, added)
	}
}

func TestReconcile_waitsForALearner(t *testing.T) {
	e := newEstate(t, "n1 n2 n3")
	e.led("s", "n1")
	if added := e.begin().Added; len(added) != 1 {
		t.Fatalf("want one copy: %+v", added)
	}
	if steps := e.begin(); !steps.Empty() {
		t.Errorf("a second copy starts beside the first: %+v", steps)
	}
}

func TestReconcile_whenTheNewNodeFillsUp(t *testing.T) {
	for _, row := range []struct{ name, on, lost, spare, want string }{
		{"another node takes the copy", "n1 n2", "", "n5", "n1 n2 n5"},
		{"no node has free space", "n1 n2", "", "", "n1 n2"},
		{"another node replaces the lost one", "n1 n2 n3", "n3", "n5", "n1 n2 n5"},
		{"the lost replica stays", "n1 n2 n3", "n3", "", "n1 n2 n3"},
	} {
		t.Run(row.name, func(t *testing.T) {
			e := newEstate(t, "n1 n2 n3 n4 n5")
			e.led("s", ids(row.on)...)
			e.set(NodeFull, "n1 n2 n3 n5") // voters stay on full nodes
			e.set(NodeLost, row.lost)
			if added := e.begin().Added; len(added) != 1 || added[0].Node != "n4" {
				t.Fatalf("want a copy to n4: %+v", added)
			}
			e.set(NodeFull, "n4")
			e.set(NodeReady, row.spare)
			e.begin()
			e.settle()
			e.holds("s", row.want)
		})
	}
}

func TestReconcile_aFullNodeCostsNoVoter(t *testing.T) {
	e := newEstate(t, "n1 n2 n3 n4")
	i := e.led("s", "n1", "n2", "n3").Incarnation
	e.ok(&catalog.MarkNode{ID: "n3", Leaving: true})
	e.ok(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n4", Instead: "n3", Automatic: true}}})
	e.set(NodeFull, "n4")
	if steps := e.begin(); !steps.Empty() {
		t.Errorf("the leaving node's replica would go without a successor: %+v", steps)
	}
}

func TestReconcile_pace(t *testing.T) {
	for _, row := range []struct {
		name, lost string
		atOnce     int
	}{{"one dead node", "n3", feedsMax}, {"a partition", "n3 n4", 1}} {
		e := newEstate(t, "n1 n2 n3 n4 n5 n6")
		for i := range 40 {
			e.led(fmt.Sprint("s", i), "n1", "n2", ids("n3 n4")[i%2])
		}
		e.set(NodeLost, row.lost)
		if first, second := e.begin(), e.begin(); len(first.Added) != row.atOnce || !second.Empty() {
			t.Errorf("%s: %d and then %d copies start, want %d at once", row.name, len(first.Added), len(second.Added), row.atOnce)
		}
		e.settle()
		if e.state.Load("n3").Replicas > 0 {
			t.Errorf("%s: n3 keeps %d replicas", row.name, e.state.Load("n3").Replicas)
		}
	}
}

func TestReconcile_boundsTheCopiesToOneNode(t *testing.T) {
	e := newEstate(t, "n1 n2 n3")
	for i := range 20 {
		e.led(fmt.Sprint("s", i), ids("n1 n2 n1")[i%2:][:2]...)
	}
	lonely := e.led("lonely", "n1")
	e.set(NodeUnfit, "n2")
	if added := e.begin().Added; len(added) != catalog.LearnersMax || added[0].Stream != lonely.Incarnation {
		t.Errorf("want %d copies, and the stream with one replica first: %+v", catalog.LearnersMax, added)
	}
}

// Two coordinators may act on the same view.
func TestReconcile_lateStepsAreRefused(t *testing.T) {
	e := newEstate(t, "n1 n2 n3 n4")
	i := e.led("s", "n1", "n2", "n3").Incarnation
	e.refused(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n4", Automatic: true}}}, catalog.ErrReplicaExists)
	e.refused(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: i, Node: "n3", Automatic: true}}}, catalog.ErrUnsafe)
	e.refused(&catalog.WantCopies{Streams: []catalog.Count{{Stream: i, Wanted: 0}}}, catalog.ErrBadArgument)
	e.refused(&catalog.WantCopies{Streams: []catalog.Count{{Stream: i, Wanted: catalog.CopiesMax + 1}}}, catalog.ErrBadArgument)
}

func TestCopies_followTheOperator(t *testing.T) {
	e := newEstate(t, "n1/a n2/a n3/b n4/c n5/d")
	i := e.led("s", "n1", "n3", "n4").Incarnation
	for _, step := range []struct {
		body catalog.Body
		want string
	}{
		{&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n2", Instead: "n4"}}}, "n1 n2 n3"},
		{&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: i, Node: "n4"}}}, "n1 n2 n3 n4"},
		{&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: i, Node: "n3"}}}, "n1 n2 n4"},
		{&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: i, Node: "n4"}}}, "n1 n2"},
	} {
		e.ok(step.body)
		if copies := e.settle(); copies > 0 {
			t.Errorf("the cluster undoes %+v", step.body)
		}
		e.holds("s", step.want)
	}
	if moves := BalanceReplicas(e.state, e.eligibility, nil); len(moves) != 1 || !slices.Contains(ids("n1 n2"), moves[0].From) {
		t.Errorf("a balance of replicas leaves both in one rack: %v", moves)
	}
}

func TestCopies_surviveNodesAndDeletion(t *testing.T) {
	e := newEstate(t, "n1 n2 n3")
	s := e.led("s", "n1", "n2", "n3")
	e.ok(&catalog.MarkNode{ID: "n3", Leaving: true})
	e.ok(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: s.Incarnation, Node: "n3", Automatic: true}}})
	e.settle()
	e.ok(&catalog.RemoveNode{ID: "n3"})
	e.ok(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: "s", Incarnation: s.Incarnation}}, KeepMillis: 1000})
	e.ok(&catalog.UndeleteStreams{Streams: []catalog.Deletion{{Stream: s.Incarnation, Epoch: s.Epoch}}})
	e.elect(e.get("s"), "n1")
	e.ok(&catalog.PutNode{ID: "n4", Disk: "d"})
	e.settle()
	e.holds("s", "n1 n2 n4")
}

func TestCopies_anUpgradeCopiesNothing(t *testing.T) {
	w, _ := cluster(t, "n1/a", "n2/a", "n3/b", "n4/c")
	e := &estate{w, map[protocol.NodeID]Eligibility{}}
	for n := range w.state.Nodes() {
		e.ok(&catalog.PutNode{ID: n.ID, Disk: n.Disk, Rack: n.Rack, Version: "0.2.0"})
	}
	e.ok(&catalog.RaiseVersion{To: catalog.Release02})
	e.led("crowded", "n1", "n2", "n3")
	gone := e.led("deleted", "n1")
	e.ok(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: "deleted", Incarnation: gone.Incarnation}}, KeepMillis: 1000})
	e.ok(&catalog.PutNode{ID: "n1", Disk: "d", Rack: "a", Version: "0.3.0"})
	e.led("meanwhile", "n2")
	if strings.Contains(string(e.state.Encode()), "copies") {
		t.Error("the old release can't read the snapshot")
	}
	e.agree(catalog.Version)
	e.ok(&catalog.UndeleteStreams{Streams: []catalog.Deletion{{Stream: gone.Incarnation, Epoch: gone.Epoch}}})
	e.elect(e.get("deleted"), "n1")
	if copies := e.settle(); copies > 0 {
		t.Errorf("%d copies", copies)
	}
	if s := e.get("meanwhile"); s.WantedCopies() != 1 || s.ChosenCopies() != 3 {
		t.Errorf("it wants %d replicas, and could have %d", s.WantedCopies(), s.ChosenCopies())
	}
	e.set(NodeLost, "n3") // an older stream keeps its number
	e.settle()
	e.holds("crowded", "n1 n2 n4")
}

// The nodes lead five streams each, but the partitions are bunched up.
func TestBalanceLeaders_superStream(t *testing.T) {
	e := newEstate(t, "n1 n2 n3")
	e.ok(&catalog.CreateSuperStream{VHost: "/", Name: "sales"})
	for i, leader := range ids("n1 n1 n1 n1 n2 n3  n1 n2 n2 n2 n2 n3 n3 n3 n3") {
		s := e.stream(fmt.Sprint("s", i), "n1", "n2", "n3")
		e.elect(s, leader)
		if i < 6 {
			e.ok(&catalog.BindPartition{VHost: "/", Name: "sales", Partition: catalog.Partition{Stream: s.Name, Key: s.Name}})
		}
	}
	for _, x := range BalanceLeaders(e.state, e.up) {
		s, _ := e.state.Incarnation(x.Stream)
		e.ok(&catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: x.Stream, Epoch: s.Epoch + 1}}})
		e.elect(e.get(s.Name), x.To)
	}
	partitions := map[protocol.NodeID]int{}
	for i := range 6 {
		partitions[e.get(fmt.Sprint("s", i)).Leader.Node]++
	}
	for _, n := range ids("n1 n2 n3") {
		if all := e.state.Load(n).Leaders; partitions[n] != 2 || all != 5 {
			t.Errorf("%s leads %d partitions and %d streams, want 2 and 5", n, partitions[n], all)
		}
	}
}
