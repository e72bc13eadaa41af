package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire/amqp091"
)

func wantAck(p *amqpPeer, tag uint64, multiple bool) {
	p.t.Helper()
	if got := want[*amqp091.BasicAck](p); *got != (amqp091.BasicAck{DeliveryTag: tag, Multiple: multiple}) {
		p.t.Fatalf("got %+v, want tag %d and multiple %v", got, tag, multiple)
	}
}

func wantNack(p *amqpPeer, tag uint64) {
	p.t.Helper()
	if got := want[*amqp091.BasicNack](p); got.DeliveryTag != tag {
		p.t.Fatalf("got %+v, want tag %d", got, tag)
	}
}

// wantStored wants a stream to hold exactly these messages.
func (h *server) wantStored(t *testing.T, stream string, messages ...string) {
	t.Helper()
	p := h.openAMQP(t)
	p.consume(stream, "c", 1000, "x-stream-offset", "first")
	p.wantDeliveries(messages...)
	p.Close()
}

func TestAMQP_adjacentMessagesShareABatchAndAnAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t)
		p.declare("s")
		p.publish("s", "unnumbered")
		p.confirming().wantSilence()
		before, _ := h.replica(t, "s").Committed()
		p.publish("s", "a", "", "c")
		wantAck(p, 3, true)
		if after, _ := h.replica(t, "s").Committed(); after != before+1 {
			t.Errorf("three messages made %d chunks", after-before)
		}
		h.wantStored(t, "s", "0:unnumbered", "1:a", "2:", "3:c")
	})
}

func TestAMQP_confirmWaitsForEveryStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		for _, name := range []string{"s", "t"} {
			p.declare(name)
			p.send(1, &amqp091.QueueBind{Exchange: "amq.topic", RoutingKey: "#", NoWait: true}, &amqp091.QueueBind{Exchange: "amq.topic", RoutingKey: "a.*"})
			want[*amqp091.QueueBindOK](p)
		}
		both := outgoing{exchange: "amq.topic", key: "a.b", body: "both"}.on(1)
		h.replica(t, "t").hold()
		p.write(both)
		p.publish("s", "later")
		p.wantSilence()
		h.replica(t, "t").commit()
		wantAck(p, 2, true)
		h.wantStored(t, "s", "0:both", "1:later")

		h.replica(t, "t").failOnce(replication.ErrBacklog)
		p.write(append(both, outgoing{key: "s"}.on(1)...))
		wantNack(p, 3)
		wantAck(p, 4, false)
	})
}

func TestAMQP_messagesWithoutARoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		p.publish("none", "dropped")
		wantAck(p, 1, false)
		body := strings.Repeat("b", 200<<10)
		p.write(outgoing{exchange: "amq.direct", key: "k", body: body, mandatory: true, properties: amqp091.Properties{MessageID: []byte("id")}}.on(1))
		if back, m := want[*amqp091.BasicReturn](p), p.content(); back.Code != 312 || string(back.RoutingKey) != "k" || m.body != body || string(m.properties.MessageID) != "id" {
			t.Errorf("returned: %+v with %d bytes and %+v", back, len(m.body), m.properties)
		}
		wantAck(p, 2, false)

		h.setContact(time.Minute) // the stream may exist by now
		p.publish("none", "doubtful")
		wantNack(p, 3)
	})
}

func TestAMQP_framesOfChannelsInterleave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t)
		p.declare("s")
		p.openChannel(2)
		head := amqp091.AppendHeader(methods(2, &amqp091.BasicPublish{RoutingKey: []byte("s")}), 2, 4, &amqp091.Properties{Type: []byte("two")})
		p.write(amqp091.AppendBody(head, 2, []byte("ab"), 4096))
		p.wantSilence()
		p.publish("s", "between")
		p.write(amqp091.AppendBody(nil, 2, []byte("cd"), 4096))
		h.wantStored(t, "s", "0:between", "1:abcd")
	})
}

