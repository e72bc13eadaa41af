package replication

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// commitPoint is a copy of the replica's commit that any goroutine may read.
type commitPoint struct {
	mu     sync.Mutex // guards the fields below
	commit chunk.LSN
	next   chunk.Offset // the offset after the last committed record
	state  Readiness
}

func (p *commitPoint) readiness() Readiness {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

func (p *commitPoint) setReadiness(to Readiness) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state = to
}

// lower takes the commit back.
func (p *commitPoint) lower(commit chunk.LSN, next chunk.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.commit = commit
	p.next = next
}

func (p *commitPoint) get() (chunk.LSN, chunk.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.commit, p.next
}

// set moves the commit and reports whether there are new records to read.
func (p *commitPoint) set(commit chunk.LSN, next chunk.Offset) (records bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	records = next > p.next
	p.commit = commit
	p.next = max(next, p.next)
	return records
}

// watchers are notified of new committed records. Control chunks notify nobody, so that a
// stored offset does not wake every reader of the stream.
type watchers struct {
	mu   sync.Mutex // guards list; the slice itself is never changed in place
	list []*watcher
}

type watcher struct{ call func() }

func (ws *watchers) add(call func()) (cancel func()) {
	w := &watcher{call}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.list = append(slices.Clip(ws.list), w)
	return func() { ws.remove(w) }
}

func (ws *watchers) remove(w *watcher) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if i := slices.Index(ws.list, w); i >= 0 {
		ws.list = slices.Concat(ws.list[:i], ws.list[i+1:])
	}
}

func (ws *watchers) empty() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.list) == 0
}

func (ws *watchers) notify() {
	ws.mu.Lock()
	list := ws.list
	ws.mu.Unlock()
	for _, w := range list {
		w.call()
	}
}

// ElectionState is a replica's election state. It lets the node check a frame or a request
// without waiting for the replica's event loop.
type ElectionState struct {
	// Promise is the lowest epoch that the replica still accepts. It applies even before it
	// is synced.
	Promise chunk.Epoch
	// Leads is the epoch that the replica leads, 0 if it leads none.
	Leads chunk.Epoch
	// Run is the id of the present run, which lasts until the log is opened again.
	Run protocol.RunID
	// Diverged means that the run has stopped, because its leader lacks committed chunks (rule
	// B6 in replication/PROTOCOL.md).
	Diverged bool
}

// epochs publishes ElectionState after each step of the protocol. The fields are read one by
// one, so a reader may mix two steps and misjudge one frame.
type epochs struct {
	promise, leads, run atomic.Uint64
	diverged            atomic.Bool
	// alone says that the leader is its own majority. A step clears it at once, but only showCommit sets it,
	// because its readers trust the commit that is shown.
	alone atomic.Bool
}

// update publishes the protocol's epochs to other goroutines. It must run before a step's outputs are
// performed, because a peer may answer a sent message at once.
func (s *epochs) update(p *protocol.Replica) {
	storeIfChanged(&s.promise, uint64(p.Promise()))
	leads := uint64(0)
	if leader, ok := p.Leading(); ok {
		leads = uint64(leader.Epoch())
	}
	storeIfChanged(&s.leads, leads)
	if s.alone.Load() && !answersAlone(p) {
		s.alone.Store(false)
	}
	if p.Diverged() { // no other run follows
		s.diverged.Store(true)
	}
}

func answersAlone(p *protocol.Replica) bool {
	leader, leads := p.Leading()
	return leads && leader.AnswersAlone()
}

// ConfirmsAlone reports whether the replica leads, knows all commits, and is its own majority. Sequence would then
// confirm it without a round of checks (rule F3 in replication/PROTOCOL.md), so the caller need not wait for that iteration.
func (r *Replica) ConfirmsAlone() bool { return r.epochs.alone.Load() }

// storeIfChanged avoids dirtying a cache line that other cores read. Most steps change
// nothing.
func storeIfChanged(to *atomic.Uint64, v uint64) {
	if to.Load() != v {
		to.Store(v)
	}
}

// Leads reports whether this node's replica of a stream leads it. It does not wait for the
// event loop.
func (n *Node) Leads(stream chunk.Incarnation) bool {
	r, ok := n.Replica(stream)
	return ok && r.ElectionState().Leads != 0
}

// ElectionState returns the replica's election state. It takes no lock.
func (r *Replica) ElectionState() ElectionState {
	return ElectionState{
		Promise: chunk.Epoch(r.epochs.promise.Load()), Leads: chunk.Epoch(r.epochs.leads.Load()),
		Run: protocol.RunID(r.epochs.run.Load()), Diverged: r.epochs.diverged.Load(),
	}
}
