package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/wire"
)

func (s *fakeServer) client() *Client {
	s.t.Helper()
	s.stream("s")
	c, err := Open(s.t.Context(), Config{Addr: s.addr(), Timeout: hangs}, Options{})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	return c
}

func TestClient_closeRefusesASendThatWaitsForCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutbox("s")
		o.waiting, o.bytes = []awaited{{confirmation: &Confirmation{}, bytes: outboxBytesMax, id: 1}}, outboxBytesMax
		c := &Client{cfg: Config{Timeout: hangs}, outboxes: map[string]*outbox{"s": o}}
		c.life, c.end = context.WithCancel(t.Context())
		added, closed := make(chan error, 1), make(chan error, 1)
		go func() { added <- o.add(t.Context(), outgoing{encoded: []byte("x")}, &Confirmation{}) }()
		synctest.Wait()
		go func() { closed <- c.Close() }()
		synctest.Wait()
		o.settle(0, nil, 1)
		if added, closed := <-added, <-closed; !errors.Is(added, ErrClosed) || closed != nil {
			t.Errorf("add returned %v and Close %v, want ErrClosed and nil", added, closed)
		}
	})
}

func TestClient_firstMessageOutlastsAnOutage(t *testing.T) {
	server := newFakeServer(t)
	c := server.client()
	if _, err := c.routesOf(t.Context(), "s"); err != nil {
		t.Fatal(err)
	}
	dials := 0
	server.answerTo(wire.KeyPeerProperties, func(s *fakeSession, _ wire.Command) bool {
		dials++
		return dials <= 2 && s.drop()
	})
	if err := c.Publish(t.Context(), "s", Message{ID: "1"}); err != nil {
		t.Fatal(err)
	}
}

// The connection breaks before the broker has stored a message, or before its confirm has left.
// Publish returns only when the message is stored, and the reference keeps it from being stored twice.
func TestClient_publishOutlastsLostConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newFakeServer(t)
		c := server.client()
		c.options.Reference = "ref"
		server.unreliable(1)
		const messages = 100
		for sent := 1; sent <= messages; sent++ {
			ctx, cancel := context.WithTimeout(t.Context(), hangs)
			err := c.Publish(ctx, "s", Message{})
			cancel()
			if stored := len(server.stream("s").messages(t)); err != nil || stored != sent {
				t.Fatalf("%d messages are published, and %d are stored: %v", sent, stored, err)
			}
		}
		if declared := len(server.commands(wire.KeyDeclarePublisher)); declared < 3 {
			t.Errorf("the publisher has connected only %d times", declared)
		}
	})
}
