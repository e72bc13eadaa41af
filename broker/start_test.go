package broker_test

import (
	"fmt"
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
			if do(); time.Since(begin) != want {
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
