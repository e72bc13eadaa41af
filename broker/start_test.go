package broker_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// Only the first frame of a subscription waits, and nothing else on its connection waits for it.
func TestSubscribe_holdsItsFirstFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.open(t)
		p.create("s")
		h.fill(t, "s", 1, 1, 1)
		takes := func(what string, want time.Duration, do func()) {
			t.Helper()
			begin := time.Now()
			do()
			if time.Since(begin) != want {
				t.Errorf("%s took %s, want %s", what, time.Since(begin), want)
			}
		}
		const hold = 10 * time.Millisecond
		deliver := func(id uint8) func() {
			return func() {
				if got := p.wantDeliver(); got.id != id {
					t.Errorf("got %+v, want subscription %d", got, id)
				}
			}
		}
		takes("the answer", 0, func() { p.subscribe(0, "s", first, 1) })
		takes("the first Deliver", hold, deliver(0))

		p.subscribe(1, "s", first, 1)
		p.send(&wire.Credit{SubscriptionID: 0, Credit: 1})
		takes("the second Deliver, beside a new subscription", 0, deliver(0))
		takes("the new subscription's Deliver", hold, deliver(1))

		p.subscribe(2, "s", first, 1, "single-active-consumer", "true", "name", "g")
		takes("the first ConsumerUpdate", hold, func() {
			update := p.await(wire.KeyConsumerUpdate).(*wire.ConsumerUpdate)
			p.send(&wire.ConsumerUpdateResponse{Correlation: update.Correlation, Code: wire.CodeOK})
		})
		takes("the member's Deliver", 0, deliver(2))

		p.subscribe(3, "s", first, 1)
		p.wantCode(p.ask(&wire.Unsubscribe{Correlation: p.next(), SubscriptionID: 3}), wire.CodeOK)
		p.wantSilence()
	})
}

// Two followers lag, and have lost the leader. Neither may take the other's end for that of the stream.
func TestSubscribe_startsNoEarlierThanAsked(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(4, 8)
		m.append(6, 8, "n2", "n3")
		m.cut("n1", "n2", "n3")
		next, atSeven := wire.OffsetSpec{Type: wire.OffsetNext}, wire.FromTimestamp(1001+7)
		var waiting []*peer
		for _, spec := range []wire.OffsetSpec{wire.FromOffset(7), atSeven, next} {
			p := m.nodes["n2"].open(t)
			answer := p.ask(&wire.ResolveOffsetSpec{Correlation: p.next(), Stream: "s", Offset: spec}).(*wire.ResolveOffsetSpecResponse)
			if answer.Code != wire.CodeStreamNotAvailable {
				t.Errorf("%+v resolves to %+v", spec, answer)
			}
			if code := p.subscribe(0, "s", spec, 100); (code == wire.CodeOK) == (spec == next) {
				t.Errorf("a subscription at %+v: %s", spec, code)
			} else if code == wire.CodeOK {
				waiting = append(waiting, p)
			}
		}
		m.heal()
		m.fillReplica(m.replica("n2"), 4)
		for _, p := range waiting {
			if d := p.wantDeliver(); d.first != 7 {
				t.Errorf("a start at 7 got offset %d", d.first)
			}
		}
	})
}

func TestSubscribe_onlyOnItsTimeline(t *testing.T) {
	h := serve(t, nil)
	p := h.open(t)
	p.create("s")
	stream, _ := h.View().Stream("/", "s")
	id := stream.Timeline().ID
	for i, row := range []struct {
		timeline string
		want     wire.ResponseCode
	}{{fmt.Sprint(id + 1), wire.CodeStreamNotAvailable}, {"x", wire.CodePreconditionFailed}, {fmt.Sprint(id), wire.CodeOK}} {
		if code := p.subscribe(uint8(i), "s", first, 1, wire.PropertyTimeline, row.timeline); code != row.want {
			t.Errorf("timeline %s: %s, want %s", row.timeline, code, row.want)
		}
	}
}

// An application finds no offset after a rewind to the start, and asks for the stream's end.
func TestSubscribe_obeysARewindToTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, operator := serveGroup(t, nil)
		next := wire.OffsetSpec{Type: wire.OffsetNext}
		query := func(p *peer, reference string, want wire.ResponseCode) {
			p.wantCode(p.ask(&wire.QueryOffset{Correlation: p.next(), Reference: reference, Stream: "s"}), want)
		}
		operator.send(&wire.StoreOffset{Reference: "app", Stream: "s", Offset: wire.StoredAtStart})
		query(operator, "app", wire.CodeNoOffset)

		p := h.open(t)
		p.subscribe(0, "s", next, 10, "name", "app")
		p.wantMessages(0, "0", "1", "2")
		p.subscribe(1, "s", wire.OffsetSpec{Type: wire.OffsetLast}, 10, "name", "app")
		p.wantMessages(1, "2")
		p.subscribe(2, "s", wire.FromOffset(2), 10, "name", "app")
		p.wantMessages(2, "2")
		p.join(3, "s")
		p.answers(p.wantUpdate(3, true), next)
		p.wantMessages(3, "0", "1", "2")

		// The latest query stands in for a missing name, once.
		query(p, "app", wire.CodeNoOffset)
		p.subscribe(4, "s", next, 10, "name", "other")
		p.subscribe(5, "s", next, 10)
		p.wantMessages(5, "0", "1", "2")
		p.subscribe(6, "s", next, 10)
		query(p, "app", wire.CodeNoOffset)
		query(p, "other", wire.CodeNoOffset)
		p.subscribe(7, "s", next, 10)

		// The first store ends the rewind.
		p.send(&wire.StoreOffset{Reference: "app", Stream: "s", Offset: 0})
		query(p, "app", wire.CodeOK)
		p.subscribe(8, "s", next, 10, "name", "app")
		p.wantSilence()
	})
}

