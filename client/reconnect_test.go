package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// A consumer that gives up while it waits to subscribe again leaves no connection behind:
// heartbeats would keep it open for ever.
func TestRecovery_leavesNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("s")
		s.answerTo(wire.KeySubscribe, func(f *fakeSession, q wire.Command) bool {
			f.ok(q, q.(*wire.Subscribe).Correlation)
			f.send(&wire.MetadataUpdate{Code: wire.CodeStreamNotAvailable, Stream: "s"}) // the connection lives
			return true
		})
		ended := make(chan error, 1)
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Recovery{Patience: 500 * time.Millisecond}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0), Deliver: func(*Delivery) {}, Ended: func(err error) { ended <- err },
		})
		if err != nil {
			t.Fatal(err)
		}
		receive(t, ended, "end")
		c.Close()
		if got := len(s.commands(wire.KeyClose)); got != 1 {
			t.Errorf("the client took leave of its broker %d times", got)
		}
	})
}
