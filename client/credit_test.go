package client

import (
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestConsumer_creditIsNeverNegative(t *testing.T) {
	s := newFakeServer(t)
	credits := make(chan int16, 10)
	s.answerTo(wire.KeyCredit, func(_ *fakeSession, q wire.Command) bool {
		credits <- int16(q.(*wire.Credit).Credit)
		return true
	})
	consumer, err := s.dial(nil).Subscribe(t.Context(), ConsumerConfig{Stream: "s", Offset: wire.FromOffset(0), ManualCredit: true})
	if err != nil {
		t.Fatal(err)
	}
	consumer.Credit(65535)
	for _, want := range []int16{32767, 32767, 1} {
		if got := receive(t, credits, "credit"); got != want {
			t.Fatalf("a broker reads a credit of %d, want %d", got, want)
		}
	}
}
