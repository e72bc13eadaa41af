package broker_test

import (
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
