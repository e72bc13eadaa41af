package planner

import (
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// world is a state that tests drive by commands.
type world struct {
	t       *testing.T
	state   *catalog.State
	changes []catalog.Change
	now     chunk.Timestamp
}

// newWorld has virtual host "/" and the given nodes.
func newWorld(t *testing.T, nodes ...protocol.NodeID) *world {
	w := &world{t: t, state: catalog.New(), now: 1_700_000_000_000}
	w.ok(&catalog.CreateVHost{Name: "/"})
	for _, id := range nodes {
		w.ok(&catalog.PutNode{ID: id, Disk: "disk-" + string(id)})
	}
	return w
}

// do carries a body out by way of its JSON form.
func (w *world) do(b catalog.Body) catalog.Result {
	w.t.Helper()
	w.now++
	next, result, changes, err := w.state.Apply(catalog.Command{At: w.now, Body: b}.Encode())
	if err != nil {
		w.t.Fatalf("%T: %v", b, err)
	}
	w.state = next
	w.changes = changes
	return result
}

func (w *world) ok(b catalog.Body) catalog.Result {
	w.t.Helper()
	r := w.do(b)
	if err := r.Err(); err != nil {
		w.t.Fatalf("%T %+v: %v", b, b, err)
	}
	return r
}

func (w *world) refused(b catalog.Body, want error) {
	w.t.Helper()
	if err := w.do(b).Err(); !errors.Is(err, want) {
		w.t.Errorf("%T %+v: %v, want %v", b, b, err, want)
	}
	if len(w.changes) != 0 {
		w.t.Errorf("%T was refused and changed the state", b)
	}
}

// stream creates a stream in "/" on the given nodes and returns it.
func (w *world) stream(name string, nodes ...protocol.NodeID) *catalog.Stream {
	w.t.Helper()
	w.ok(&catalog.CreateStreams{Streams: []catalog.NewStream{newStream(name, nodes...)}})
	return w.get(name)
}

// led is stream with a leader on the first node.
func (w *world) led(name string, nodes ...protocol.NodeID) *catalog.Stream {
	w.t.Helper()
	s := w.stream(name, nodes...)
	w.elect(s, nodes[0])
	return w.get(name)
}

func (w *world) elect(s *catalog.Stream, node protocol.NodeID) {
	w.t.Helper()
	w.ok(&catalog.AssignLeaders{Leaders: []catalog.Assign{{
		Stream: s.Incarnation, Epoch: s.Epoch, Node: node, Run: 1, ConfigVersion: s.ConfigVersion,
	}}})
}

func (w *world) get(name string) *catalog.Stream {
	w.t.Helper()
	s, ok := w.state.Stream("/", name)
	if !ok {
		w.t.Fatalf("stream %q is gone", name)
	}
	return s
}

func newStream(name string, nodes ...protocol.NodeID) catalog.NewStream {
	inc := chunk.Incarnation(14695981039346656037)
	for _, b := range []byte(name) {
		inc = (inc ^ chunk.Incarnation(b)) * 1099511628211
	}
	return catalog.NewStream{VHost: "/", Name: name, Incarnation: inc, Replicas: nodes, Preferred: nodes[0]}
}

// shape writes a stream's replicas and leader as one line: *leader, l learner,
// - non-voting, ! leaving.
func shape(s *catalog.Stream) string {
	var b []byte
	for _, r := range s.Replicas {
		if len(b) > 0 {
			b = append(b, ' ')
		}
		if s.Leader.Node == r.Node {
			b = append(b, '*')
		}
		b = append(b, r.Node...)
		if !r.Voter {
			b = append(b, 'l')
		}
		if r.NonVoting {
			b = append(b, '-')
		}
		if r.Leaving {
			b = append(b, '!')
		}
	}
	return fmt.Sprintf("e%d v%d %s", s.Epoch, s.ConfigVersion, b)
}

func (w *world) shape(name, want string) {
	w.t.Helper()
	if got := shape(w.get(name)); got != want {
		w.t.Errorf("%s is %q, want %q", name, got, want)
	}
}

func everyone(protocol.NodeID) bool { return true }

func (w *world) change(name string, node protocol.NodeID, voter bool) *catalog.ChangeVoters {
	s := w.get(name)
	r, _ := s.Replica(node)
	return &catalog.ChangeVoters{Changes: []catalog.VoterChange{{
		Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, Node: node, Registration: r.Registration, Voter: voter,
	}}}
}

func (w *world) remove(name string, node protocol.NodeID) *catalog.RemoveReplicas {
	s := w.get(name)
	r, _ := s.Replica(node)
	return &catalog.RemoveReplicas{Replicas: []catalog.Removed{{Stream: s.Incarnation, Node: node, Registration: r.Registration}}}
}

// agree upgrades all nodes to the release of a version.
func (w *world) agree(version int) {
	for n := range w.state.Nodes() {
		w.ok(&catalog.PutNode{ID: n.ID, Disk: n.Disk, Rack: n.Rack, Version: catalog.ReleaseOf(version)})
	}
	w.ok(&catalog.RaiseVersion{To: version})
}

func grant(s *catalog.Stream, e chunk.Epoch) *catalog.GrantEpochs {
	return &catalog.GrantEpochs{Streams: []catalog.Grant{{Stream: s.Incarnation, Epoch: e}}}
}

func register(s *catalog.Stream, node protocol.NodeID) *catalog.RegisterReplicas {
	r, _ := s.Replica(node)
	return &catalog.RegisterReplicas{Node: node, Streams: []catalog.Registered{{Stream: s.Incarnation, From: r.Registration}}}
}

// count returns the number of voters, and of those that are not marked NonVoting.
func count(replicas []catalog.Replica) (voters, clean int) {
	for _, r := range replicas {
		if r.Voter {
			voters++
		}
		if r.Voter && !r.NonVoting {
			clean++
		}
	}
	return voters, clean
}
