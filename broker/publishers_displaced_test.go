package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
)

// takeOver lets newer take the reference "r" from older, which finds out by publishing.
func takeOver(older, newer *peer, stream string) {
	older.declare(1, "r", stream)
	newer.declare(1, "r", stream)
	older.publish(1, 1, "refused")
	older.wantErrors(1, wire.CodePublisherDoesNotExist, 1)
}

func TestDisplaced_comesBackAfterTheNewerPublisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := forwardTo(t, serveReal(t, vfstest.NewMem(), "data", nil), nil)
		pairs := map[string][2]*peer{"local": {n.leader.open(t), n.open(t)}, "forwarded": {n.open(t), n.leader.open(t)}}
		for stream, pair := range pairs {
			n.created(t, stream)
			takeOver(pair[0], pair[1], stream)
			pair[1].Close()
		}
		for stream, pair := range pairs {
			older := pair[0]
			older.SetDeadline(time.Now().Add(25 * time.Second))
			if got := older.await(wire.KeyMetadataUpdate).(*wire.MetadataUpdate); got.Stream != stream || got.Code != wire.CodeStreamNotAvailable {
				t.Fatalf("%s: %+v", stream, got)
			}
			older.declare(1, "r", stream)
			older.publish(1, 1, "stored")
			older.wantConfirms(1, 1, 1)
		}
	})
}

func TestDisplaced_whenTheClientIsNotified(t *testing.T) {
	leave := func(p *peer) { p.ask(&wire.DeletePublisher{PublisherID: 1}) }
	for _, row := range []struct {
		name    string
		then    func(older, newer *peer)
		notices int
	}{
		{"the newer one stays", func(_, _ *peer) {}, 0},
		{"the newer one leaves", func(_, newer *peer) { leave(newer) }, 1},
		{"the newer one reconnects", func(_, newer *peer) { leave(newer); pass(newer.t, 3*time.Second); newer.declare(1, "r", "s") }, 0},
		{"the older one is deleted", func(older, newer *peer) { leave(older); leave(newer) }, 0},
		{"its id is used again", func(older, newer *peer) { older.declare(1, "", "s"); leave(newer) }, 0},
		{"it has come back by itself", func(older, _ *peer) { older.declare(2, "r", "s"); older.ask(&wire.DeletePublisher{PublisherID: 2}) }, 0},
		{"it has a neighbour", func(older, newer *peer) { older.declare(2, "", "s"); leave(newer) }, 1},
		{"a displaced neighbour must stay out", func(older, newer *peer) {
			older.declare(2, "other", "s")
			newer.declare(2, "other", "s")
			older.publish(2, 1, "refused")
			older.wantErrors(2, wire.CodePublisherDoesNotExist, 1)
			leave(newer)
		}, 0},
		{"the stream is deleted", func(_, newer *peer) { newer.ask(&wire.Delete{Stream: "s"}) }, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := serve(t, nil)
				older, newer := h.dialWithoutDeadline(t), h.dialWithoutDeadline(t)
				older.advance(5, "guest", "guest", &wire.Tune{})
				newer.advance(5, "guest", "guest", &wire.Tune{})
				older.create("s")
				takeOver(older, newer, "s")
				row.then(older, newer)
				pass(t, 30*time.Second)
				older.skip[wire.KeyMetadataUpdate] = true
				older.wantCode(older.ask(&wire.DeletePublisher{PublisherID: 2}), wire.CodePublisherDoesNotExist)
				if len(older.skipped) != row.notices {
					t.Errorf("%d MetadataUpdates, want %d", len(older.skipped), row.notices)
				}
			})
		})
	}
}

// A client that numbers its own messages would come back with used ids, and get confirms for messages that are dropped.
func TestDisplaced_staysOutWhileItsIDsAreTaken(t *testing.T) {
	for name, c := range map[string]struct {
		ids     []uint64
		notices int
	}{
		"Python":                {[]uint64{2, 1}, 0},
		"it is silent":          {nil, 0},
		"it counts on":          {[]uint64{2, 9}, 0},
		"it has caught up":      {[]uint64{2, 10}, 1},
		"it resends by its ids": {[]uint64{2, 1}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := serveReal(t, vfstest.NewMem(), "data", nil)
				older := h.dialWithoutDeadline(t)
				older.platform = name
				older.advance(5, "guest", "guest", &wire.Tune{})
				older.create("s")
				newer := h.open(t)
				takeOver(older, newer, "s")
				newer.publish(1, 10, "stored")
				newer.wantConfirms(1, 10, 1)
				newer.Close()
				for _, id := range c.ids {
					older.publish(1, id, "refused")
					older.wantErrors(1, wire.CodePublisherDoesNotExist, id)
				}
				pass(t, 30*time.Second)
				older.skip[wire.KeyMetadataUpdate] = true
				older.ask(&wire.DeletePublisher{PublisherID: 2})
				if len(older.skipped) != c.notices {
					t.Errorf("%d MetadataUpdates, want %d", len(older.skipped), c.notices)
				}
			})
		})
	}
}
