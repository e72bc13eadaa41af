package sim

import (
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
)

// Some seeds have clients that store offsets through any node, whether a leader is known or not.
// In every second of these seeds, planned moves of leaders are all that happens.
const (
	bookmarksEvery = 8
	bookmarksEach  = 6 // for each stream
)

// drawBookmarks makes a run in which nodes hold stores.
func (w *World) drawBookmarks() {
	o := &w.opts
	if o.nodes == 1 || o.faultless {
		return
	}
	o.bookmarks = true
	o.handoverEvery = w.between(200*millisecond, second)
	if w.seed/bookmarksEvery%2 == 1 {
		return
	}
	o.onlyMoves = true
	o.crashEvery = 0
	o.powerEvery = 0
	o.cutEvery = 0
	o.resetEvery = 0
	o.doubtEvery = 0
	o.strandEvery = 0
	o.diskEvery = 0
	o.hangEvery = 0
	o.wipeEvery = 0
	o.rotEvery = 0
	o.journalEvery = 0
	o.moveEvery = 0
	o.balanceEvery = 0
	o.leaveEvery = 0
	o.replaceEvery = 0
	o.resetPerMille = 0
	o.midwayPerMille = 0
	o.metaLossPerMille = 0
}

// bookmark is a client that stores rising offsets under one reference (I16).
type bookmark struct {
	w         *World
	stream    *stream
	reference string
	roams     bool // it changes its node between stores
	through   *node
	// takenIn has an entry for each store: the newest epoch whose leader took it, or 0.
	takenIn []chunk.Epoch
	// inDoubt is the last store that was dropped because its node skipped a leader.
	inDoubt chunk.Offset
}

// bookmarkBase lifts the stored offsets above every log start, so that none expires.
const bookmarkBase chunk.Offset = 1 << 40

func (wl *workload) addBookmarks() {
	w := wl.w
	for _, s := range w.streams {
		s.bookmarks = map[string]*bookmark{}
		for i := range bookmarksEach {
			b := &bookmark{w: w, stream: s, reference: fmt.Sprint("b", i), roams: i%3 == 0, through: w.anyNode()}
			s.bookmarks[b.reference] = b
			wl.clients = append(wl.clients, b)
		}
	}
}

func (b *bookmark) String() string { return fmt.Sprintf("bookmark %s of %s", b.reference, b.stream) }

func (b *bookmark) moves(_, _ *stream) {} // it ends with its stream

func (b *bookmark) settled() bool { return !b.held() }

func (b *bookmark) held() bool {
	return b.through.up && b.through.offsetSender.outbox.Has(b.stream.inc, b.reference)
}

func (b *bookmark) act() {
	w := b.w
	if w.opts.onlyMoves && !b.roams {
		b.checkKept()
	}
	// Most stores stay the last for a while, so that their loss shows.
	if w.calm || b.stream.deleted || !b.roams && !w.chance(300) {
		return
	}
	if b.roams {
		b.through = w.anyNode()
	}
	if n := b.through; n.up && n.entered {
		w.log("store", "%s: %d through %s", b, len(b.takenIn), n.id)
		w.stats.Stores++
		b.takenIn = append(b.takenIn, 0)
		n.offsetSender.store(b.stream, b.reference, bookmarkBase+chunk.Offset(len(b.takenIn)-1))
	}
}

func (b *bookmark) taken(offset chunk.Offset, e chunk.Epoch) {
	b.takenIn[offset-bookmarkBase] = max(b.takenIn[offset-bookmarkBase], e)
}

// takenLate checks that a held store overwrites no later one. A later store does not count if
// it may have been lost with its leader (F5), or if a newer leader took it.
func (b *bookmark) takenLate(offset chunk.Offset, e chunk.Epoch) {
	b.w.reach(markHeldTaken)
	index := int(offset - bookmarkBase)
	committed, _ := b.stream.ghost.stored(b.reference)
	for later := index + 1; later < len(b.takenIn); later++ {
		if in := b.takenIn[later]; in == e || 0 < in && in < e && (later == committed || b.w.opts.onlyMoves) {
			b.w.violate("I16", "%s: the held store %d overwrites store %d of epoch %d in epoch %d", b, index, later, in, e)
		}
	}
	b.taken(offset, e)
}

// checkKept checks that the leader has the last store, once the node no longer holds it.
func (b *bookmark) checkKept() {
	w := b.w
	last := len(b.takenIn) - 1
	if last < 0 || b.held() || b.stream.deleted {
		return
	}
	if b.takenIn[last] == 0 {
		if b.inDoubt != bookmarkBase+chunk.Offset(last) {
			w.violate("I16", "%s: %s has dropped store %d in a planned move", b, b.through.id, last)
		}
		return
	}
	_, r, e := w.load.leading(b.stream)
	if r == nil || e < b.takenIn[last] {
		return
	}
	if e > b.takenIn[last] {
		w.reach(markMoveKept)
	}
	r.BeginQueryOffset(b.reference, func(offset chunk.Offset, ok bool, err error) {
		if err == nil && (!ok || offset < bookmarkBase+chunk.Offset(last)) {
			w.violate("I16", "%s: epoch %d lacks store %d of epoch %d after a planned move", b, e, last, b.takenIn[last])
		}
	})
}