// A node holds messages in order while their stream has no leader, and other streams go on. If no
// leader comes, the publisher gets a nack.
func TestAMQP_holdsMessagesDuringAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		n.created(t, "other")
		p := n.openAMQP(t).confirming()
		p.publish("s", "a")
		wantAck(p, 1, false)

		n.depose(t, "s")
		p.publish("s", "b")
		p.wantSilence()
		p.publish("s", "c")
		p.publish("other", "goes on")
		n.leader.wantStored(t, "other", "0:goes on")
		time.Sleep(10 * time.Second)
		n.elect(t, "s")
		p.wantAcks(4)
		n.leader.wantStored(t, "s", "0:a", "1:b", "2:c")

		n.depose(t, "s") // and no leader comes
		p.publish("s", "d")
		wantNack(p, 5)
	})
}

func TestAMQP_brokenLinkFailsOnlyWhatWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		p := n.openAMQP(t).confirming()
		p.publish("s", "a")
		wantAck(p, 1, false)
		n.wire.hold()
		p.publish("s", "unknown")
		p.wantSilence()
		n.wire.cut()
		wantNack(p, 2)
		p.publish("s", "held")
		p.wantSilence()
		n.wire.mend()
		wantAck(p, 3, false)

		n.wire.mu.Lock()
		n.wire.open = false // before the broker hears of it
		n.wire.mu.Unlock()
		p.publish("s", "unsent")
		p.wantSilence()
		n.wire.mend()
		wantAck(p, 4, false)
		n.leader.wantStored(t, "s", "0:a", "1:unknown", "2:held", "3:unsent")
	})
}

// TestAMQP_handoverLosesNothing: the old leader returns what it has not written, after later messages have come.
func TestAMQP_handoverLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		p := n.openAMQP(t).confirming()
		p.publish("s", "a")
		wantAck(p, 1, false)
		n.replica(t, "s").failOnce(replication.ErrNotLeader)
		p.publish("s", "returned")
		wantAck(p, 2, false)

		n.leader.broker.SetDiskAlarm(true)
		p.publish("s", "waits there")
		p.wantSilence()
		n.depose(t, "s")
		p.publish("s", "waits here")
		p.wantSilence()
		n.leader.broker.SetDiskAlarm(false)
		n.elect(t, "s")
		p.wantAcks(4)
		n.leader.wantStored(t, "s", "0:a", "1:returned", "2:waits there", "3:waits here")
	})
}

func TestAMQP_closeWaitsForHeldMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t)
		p.declare("s")
		h.depose(t, "s")
		p.write(slices.Concat(outgoing{key: "s", body: "a"}.on(1), methods(0, &amqp091.ConnectionClose{})))
		p.wantSilence()
		h.elect(t, "s")
		want[*amqp091.ConnectionCloseOK](p)
		h.wantStored(t, "s", "0:a")
	})
}

func TestAMQP_mirrorRefusesMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		p.declare("s")
		h.depose(t, "s")
		p.publish("s", "held")
		p.wantSilence()
		stream, _ := h.View().Stream("/", "s")
		h.do(t, &catalog.ChangeMirror{Stream: stream.Incarnation, Step: catalog.MirrorDemote})
		h.elect(t, "s")
		demoted := time.Now()
		wantNack(p, 1)
		if time.Since(demoted) > time.Second {
			t.Errorf("the held message fails after %s", time.Since(demoted))
		}
		p.publish("s", "late")
		p.wantException(403, "is a mirror")
		h.wantStored(t, "s")
	})
}

func TestAMQP_alarmBlocksPublishers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		p.declare("s")
		for i, alarm := range []struct {
			reason string
			set    func(bool)
		}{{"memory", func(on bool) { h.broker.SetAlarm("memory", on) }}, {"low on disk", h.broker.SetDiskAlarm}} {
			alarm.set(true)
			p.publish("s", "a")
			if got := want[*amqp091.ConnectionBlocked](p); got.Reason != alarm.reason {
				t.Errorf("blocked for %q", got.Reason)
			}
			p.wantSilence()
			h.wantStored(t, "s", []string{"0:a"}[:i]...) // consumers go on
			alarm.set(false)
			want[*amqp091.ConnectionUnblocked](p)
			wantAck(p, uint64(i+1), false)
		}
	})
}

