package broker_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// The stream has voters on a, b and c, and a learner on d. The rule is asked on a.
func TestService(t *testing.T) {
	var (
		served   = broker.Service{}
		refuses  = broker.Service{Refuses: true}
		detached = broker.Service{Refuses: true, PublishersMove: true}
		cutOff   = broker.Service{Refuses: true, PublishersMove: true, CutOff: true}
		stuck    = []chunk.Incarnation{7}
		behind   = replication.Behind{"a": stuck}
	)
	for _, row := range []struct {
		name, leader string
		with         broker.Obstacles
		want         broker.Service
	}{
		{"all is well", "b", broker.Obstacles{}, served},
		{"a follower is dead", "a", broker.Obstacles{Unreached: []string{"c"}}, served},
		{"an election", "", broker.Obstacles{Unreached: []string{"b"}}, served},
		{"other streams suffer", "a", broker.Obstacles{Stuck: []chunk.Incarnation{6, 8}, Behind: replication.Behind{"b": stuck}}, served},
		{"commits are slow", "a", broker.Obstacles{Slow: stuck}, served},
		{"the metadata is gone, and the stream works", "a", broker.Obstacles{Unreached: []string{"c", "d"}, Stale: true}, served},
		{"only the leader is reached, and it commits", "b", broker.Obstacles{Unreached: []string{"c", "d"}, Stale: true}, served},
		{"this follower is behind, so its relay reads another", "b", broker.Obstacles{Behind: behind}, served},
		{"the leader commits nothing", "b", broker.Obstacles{Stuck: stuck}, refuses},
		{"the majority is dead, and a learner does not count", "b", broker.Obstacles{Unreached: []string{"b", "c"}}, refuses},
		{"no election can end", "", broker.Obstacles{Unreached: []string{"b", "c"}}, refuses},
		{"only the link to the leader is cut", "b", broker.Obstacles{Unreached: []string{"b"}}, detached},
		{"a leader is cut off", "a", broker.Obstacles{Unreached: []string{"b", "c"}, Stuck: stuck, Stale: true}, cutOff},
		{"a follower is cut off", "b", broker.Obstacles{Unreached: []string{"b", "c"}, Stale: true}, cutOff},
		{"a follower is cut off with its leader", "b", broker.Obstacles{Stuck: stuck, Stale: true}, cutOff},
		{"a cut in an election", "", broker.Obstacles{Stale: true}, cutOff},
	} {
		s := &catalog.Stream{Incarnation: 7, Replicas: []catalog.Replica{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}, {Node: "d"}}}
		setID(&s.Leader.Node, row.leader)
		if got := row.with.Service("a", s); got != row.want {
			t.Errorf("%s: got %+v, want %+v", row.name, got, row.want)
		}
	}
}

// serveShared is serve with the stream s, which has a second voter.
func serveShared(t *testing.T, change func(*broker.Config)) (*server, chunk.Incarnation) {
	h := serve(t, change)
	p := h.openNamed(t, "peer")
	p.create("s")
	h.addReplica(t, "s", "other", "other:5552")
	h.promote(t, "s", "other")
	s, _ := h.View().Stream("/", "s")
	return h, s.Incarnation
}

// openNamed opens a connection that may outlast the usual deadline.
func (h *server) openNamed(t *testing.T, name string) *peer {
	p := h.dialWithoutDeadline(t)
	p.ask(&wire.PeerProperties{Correlation: p.next(), Properties: wire.PropertiesOf("connection_name", name)})
	p.ask(&wire.SaslHandshake{Correlation: p.next()})
	p.wantCode(p.ask(plain(p.next(), "guest", "guest")), wire.CodeOK)
	p.read()
	p.send(&wire.Tune{})
	p.ask(&wire.Open{Correlation: p.next(), VirtualHost: "/"})
	return p
}

