package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// The broker refuses frames that were on their way when the leader moved. These errors arrive after
// the client has given the id to the next publisher.
func TestReliablePublisher_ignoresErrorsOfItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("s")
		p := reliable(t, Config{Addr: s.addr()}, Recovery{}, PublisherConfig{Stream: "s"})
		s.answerTo(wire.KeyPublish, func(f *fakeSession, _ wire.Command) bool {
			s.answerTo(wire.KeyPublish, nil)
			f.send(&wire.MetadataUpdate{Code: wire.CodeStreamNotAvailable, Stream: "s"})
			return true
		})
		s.answerTo(wire.KeyDeclarePublisher, func(f *fakeSession, _ wire.Command) bool {
			_, _ = f.conn.Write(wire.AppendPublishError(nil, 0, []uint64{1}, wire.CodePublisherDoesNotExist))
			return false
		})
		for range 2 {
			_, _ = p.Publish([]byte("m"))
			if err := p.Drain(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * takeoverDelay)
		}
	})
}

// A MetadataUpdate ends a subscription in the client, but the broker may have meant only a publisher.
func TestSubscribe_getsNoFramesOfItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("other").fill(1)
		conn, ended := s.dial(nil), make(chan error, 1)
		cfg := ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(0), Ended: func(err error) { ended <- err },
			Deliver: func(*Delivery) { t.Error("a late chunk was delivered") },
			Update: func(bool) wire.OffsetSpec {
				t.Error("a late ConsumerUpdate was delivered")
				return wire.OffsetSpec{}
			},
		}
		old, err := conn.Subscribe(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		s.answerTo(wire.KeyStoreOffset, func(f *fakeSession, _ wire.Command) bool {
			f.send(&wire.MetadataUpdate{Code: wire.CodeStreamNotAvailable, Stream: "s"})
			time.Sleep(time.Second)
			f.deliver(old.ID(), s.stream("other").chunks[0])
			f.send(&wire.ConsumerUpdate{SubscriptionID: old.ID(), Active: true})
			return true
		})
		_ = conn.StoreOffset("app", "s", 0)
		_ = receive(t, ended, "end")
		if _, err := conn.Subscribe(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if n := len(s.commands(wire.KeyUnsubscribe)); n != 1 || conn.consumers[old.ID()].Load() != nil {
			t.Errorf("the old id is not free after %d Unsubscribes", n)
		}
	})
}