func TestAMQP_alarmOnTheLeadersNodeLosesNothing(t *testing.T) {
	for name, before := range map[string]int{"before the first message": 0, "between two messages": 1} {
		inTime(t, name, func(t *testing.T) {
			n := serveTwo(t, nil)
			n.created(t, "s")
			n.wire.keepDeadlines()
			p := n.openAMQP(t)
			var wanted []string
			for i := range 200 { // more frames than may be on their way
				if i == before {
					n.leader.broker.SetDiskAlarm(true)
				}
				p.publish("s", "m")
				synctest.Wait()
				wanted = append(wanted, fmt.Sprint(i, ":m"))
			}
			time.Sleep(2 * time.Minute)
			n.leader.broker.SetDiskAlarm(false)
			p.send(0, &amqp091.ConnectionClose{})
			want[*amqp091.ConnectionCloseOK](p)
			n.leader.wantStored(t, "s", wanted...)
		})
	}
}

func TestAMQP_stalledStreamLetsTheConnectionGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		n.created(t, "other")
		p := n.openAMQP(t).confirming()
		n.replica(t, "s").hold()
		var wanted []string
		for i := range 200 { // more frames than may be on their way
			p.publish("s", fmt.Sprint(i))
			synctest.Wait()
			wanted = append(wanted, fmt.Sprint(i, ":", i))
		}
		p.publish("other", "goes on")
		n.leader.wantStored(t, "other", "0:goes on")
		n.replica(t, "s").commit()
		p.wantAcks(201)
		n.leader.wantStored(t, "s", wanted...)
	})
}

func TestAMQP_closedConnectionWaitsForABusyLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		p := n.openAMQP(t).confirming()
		p.publish("s", "a")
		wantAck(p, 1, false)
		n.wire.refuse(3)
		p.publish("s", "b")
		synctest.Wait()
		n.broker.CloseConnection(n.broker.Connections()[0].Name, "closed by admin")
		wantAck(p, 2, false)
	})
}

func TestAMQP_nodeThatCannotCatchUpAcksNoUnroutedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		h.lag(vhost("other"))
		for tag := range uint64(2) {
			p.publish("new", "a")
			wantNack(p, tag+1)
		}
		h.catchesUp(t)
		time.Sleep(time.Minute)
		p.publish("new", "a")
		wantAck(p, 3, false)
	})
}

func TestAMQP_closeTellsOfLostMessages(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *server){
		"refused":      func(t *testing.T, h *server) { h.replica(t, "s").failOnce(replication.ErrBacklog) },
		"still held":   func(t *testing.T, h *server) { h.depose(t, "s") },
		"uncommitted":  func(t *testing.T, h *server) { h.replica(t, "s").hold() },
		"route unsure": func(t *testing.T, h *server) { _ = h.DeleteStream(t.Context(), "/", "s", false); h.lag(vhost("other")) },
	} {
		inTime(t, name, func(t *testing.T) {
			h := serve(t, nil)
			p := h.openAMQP(t)
			p.declare("s")
			lose(t, h)
			p.publish("s", "a")
			p.send(0, &amqp091.ConnectionClose{})
			p.wantClose(amqp091.InternalError, "may be lost")
		})
	}
	inTime(t, "a nack has told it already", func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		p.declare("s")
		h.replica(t, "s").failOnce(replication.ErrBacklog)
		p.publish("s", "a")
		wantNack(p, 1)
		p.send(0, &amqp091.ConnectionClose{})
		want[*amqp091.ConnectionCloseOK](p)
	})
}

func TestAMQP_frameMaxBoundsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, func(c *broker.Config) { c.FrameMax = 4096 }).openAMQP(t)
		p.publish("s", strings.Repeat("m", 4097))
		p.wantException(406, "limit of 4096")
	})
}