// suffers reports obstacles as a node does: at once, and then after each of so many seconds.
func (h *server) suffers(seconds int, o broker.Obstacles) {
	synctest.Wait()
	h.broker.SetObstacles(o)
	for range seconds {
		time.Sleep(time.Second)
		h.broker.SetObstacles(o)
	}
}

func (h *server) cutOff(stream chunk.Incarnation) broker.Obstacles {
	h.goes("other")
	return broker.Obstacles{Unreached: []string{"other"}, Stuck: []chunk.Incarnation{stream}, Stale: true}
}

func (p *peer) wantSentAway(stream string) {
	p.t.Helper()
	p.SetDeadline(peerDeadline())
	if update, ok := p.read().(*wire.MetadataUpdate); !ok || update.Stream != stream {
		p.t.Fatalf("got %+v, want a MetadataUpdate for %s", update, stream)
	}
}

// wantPlaces compares a stream's leader and replicas, such as "here [other]".
func (p *peer) wantPlaces(stream, want string) {
	p.t.Helper()
	p.SetDeadline(peerDeadline())
	asked := time.Now()
	answer := p.ask(&wire.Metadata{Correlation: p.next(), Streams: wire.StringsOf(stream)}).(*wire.MetadataResponse)
	names := map[uint16]string{wire.NoLeader: "nobody"}
	for b := range answer.Brokers.All() {
		names[b.Reference] = "here"
		if b.Host == "other" {
			names[b.Reference] = "other"
		}
	}
	m := answer.Streams.Slice()[0]
	var replicas []string
	for _, r := range m.Replicas {
		replicas = append(replicas, names[r])
	}
	if got := fmt.Sprint(names[m.Leader], " ", replicas); got != want || m.Code != wire.CodeOK || time.Since(asked) > 0 {
		p.t.Errorf("got %s with %v after %v, want %s at once", got, m.Code, time.Since(asked), want)
	}
}

// A node that is cut off sends its publishers away at once, and its consumers after the last chunk.
// It serves a consumer that comes back.
func TestCutOff_sendsClientsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		publisher, consumer, member, sound := h.openNamed(t, "p"), h.openNamed(t, "c"), h.openNamed(t, "m"), h.openNamed(t, "sound")
		publisher.declare(1, "", "s")
		for id := range uint64(2) {
			publisher.publish(1, id, "message")
			publisher.wantConfirms(1, id, 1)
		}
		consumer.subscribe(1, "s", wire.FromOffset(0), 1)
		consumer.wantDeliver()
		member.join(1, "s")
		member.wantUpdate(1, true)
		sound.create("alone")
		sound.declare(1, "", "alone")
		sound.subscribe(1, "alone", wire.FromOffset(0), 1)

		h.suffers(0, h.cutOff(s))
		publisher.wantSentAway("s")
		member.wantSentAway("s")
		publisher.wantPlaces("s", "nobody [here]")
		consumer.wantSilence() // it has not read all
		consumer.send(&wire.Credit{SubscriptionID: 1, Credit: 1})
		consumer.wantDeliver()
		h.suffers(0, h.cutOff(s))
		consumer.wantSentAway("s")

		// This may be the last living node.
		consumer.subscribe(1, "s", wire.FromOffset(0), 5)
		consumer.wantDeliver()
		consumer.wantDeliver()
		h.suffers(58, h.cutOff(s))
		consumer.wantSilence()
		h.suffers(2, h.cutOff(s))
		consumer.wantSentAway("s")

		publisher.wantSilence()
		sound.wantSilence()
		sound.wantPlaces("alone", "here []")
		h.comes("other")
		h.suffers(0, broker.Obstacles{})
		publisher.wantPlaces("s", "here [other]")
	})
}

func TestCutOff_pointsLocatorsElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		locator, consumer := h.openNamed(t, "go-stream-locator"), h.openNamed(t, "go-stream-consumer")
		locator.wantPlaces("s", "here [other]")
		consumer.subscribe(1, "s", wire.FromOffset(0), 1)
		consumer.wantSilence()
		h.suffers(11, h.cutOff(s))
		consumer.wantSentAway("s")
		locator.wantPlaces("s", "other []")
		h.suffers(5, h.cutOff(s))
		locator.wantPlaces("s", "other [here]")
	})
}

