package overtake

import (
	"slices"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// network joins worlds that share one clock. A frame arrives at once.
type network struct {
	worlds []*world
	away   *world // has no links, or is nil
}

// transport is one world's end of a network. It implements replication.Transport.
type transport struct{ from *world }

func (transport) Connect(protocol.NodeID) {}

func (t transport) Send(to protocol.NodeID, f *replication.Frame) {
	net := t.from.network
	peer := net.worlds[slices.IndexFunc(net.worlds, func(w *world) bool { return w.id == to })]
	if peer.node == nil || net.away == peer || net.away == t.from {
		return
	}
	g := *f
	g.Pending = slices.Clone(f.Pending)
	if f.Held != nil {
		g.Head, g.Data, g.Held = replication.NewBuffer(len(f.Head), len(f.Data))
		copy(g.Head, f.Head)
		copy(g.Data, f.Data)
	}
	peer.node.Deliver(t.from.id, &g)
}

// addReplicated is add with two followers, each on a node of its own. The world must not restart afterwards.
func (w *world) addReplicated(name string, settings replication.Settings, references int) *stream {
	w.t.Helper()
	s := w.create(name, settings, references)
	w.network = &network{worlds: []*world{w}}
	for _, id := range []protocol.NodeID{"n2", "n3"} {
		other := &world{t: w.t, id: id, disk: vfstest.NewMem(), clock: w.clock, iterations: w.iterations, rate: w.rate, network: w.network}
		other.start()
		w.t.Cleanup(other.stop)
		w.network.worlds = append(w.network.worlds, other)
		s.followers = append(s.followers, other.create(name, settings, 0))
	}
	for _, each := range w.network.worlds {
		each.eachLink((*replication.Node).LinkUp)
	}
	s.lead()
	return s
}

// leave breaks the world's links.
func (w *world) leave() {
	w.network.away = w
	w.eachLink((*replication.Node).LinkDown)
}

// comeBack undoes leave.
func (w *world) comeBack() {
	w.network.away = nil
	w.eachLink((*replication.Node).LinkUp)
}

// eachLink tells both ends of each of the world's links of a change.
func (w *world) eachLink(tell func(*replication.Node, protocol.NodeID)) {
	for _, other := range w.network.worlds {
		if other != w {
			tell(w.node, other.id)
			tell(other.node, w.id)
		}
	}
}