// A filtered consumer stores read_to, so a subscription that waits for its replica must report no progress.
func TestSubscribe_hasReadNothingWhileItsReplicaLags(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(4, 8)
		m.append(6, 8, "n2", "n3")
		p := m.nodes["n2"].open(t)
		p.subscribe(0, "s", wire.FromOffset(7), 100)
		time.Sleep(20 * time.Millisecond) // its first turn
		answer := p.ask(&wire.StreamStats{Correlation: p.next(), Stream: "s"}).(*wire.StreamStatsResponse)
		if stats := slices.Collect(answer.Stats.All()); !slices.Contains(stats, wire.Stat{Name: wire.StatReadTo}) {
			t.Errorf("read_to is not 0 in %v", stats)
		}
	})
}

// A first member starts at "next" and leaves. Its successor asks for "next" too, two messages later.
func TestSubscribe_aGroupResumesInsteadOfNext(t *testing.T) {
	next := wire.OffsetSpec{Type: wire.OffsetNext}
	query := func(p *peer) { p.ask(&wire.QueryOffset{Correlation: p.next(), Reference: "app", Stream: "s"}) }
	nothing := func(*peer) {}
	for name, c := range map[string]struct {
		// These run on another connection, before the member subscribes and while it chooses its start.
		before, choosing func(*peer)
		want             uint64
	}{
		"has an offset": {want: 2, choosing: nothing, before: func(p *peer) {
			p.send(&wire.StoreOffset{Reference: "app", Stream: "s", Offset: 1})
			query(p)
		}},
		"looks for one":          {want: 4, before: nothing, choosing: query},
		"uses none":              {want: 6, before: nothing, choosing: nothing},
		"only its library looks": {want: 6, before: query, choosing: nothing},
	} {
		for member, other := range map[string]string{"n1": "n2", "n2": "n1"} {
			t.Run(name+" on "+member, func(t *testing.T) {
				inMesh(t, nil, func(t *testing.T, m *mesh) {
					activate := func() *peer {
						p := m.nodes[member].open(t)
						p.join(0, "s")
						update := p.wantUpdate(0, true)
						c.choosing(m.nodes[other].open(t))
						p.answers(update, next)
						time.Sleep(time.Second)
						return p
					}
					m.append(4, 8)
					c.before(m.nodes[other].open(t))
					activate().Close()
					m.append(2, 8)
					successor := activate()
					m.append(1, 8)
					if d := successor.wantDeliver(); d.first != c.want {
						t.Errorf("the successor starts at %d, want %d", d.first, c.want)
					}
				})
			})
		}
	}
}

// A client that has asked for "next" drops no message of its first chunk, so it could never pass a bad one.
func TestSubscribe_aGroupResumesInsideAChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.open(t)
		p.create("s")
		h.fill(t, "s", 5)
		p.send(&wire.StoreOffset{Reference: "app", Stream: "s", Offset: 2})
		p.join(0, "s")
		p.answers(p.wantUpdate(0, true), wire.OffsetSpec{Type: wire.OffsetNext})
		if d := p.wantDeliver(); d.first != 3 || len(d.messages) != 2 {
			t.Errorf("got %+v, want the offsets 3 and 4", d)
		}
		h.fill(t, "s", 1)
		if d := p.wantDeliver(); d.first != 5 {
			t.Errorf("got %+v, want offset 5", d)
		}
	})
}

func TestSubscribe_unlessTheNameIsInUseOnAnyNode(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(1, 8)
		m.nodes["n2"].open(t).subscribe(0, "s", wire.FromOffset(0), 0, "name", "app")
		for _, node := range []string{"n1", "n2"} {
			for name, want := range map[string]wire.ResponseCode{"app": wire.CodeGroupActive, "free": wire.CodeOK} {
				if got := m.nodes[node].open(t).subscribe(0, "s", wire.FromOffset(0), 0, wire.PropertyUnlessGroup, name); got != want {
					t.Errorf("%s on %s: %s", name, node, got)
				}
			}
		}
	})
}