// No other node would do better, so only the publishers are told.
func TestStuck_keepsConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		publisher, consumer, amqp := h.openNamed(t, "p"), h.openNamed(t, "c"), h.openAMQP(t).confirming()
		amqp.publish("s", "a")
		amqp.wantAcks(1)
		amqp.consume("s", "c", 1)
		publisher.declare(1, "", "s")
		consumer.subscribe(1, "s", wire.OffsetSpec{Type: wire.OffsetNext}, 1)
		h.suffers(20, broker.Obstacles{Stuck: []chunk.Incarnation{s}})
		publisher.wantSentAway("s")
		publisher.wantPlaces("s", "here [other]")
		consumer.wantSilence()
		amqp.wantSilence()
	})
}

// A leader whose disk hangs can't even return the messages.
func TestStuck_closesAnUnansweredAMQPPublisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		p := h.openAMQP(t).confirming()
		h.replica(t, "s").hold()
		p.publish("s", "a")
		h.suffers(1, broker.Obstacles{Stuck: []chunk.Incarnation{s}})
		p.wantClose(amqp091.ConnectionForced, "its leader does not answer")
	})
}

// The connection is blocked by its unconfirmed bytes, and the client asks for the new leader on it.
func TestStuck_unblocksAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, func(c *broker.Config) { c.UnconfirmedBytes = 1 << 20 })
		p := h.openNamed(t, "p")
		p.declare(1, "", "s")
		h.replica(t, "s").hold()
		for id := range uint64(3) {
			p.publish(1, id, string(make([]byte, 600<<10)))
		}
		h.suffers(0, h.cutOff(s))
		p.wantSentAway("s")
		p.wantPlaces("s", "nobody [here]")
	})
}

// A stream that gets no confirms blocks the connection, and with it the publisher of a sound stream.
func TestHeld_namesAllStreamsOfABlockedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveShared(t, func(c *broker.Config) { c.UnconfirmedBytes = 1 << 20 })
		p, free := h.openNamed(t, "p"), h.openNamed(t, "free")
		p.create("sound")
		p.declare(1, "", "s")
		p.declare(2, "", "sound")
		free.create("elsewhere")
		free.declare(1, "", "elsewhere")
		h.replica(t, "s").hold()
		for id := range uint64(3) {
			p.publish(1, id, string(make([]byte, 600<<10)))
		}
		synctest.Wait()
		if held := h.broker.Held(time.Second); len(held) != 0 {
			t.Errorf("a short wait names %v", held)
		}
		time.Sleep(time.Second)
		if held := h.broker.Held(time.Second); len(held) != 2 {
			t.Errorf("got %v, want both streams of the connection", held)
		}
	})
}

// On the last living node, consumers come back and are sent away in turns, for as long as the others
// are dead. The locators' consumers must still get to read.
func TestCutOff_returnedConsumersKeepNoLocatorOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		h.suffers(0, h.cutOff(s))
		var consumers []*peer
		for i := range 6 {
			consumers = append(consumers, h.openNamed(t, fmt.Sprint("c", i)))
			consumers[i].subscribe(1, "s", wire.FromOffset(0), 1)
			h.suffers(10, h.cutOff(s))
		}
		locator := h.openNamed(t, "go-stream-locator")
		for i, want := range []string{"other []", "other []", "other [here]"} {
			consumers[i].wantSentAway("s")
			locator.wantPlaces("s", want)
			h.suffers(10, h.cutOff(s))
		}
	})
}

