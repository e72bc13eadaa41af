package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore/chunk"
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
		o.waiting = []awaited{{confirmation: &Confirmation{}, bytes: outboxBytesMax, id: 1}}
		o.bytes = outboxBytesMax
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

// A restore loses confirmed messages. A higher id would turn them into duplicates.
func TestStableIDs_afterARestore(t *testing.T) { testStableIDsAfterALoss(t, 1) }

func TestStableIDs_afterTheStreamIsReplaced(t *testing.T) { testStableIDsAfterALoss(t, 0) }

func testStableIDsAfterALoss(t *testing.T, forked int64) {
	synctest.Test(t, func(t *testing.T) {
		server := newFakeServer(t)
		var forks atomic.Int64
		server.answerTo(wire.KeyPeerProperties, func(s *fakeSession, q wire.Command) bool {
			s.send(&wire.PeerPropertiesResponse{Correlation: q.(*wire.PeerProperties).Correlation, Code: wire.CodeOK,
				Properties: wire.PropertiesOf("version", "4.2.0", wire.PropertyExtensions, "true")})
			return true
		})
		server.answerTo(wire.KeyStreamStats, func(s *fakeSession, q wire.Command) bool {
			s.send(&wire.StreamStatsResponse{Correlation: q.(*wire.StreamStats).Correlation, Code: wire.CodeOK,
				Stats: wire.StatsOf(wire.Stat{Name: wire.StatTimeline, Value: 1 + forks.Load()}, wire.Stat{Name: wire.StatForked, Value: forked * forks.Load()})})
			return true
		})
		c := server.client()
		c.options.Reference = "r"
		c.options.StableIDs = true
		publish := func(id uint64, want error) {
			t.Helper()
			if err := c.Publish(t.Context(), "s", Message{PublishingID: id}); !errors.Is(err, want) {
				t.Fatalf("id %d: got %v, want %v", id, err, want)
			}
		}
		publish(9, nil)
		resumed := server.client()
		resumed.options = c.options
		if last, err := resumed.LastPublishingID(t.Context(), "s"); last != 9 {
			t.Fatal(last, err)
		}
		synctest.Wait()
		server.stream("s").sequences["r"] = 4
		forks.Store(1)
		if err := resumed.Publish(t.Context(), "s", Message{PublishingID: 10}); !errors.Is(err, ErrMessagesLost) {
			t.Fatalf("a client that has only asked for the last id: %v", err)
		}
		publish(9, ErrMessagesLost)
		publish(10, ErrMessagesLost)
		publish(5, nil)
		publish(1000, nil) // the source has lost the rest too

		synctest.Wait()
		server.stream("s").sequences["r"] = 0
		if _, err := resumed.LastPublishingID(t.Context(), "s"); err != nil {
			t.Fatal(err)
		}
		mustPublish(t, resumed, "s", 7) // its ids have gaps
	})
}

// The connection breaks, and another client stores the first half of a sub-batch meanwhile. RabbitMQ would
// store the resent sub-batch whole.
func TestStableIDs_subBatchIsStoredInPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newFakeServer(t)
		c := server.client()
		c.options = Options{Reference: "r", StableIDs: true, Compression: chunk.CompressionGzip}
		stream := server.stream("s")
		server.answerTo(wire.KeyPublish, func(s *fakeSession, _ wire.Command) bool {
			server.answerTo(wire.KeyPublish, nil)
			stream.mu.Lock()
			defer stream.mu.Unlock()
			stream.sequences["r"] = 1
			return s.drop()
		})
		err := c.Publish(t.Context(), "s", Message{PublishingID: 1}, Message{PublishingID: 2})
		synctest.Wait()
		if err != nil || stream.next != 1 {
			t.Errorf("this client has stored %d messages: %v", stream.next, err)
		}
	})
}
