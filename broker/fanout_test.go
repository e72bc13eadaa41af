package broker_test

import (
	"testing"

	"github.com/millrace/millrace/wire"
)

// No wake-up is lost, whether the credit arrives before a commit or after it.
func TestDeliver_crowdAtTheTail(t *testing.T) {
	h := serve(t, nil)
	publisher := h.open(t)
	publisher.create("s")
	if code := publisher.declare(0, "", "s"); code != wire.CodeOK {
		t.Fatalf("declare: code %d", code)
	}
	readers := make([]*peer, 60)
	for i := range readers {
		readers[i] = h.open(t)
		if code := readers[i].subscribe(0, "s", first, uint16(i%3)); code != wire.CodeOK {
			t.Fatalf("subscribe: code %d", code)
		}
	}
	for id := range uint64(20) {
		publisher.publish(0, id, "m")
		publisher.wantConfirms(0, id, 1)
		for i, reader := range readers {
			reader.send(&wire.Credit{Credit: 1})
			if got := reader.wantDeliver(); uint64(got.first) != id {
				t.Fatalf("reader %d got offset %d, want %d", i, got.first, id)
			}
		}
	}
}
