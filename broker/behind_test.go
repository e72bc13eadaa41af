package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire"
)

func TestBehind_metadataLeavesTheFollowerOut(t *testing.T) {
	h := serve(t, nil)
	p := h.open(t)
	p.create("s")
	h.addReplica(t, "s", "other", "other:5552")
	h.promote(t, "s", "other")
	s, _ := h.View().Stream("/", "s")
	for _, row := range []struct {
		behind replication.Behind
		want   int
	}{
		{nil, 1},
		{replication.Behind{"other": {s.Incarnation}}, 0},
		{replication.Behind{"other": {s.Incarnation + 1}, "third": {s.Incarnation}}, 1},
	} {
		h.broker.SetBehind(row.behind)
		answer := p.ask(&wire.Metadata{Correlation: p.next(), Streams: wire.StringsOf("s")}).(*wire.MetadataResponse)
		if got := answer.Streams.Slice()[0]; len(got.Replicas) != row.want || got.Leader == wire.NoLeader {
			t.Errorf("with %v behind: %+v", row.behind, got)
		}
	}
}

func TestBehind_consumersLeaveAfterTheLastChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		open := func() *peer {
			p := h.dialWithoutDeadline(t)
			p.advance(5, "guest", "guest", &wire.Tune{})
			return p
		}
		p := open()
		p.create("s")
		p.declare(1, "", "s")
		for id := range uint64(2) {
			p.publish(1, id, "message")
			p.wantConfirms(1, id, 1)
		}
		s, _ := h.View().Stream("/", "s")
		behind := replication.Behind{s.Leader.Node: {s.Incarnation}}
		consumer := open()
		consumer.subscribe(1, "s", wire.FromOffset(0), 1)
		consumer.wantDeliver()
		synctest.Wait()
		h.broker.SetBehind(behind)
		consumer.wantSilence()

		consumer.send(&wire.Credit{SubscriptionID: 1, Credit: 1})
		consumer.wantDeliver()
		synctest.Wait()
		h.broker.SetBehind(behind)
		if update, ok := consumer.read().(*wire.MetadataUpdate); !ok || update.Stream != "s" {
			t.Fatalf("got %+v, want a MetadataUpdate", update)
		}
		if code := consumer.subscribe(1, "s", wire.FromOffset(0), 0); code != wire.CodeOK {
			t.Errorf("the id is not free: %v", code)
		}
	})
}