// A batch with an unknown outcome gets no error. Its MetadataUpdate must not wait for an election.
func TestPublisher_isToldWithoutANextLeader(t *testing.T) {
	for _, cause := range []error{replication.ErrNotLeader, replication.ErrStuck} {
		for _, forwarded := range []bool{false, true} {
			inTime(t, fmt.Sprint(cause, forwarded), func(t *testing.T) {
				n := serveTwo(t, nil)
				n.created(t, "s")
				at := n.leader
				if forwarded {
					at = n.server
				}
				p := at.openNamed(t, "p")
				p.declare(1, "r", "s")
				n.replica(t, "s").fail(cause)
				p.publish(1, 1, "a")
				sent := time.Now()
				p.wantSentAway("s")
				if waited := time.Since(sent); waited > 5*time.Second {
					t.Errorf("it waited %v", waited)
				}
			})
		}
	}
}

func TestBehind_metadataLeavesTheFollowerOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		p := h.openNamed(t, "p")
		h.suffers(0, broker.Obstacles{Behind: replication.Behind{"other": {s}}})
		p.wantPlaces("s", "here []")
		h.suffers(0, broker.Obstacles{Behind: replication.Behind{"other": {s + 1}, "third": {s}}})
		p.wantPlaces("s", "here [other]")
	})
}

func TestBehind_consumersLeaveAfterTheLastChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		p, consumer := h.openNamed(t, "p"), h.openNamed(t, "c")
		p.declare(1, "", "s")
		for id := range uint64(2) {
			p.publish(1, id, "message")
			p.wantConfirms(1, id, 1)
		}
		behind := broker.Obstacles{Behind: replication.Behind{nodeName: {s}}}
		consumer.subscribe(1, "s", wire.FromOffset(0), 1)
		consumer.wantDeliver()
		h.suffers(0, behind)
		consumer.wantSilence()

		consumer.send(&wire.Credit{SubscriptionID: 1, Credit: 1})
		consumer.wantDeliver()
		h.suffers(0, behind)
		consumer.wantSentAway("s")
		if code := consumer.subscribe(1, "s", wire.FromOffset(0), 0); code != wire.CodeOK {
			t.Errorf("the id is not free: %v", code)
		}
		p.wantSilence()
	})
}

// Libraries take basic.cancel as final. They recover from a closed connection.
func TestAMQP_consumerIsClosedAndNotCancelled(t *testing.T) {
	behind := func(s chunk.Incarnation) broker.Obstacles {
		return broker.Obstacles{Behind: replication.Behind{nodeName: {s}}}
	}
	for _, row := range []struct {
		name  string
		fault func(*testing.T, *server, chunk.Incarnation, *amqpPeer)
		text  string
	}{
		{"the follower stays behind", func(_ *testing.T, h *server, s chunk.Incarnation, p *amqpPeer) {
			h.suffers(7, behind(s))
			p.wantSilence()
			h.suffers(1, behind(s))
		}, "no replica that follows"},
		{"it catches up in time, and falls behind again", func(_ *testing.T, h *server, s chunk.Incarnation, p *amqpPeer) {
			h.suffers(7, behind(s))
			h.suffers(20, broker.Obstacles{})
			p.publish("s", "a")
			for range 2 { // the ack and the delivery come in any order
				if frame := p.frame(amqp091.FrameMethod); amqp091.IDOf(frame.Payload).String() == "basic.deliver" {
					p.content()
				}
			}
			h.suffers(5, behind(s))
			p.send(1, &amqp091.BasicAck{DeliveryTag: 1}) // so it is still at work
			h.suffers(7, behind(s))
			p.wantSilence()
			h.suffers(1, behind(s))
		}, "no replica that follows"},
		{"the node is cut off", func(_ *testing.T, h *server, s chunk.Incarnation, _ *amqpPeer) { h.suffers(8, h.cutOff(s)) }, "no replica that follows"},
		{"the replica moves away", func(t *testing.T, h *server, _ chunk.Incarnation, _ *amqpPeer) {
			h.depose(t, "s")
			h.electOther(t, "s", "other")
			h.takeAway(t, "s", nodeName)
		}, "reaches no replica"},
		{"the log fails", func(t *testing.T, h *server, _ chunk.Incarnation, _ *amqpPeer) {
			if err := h.replica(t, "s").log.Close(); err != nil {
				t.Fatal(err)
			}
			h.replica(t, "s").advance()
		}, "can't read it"},
	} {
		inTime(t, row.name, func(t *testing.T) {
			h, s := serveShared(t, nil)
			p := h.openAMQP(t).confirming()
			p.consume("s", "c", 5)
			row.fault(t, h, s, p)
			p.wantClose(amqp091.ConnectionForced, row.text)
		})
	}
}

