package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// storer is a client whose stores go from the entry node to the leader's.
type storer struct {
	*twoNodes
	*peer
	t *testing.T
}

func storing(t *testing.T) *storer {
	n := serveTwo(t, nil)
	n.created(t, "s")
	s := &storer{n, n.open(t), t}
	s.store(5)
	s.wantOffset(5)
	wantSettled(t, "the entry node has heard", n.wire.answered)
	return s
}

// store stores an offset, and waits until its node has taken it.
func (s *storer) store(offset uint64) {
	s.t.Helper()
	s.send(&wire.StoreOffset{Reference: "r", Stream: "s", Offset: offset})
	s.ask(&wire.ExchangeCommandVersions{Correlation: s.next()}) // behind it
}

func (s *storer) stored() chunk.Offset {
	offset, _, err := s.replica(s.t, "s").QueryOffset("r")
	if err != nil {
		s.t.Fatal(err)
	}
	return offset
}

func (s *storer) wantOffset(want chunk.Offset) {
	s.t.Helper()
	eventually(s.t, "the leader has the offset", func() bool { return s.stored() == want })
}

// mended mends the link, and waits until what was kept has had its answer.
func (s *storer) mended() {
	s.t.Helper()
	eventually(s.t, "the store is late", func() bool { return s.wire.lastMissed() == methodStoreLate })
	before := s.wire.asked(methodStoreLate)
	s.wire.mend()
	eventually(s.t, "what was kept is sent", func() bool { return s.wire.asked(methodStoreLate) > before })
}

const methodStoreLate route.Method = 11

// What a client stores while the link to the leader's node is broken gets there
// once it is back: the last of it, though the client stores nothing more.
func TestHandOn_acrossABreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storing(t)
		s.wire.cut()
		s.store(6)
		s.store(7)
		if got := s.stored(); got != 5 {
			t.Fatalf("stored is %d while the link is broken", got)
		}
		s.mended()
		s.wantOffset(7)
	})
}

// What was on its way when the link broke may have come through without an answer:
// it is the node's own, and stands against nothing that is sent once more.
func TestHandOn_underWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storing(t)
		s.wire.hold()
		s.send(&wire.StoreOffset{Reference: "r", Stream: "s", Offset: 6})
		s.wantOffset(6) // and no answer
		s.store(7)      // waits for that
		s.wire.cut()
		s.store(8)
		s.mended()
		s.wantOffset(8)
	})
}

// What was stored by way of another node meanwhile stands, higher or lower.
func TestHandOn_overtaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, newer := range []uint64{3, 9} {
			s := storing(t)
			s.wire.cut()
			s.store(7)
			other := s.leader.open(t)
			other.send(&wire.StoreOffset{Reference: "r", Stream: "s", Offset: newer})
			s.wantOffset(chunk.Offset(newer))
			s.mended()
			s.ask(&wire.QueryOffset{Correlation: s.next(), Reference: "r", Stream: "s"}) // behind it
			if got := s.stored(); got != chunk.Offset(newer) {
				t.Errorf("stored is %d, the last client stored %d", got, newer)
			}
		}
	})
}

// Once the client has stored again over the link that is back, nothing older comes.
func TestHandOn_newestLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storing(t)
		s.wire.cut()
		s.store(7)
		s.wire.mend()
		s.store(8)
		s.wantOffset(8)
		s.ask(&wire.QueryOffset{Correlation: s.next(), Reference: "r", Stream: "s"})
		if got := s.stored(); got != 8 {
			t.Errorf("stored is %d, want 8", got)
		}
	})
}

// Only the old leader knows exactly when a reference last changed. Without its word, the next leader
// may have to drop the store.
func TestHandOn_storeDuringAnElectionGoesToTheOldLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storing(t)
		s.depose(t, "s")
		s.send(&wire.StoreOffset{Reference: "r", Stream: "s", Offset: 6})
		eventually(t, "the old leader is asked", func() bool { return s.wire.asked(methodStoreLate) > 0 })
		s.elect(t, "s")
		if err := s.broker.Close(t.Context()); err != nil || s.stored() != 6 {
			t.Errorf("after the stop (%v) the offset is %d, want 6", err, s.stored())
		}
	})
}

// A query waits for the store that its node holds during a handover.
func TestHandOn_queryWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storing(t)
		s.replica(t, "s").pause(true)
		s.store(6)
		s.send(&wire.QueryOffset{Correlation: s.next(), Reference: "r", Stream: "s"})
		s.wantSilence()
		s.replica(t, "s").pause(false)
		if got := s.await((&wire.QueryOffsetResponse{}).Key()).(*wire.QueryOffsetResponse); got.Offset != 6 {
			t.Errorf("the query is answered with %+v, want offset 6", got)
		}
	})
}

// A single active consumer keeps its turn until the leader has its last offset, because its
// successor may ask through another node.
func TestHandOn_successorWaits(t *testing.T) {
	for name, leave := range map[string]func(*peer){
		"unsubscribe": func(p *peer) { p.send(&wire.Unsubscribe{Correlation: p.next(), SubscriptionID: 1}) },
		"hang up":     func(p *peer) { p.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := serve(t, nil)
				a, b := h.open(t), h.open(t)
				a.create("s")
				a.join(1, "s")
				a.becomes(1, true, fromFirst)
				b.join(2, "s")
				h.replica(t, "s").pause(true)
				a.send(&wire.StoreOffset{Reference: "app", Stream: "s", Offset: 6})
				leave(a)
				b.wantSilence()
				h.replica(t, "s").pause(false)
				b.wantUpdate(2, true)
				if offset, _, _ := h.replica(t, "s").QueryOffset("app"); offset != 6 {
					t.Errorf("the successor has its turn while the offset is %d", offset)
				}
			})
		})
	}
}

// A node that stops delivers what it holds first.
func TestHandOn_stopWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storing(t)
		s.replica(t, "s").pause(true)
		s.store(6)
		closed := make(chan error, 1)
		go func() { closed <- s.broker.Close(t.Context()) }()
		asked := s.wire.asked(methodStoreLate)
		eventually(t, "the node keeps asking", func() bool { return s.wire.asked(methodStoreLate) > asked+3 })
		s.replica(t, "s").pause(false)
		if err := <-closed; err != nil || s.stored() != 6 {
			t.Errorf("after the stop (%v) the offset is %d, want 6", err, s.stored())
		}
	})
}
