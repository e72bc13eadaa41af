package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// storeZero does what the timer of Java's manual tracking does, and returns what a query finds afterwards.
func (p *peer) storeZero() wire.QueryOffsetResponse {
	p.send(&wire.StoreOffset{Reference: "app", Stream: "s"})
	return p.storedOffset()
}

func (p *peer) storedOffset() wire.QueryOffsetResponse {
	return *p.ask(&wire.QueryOffset{Reference: "app", Stream: "s"}).(*wire.QueryOffsetResponse)
}

var (
	foundZero    = wire.QueryOffsetResponse{Code: wire.CodeOK}
	foundNothing = wire.QueryOffsetResponse{Code: wire.CodeNoOffset}
)

// Outside a group, the library takes its own 0 for "no offset", and asks for next (P2).
func TestZero_keepsAStartAtTheFirstMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStartRig(t, "", 6)
		r.store(wire.StoredAtStart)
		if got := r.openLibrary(t, "Java", "guest", "guest").storeZero(); got != foundZero {
			t.Errorf("the store is lost: %+v", got)
		}
		if got := r.run(startsAlone("Java"), atNext); got != 0 {
			t.Errorf("it starts at %d", got)
		}
		r.store(3)
		if got := r.run(startsAlone("Java"), atNext); got != 7 {
			t.Errorf("after a real offset, next is %d", got)
		}
	})
}

// The 0 waits for whichever member gets the first turn. It is then stored, because the library would not send it again
// for message 0, so a successor does not repeat that message.
func TestZero_waitsForAGroupsFirstTurn(t *testing.T) {
	for _, when := range []string{"alone", "before the chosen member leaves", "during a rebalance"} {
		inTime(t, when, func(t *testing.T) {
			r := newStartRig(t, "", 3)
			r.store(wire.StoredAtStart)
			java := func() *peer { return r.openLibrary(t, "Java", "guest", "guest") }
			timer, chosen, member := java(), java(), java()
			var properties []string
			if when == "during a rebalance" {
				properties = []string{"super-stream", "all"}
			}
			if when != "alone" {
				chosen.join(0, "s", properties...)
			}
			member.join(0, "s", properties...)
			synctest.Wait()
			timer.storeZero()
			chosen.Close()
			update := member.wantUpdate(0, true)
			if got := timer.storedOffset(); got != foundNothing {
				t.Fatalf("the member finds %+v", got)
			}
			member.answers(update, atNext)
			member.wantMessages(0, "0", "1", "2")
			if got := timer.storedOffset(); got != foundZero {
				t.Errorf("after message 0, the group has %+v", got)
			}
		})
	}
}

func TestZero_ofAHandledMessageIsNotRepeated(t *testing.T) {
	for name, answer := range map[string]wire.OffsetSpec{"1": wire.FromOffset(1), "next": atNext} {
		inTime(t, "the successor answers "+name, func(t *testing.T) {
			r := newStartRig(t, "", 1)
			r.store(wire.StoredAtStart)
			member, successor := r.openLibrary(t, "Java", "guest", "guest"), r.openLibrary(t, "Java", "guest", "guest")
			member.join(0, "s")
			successor.join(0, "s")
			member.becomes(0, true, atNext)
			member.wantMessages(0, "0")
			if got := member.storeZero(); got != foundZero {
				t.Errorf("the group has %+v", got)
			}
			member.Close()
			r.grow(1)
			successor.becomes(0, true, answer)
			successor.wantMessages(0, "1")
		})
	}
}

// The timer has fired before the subscription. A member that has handled message 0 would look the same.
func TestZero_changesNoAnswerOfOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStartRig(t, "", 2)
		r.store(wire.StoredAtStart)
		member := r.openLibrary(t, "Java", "guest", "guest")
		member.storeZero()
		member.join(0, "s")
		member.becomes(0, true, wire.FromOffset(1))
		member.wantMessages(0, "1")
	})
}

func TestZero_onAnEmptyStreamReplacesOnlyAnOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStartRig(t, "", 0)
		for stored, want := range map[uint64]wire.QueryOffsetResponse{43: foundZero, wire.StoredAtStart: foundNothing} {
			r.store(stored)
			if got := r.openLibrary(t, "Java", "guest", "guest").storeZero(); got != want {
				t.Errorf("over %d: %+v", stored, got)
			}
		}
	})
}

// The members are on two nodes, and the one that gets the first turn is not the timer's.
func TestZero_reachesTheMembersOfAllNodes(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(4, 8)
		java := func(node string) *peer { return m.nodes[node].openLibrary(t, "Java", "guest", "guest") }
		timer, chosen, member := java("n1"), java("n1"), java("n2")
		timer.send(&wire.StoreOffset{Reference: "app", Stream: "s", Offset: wire.StoredAtStart})
		time.Sleep(time.Second)
		chosen.join(0, "s")
		member.join(0, "s")
		timer.storeZero()
		chosen.Close()
		member.becomes(0, true, atNext)
		if d, stored := member.wantDeliver(), timer.storedOffset(); d.first != 0 || stored != foundZero {
			t.Errorf("it starts at %d, and has %+v", d.first, stored)
		}
	})
}