func TestCutOff_overAMQP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s := serveShared(t, nil)
		publisher, reading := h.openAMQP(t).confirming(), h.openAMQP(t)
		publisher.publish("s", "a", "b")
		publisher.wantAcks(2)
		reading.consume("s", "c", 1, "x-stream-offset", "first")
		reading.wantDeliveries("0:a")
		h.suffers(8, h.cutOff(s))
		publisher.wantClose(amqp091.ConnectionForced, `try another node for stream "s"`)
		reading.wantSilence() // it has not read all

		returned := h.openAMQP(t)
		returned.consume("s", "c", 5, "x-stream-offset", "first")
		returned.wantDeliveries("0:a", "1:b")
		h.suffers(58, h.cutOff(s))
		returned.wantSilence()
		h.suffers(2, h.cutOff(s))
		returned.wantClose(amqp091.ConnectionForced, "no replica that follows")
	})
}

// Waiting for an election is useless while the leader lives, and only this node can't reach it.
func TestPublisher_isRefusedAtOnceBesideABrokenLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		p := n.openNamed(t, "p")
		n.wire.cut()
		n.suffers(0, broker.Obstacles{Unreached: []string{nodeName}, Stale: true})
		asked := time.Now()
		if code := p.declare(1, "", "s"); code != wire.CodeStreamNotAvailable || time.Since(asked) > 0 {
			t.Errorf("got %v after %v, want a refusal at once", code, time.Since(asked))
		}
	})
}

// A node that has long reached no replica has nothing to wait for.
func TestUnreached_refusesAtOnce(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		n, replicas := m.nodes["n4"], []string{"n1", "n2", "n3"}
		p := n.openNamed(t, "p")
		m.cut("n4", replicas...)
		n.suffers(0, broker.Obstacles{Unreached: replicas})
		for name, ask := range map[string]func() wire.ResponseCode{
			"subscribe": func() wire.ResponseCode { return p.subscribe(1, "s", first, 1) },
			"declare":   func() wire.ResponseCode { return p.declare(1, "", "s") },
			"stats":     func() wire.ResponseCode { return codeIn(p.ask(&wire.StreamStats{Correlation: p.next(), Stream: "s"})) },
			"offset": func() wire.ResponseCode {
				return codeIn(p.ask(&wire.QueryOffset{Correlation: p.next(), Reference: "r", Stream: "s"}))
			},
		} {
			asked := time.Now()
			if code := ask(); code != wire.CodeStreamNotAvailable || time.Since(asked) > 0 {
				t.Errorf("%s: got %v after %v, want a refusal at once", name, code, time.Since(asked))
			}
		}
		m.heal()
		if code := p.subscribe(1, "s", first, 1); code != wire.CodeOK {
			t.Errorf("got %v although the links are back", code)
		}
	})
}

// The join would wait for the metadata, and a client that has given up by then leaves a member without a handler.
func TestService_cutOffNodeRefusesAJoin(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		n := m.nodes["n2"]
		p := n.open(t)
		n.broker.SetObstacles(broker.Obstacles{Stale: true, Unreached: []string{"n1", "n3"}})
		if code := p.subscribe(0, "s", first, 1, "single-active-consumer", "true", "name", "app"); code != wire.CodeStreamNotAvailable {
			t.Fatalf("the join gets %s", code)
		}
		n.broker.SetObstacles(broker.Obstacles{})
		p.join(0, "s")
	})
}
