package sim

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// host stands in for hosting.Host during one life of a node. The real Roster decides and
// the real Local acts. Only the goroutines and timers are replaced by events.
type host struct {
	n         *node
	life      int
	roster    *planner.Roster
	local     hosting.Local
	lookingUp bool // dropUnlisted is scheduled
	// removing holds the streams whose removal is under way. Like Host's claim, it makes other work
	// on the stream wait. The value says whether such work has come.
	removing map[chunk.Incarnation]bool
}

func newHost(n *node) *host {
	h := &host{n: n, life: n.life, roster: planner.NewRoster(n.id), removing: map[chunk.Incarnation]bool{}, local: hosting.Local{
		Node: n.id, Store: n.store, Replicas: n.repl, Propose: n.wishFor,
		EndEpoch: func(i chunk.Incarnation, e chunk.Epoch) { n.ended(i, e, "") },
	}}
	h.local.Settings = h.settings
	return h
}

func (h *host) lives() bool { return h.n.lives(h.life) }

// follow starts the replicas once the node is a member with a current view.
func (h *host) follow() {
	n := h.n
	w := h.n.w
	if n.entered {
		return
	}
	n.entered = true
	w.log("entered", "%s at %d", n.id, n.server.applied)
	var unjournaled []chunk.Incarnation
	if (n.store.Journal().Made() || n.store.SharedLogLost() != nil) && !n.meta.fresh {
		unjournaled = h.local.Unjournaled(n.view)
	}
	n.meta.fresh = false
	for _, i := range unjournaled {
		n.store.Journal().Change(i, hosting.MarkJournalLost, func(error) { h.reconcileAfter(1, i) })
	}
	for _, folder := range n.store.List() {
		// The simulated metadata keeps no record of deletions. The next loop removes folders.
		if i := folder.Incarnation; h.roster.Folder(h.roster.Stream(n.view, i), false) == planner.Quarantine {
			w.reach(markQuarantine)
			w.log("put away", "%s s%d", n.id, w.streamOf(i).index)
			if err := n.store.Quarantine(i); err != nil {
				h.reconcileAfter(retryDelay, i)
			}
		}
	}
	for _, s := range w.streams {
		if !slices.Contains(unjournaled, s.inc) {
			h.reconcile(s.inc)
		}
		if n.dead {
			n.die()
			return
		}
	}
}

func (h *host) changed(changes []catalog.Change) {
	for _, i := range h.roster.Changed(changes, h.n.w.now/millisecond) {
		h.reconcile(i)
	}
}

var (
	errNotEntered = errors.New("the node does not know its membership yet")
	errRemoving   = errors.New("the replica is being removed")
)

// startFenced starts the replica that a fence asks for.
func (h *host) startFenced(carried *catalog.Stream) error {
	n := h.n
	if !n.entered {
		return errNotEntered
	}
	known := h.roster.Stream(n.view, carried.Incarnation)
	c, err := h.roster.Fenced(n.view, carried)
	if err != nil {
		return err
	}
	if c != known {
		n.w.reach(markFenceAhead)
	}
	if known == nil && !h.lookingUp {
		n.w.reach(markHeardAlone)
		h.dropUnlisted()
	}
	return h.start(c)
}

// dropUnlisted looks up streams that are known only from fences, every second while
// there are any.
func (h *host) dropUnlisted() {
	n := h.n
	w := h.n.w
	h.lookingUp = true
	w.after(second, func() {
		switch leader, unlisted := w.raft.leader, h.roster.Unlisted(n.view); {
		case !h.lives() || len(unlisted) == 0:
			h.lookingUp = false
		case leader == nil || !w.raft.leads(leader) || !w.reaches(n, leader):
			h.dropUnlisted()
		default:
			w.meta.seen(n, len(w.raft.log), h.lives, func() {
				for _, i := range h.roster.DropUnlisted(n.view, unlisted, w.now/millisecond) {
					h.reconcile(i)
				}
				h.dropUnlisted()
			})
		}
	})
}

// retryDelay is shorter than a real node's, because a run lasts only seconds.
const retryDelay = 100 * millisecond

func (h *host) reconcileAfter(delay int64, i chunk.Incarnation) {
	h.n.w.after(delay, func() { h.reconcile(i) })
}

// reconcile starts, configures or removes the replica of a stream.
func (h *host) reconcile(i chunk.Incarnation) {
	if !h.lives() || !h.n.entered {
		return
	}
	if c := h.roster.Stream(h.n.view, i); h.roster.Placed(c) {
		_ = h.start(c) // open schedules the retry
	} else if h.local.Runs(i) || h.n.store.Has(i) {
		h.remove(i)
	}
}

func (h *host) start(c *catalog.Stream) error {
	if h.postpones(c.Incarnation) {
		return errRemoving
	}
	if !h.local.Runs(c.Incarnation) {
		if err := h.open(c); err != nil || h.n.dead {
			return err
		}
	}
	h.local.Configure(c)
	return nil
}

// open opens a replica and checks the outcome.
func (h *host) open(c *catalog.Stream) error {
	n := h.n
	w := h.n.w
	s := h.n.w.streamOf(c.Incarnation)
	how, err := h.local.Open(c)
	if how == catalog.JoinEmpty {
		w.log("join", "%s s%d at e%d", n.id, s.index, c.Epoch)
		delete(n.known, s.inc)
	}
	switch {
	case how == catalog.EnterAnew:
		w.log("anew", "%s s%d", n.id, s.index)
	case how == catalog.LostAlone:
		w.violate("D1", "%s has lost the only replica of %s", n.id, s)
	case n.dead:
	case err == nil:
		r, _ := n.repl.Replica(s.inc)
		w.checker.checkOpened(n, s, r)
	case w.opts.diskEvery > 0 || errors.Is(err, segstore.ErrMissing):
		w.log("open", "%s s%d: failed", n.id, s.index)
		h.reconcileAfter(retryDelay, s.inc)
	default:
		w.violate("I25", "%s does not open %s: %v", n.id, s, err)
	}
	return err
}

// postpones reports whether a stream is being removed, and has it reconciled after that.
func (h *host) postpones(i chunk.Incarnation) bool {
	_, busy := h.removing[i]
	if busy {
		h.removing[i] = true
	}
	return busy
}

func (h *host) remove(i chunk.Incarnation) {
	n := h.n
	if h.postpones(i) {
		return
	}
	h.removing[i] = false
	n.w.log("remove", "%s s%d", n.id, n.w.streamOf(i).index)
	if g := n.known[i]; g != nil {
		n.given[i] = g
	}
	delete(n.known, i)
	n.repl.BeginRemove(i, func(err error) {
		if err != nil {
			h.reconcileAfter(retryDelay, i)
		} else if h.removing[i] {
			h.reconcileAfter(1, i)
		}
		delete(h.removing, i)
	})
}
