package broker_test

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire/amqp091"
)

func TestAMQP_handshake(t *testing.T) {
	const guest = "\x00guest\x00guest"
	inTime(t, "another protocol gets the header", func(t *testing.T) {
		h := serve(t, nil)
		for _, header := range []string{"AMQP\x03\x01\x00\x00", "GET /", "\x00"} {
			p := h.dialAMQP(t)
			p.write([]byte(header))
			if got, err := io.ReadAll(p); err != nil || string(got) != amqp091.ProtocolHeader {
				t.Errorf("%q is answered by %q, %v", header, got, err)
			}
		}
	})
	inTime(t, "the server names its version", func(t *testing.T) {
		start := serve(t, nil).dialAMQP(t).logIn("AMQPLAIN", string(table("LOGIN", "guest", "PASSWORD", "guest")))
		version, _ := start.Properties.Get("version")
		capabilities, _ := start.Properties.Get("capabilities")
		if _, confirms := capabilities.Table().Get("publisher_confirms"); len(version.Data) == 0 || !confirms {
			t.Errorf("the server's properties are %q", start.Properties)
		}
	})
	inTime(t, "a wrong password is refused late", func(t *testing.T) {
		h := serve(t, func(c *broker.Config) { c.FailedLoginDelay = 3 * time.Second })
		p, began := h.dialAMQP(t), time.Now()
		p.logIn("PLAIN", "\x00guest\x00wrong")
		p.wantClose(amqp091.AccessRefused, "login was refused")
		if took, failed := time.Since(began), h.broker.Stats().FailedLogins; took < 3*time.Second || failed != 1 {
			t.Errorf("the refusal took %s, and %d logins count as failed", took, failed)
		}
	})
	inTime(t, "bad limits and a foreign virtual host are refused", func(t *testing.T) {
		h := serve(t, nil)
		for text, tune := range map[string]amqp091.ConnectionTuneOK{"channel_max": {ChannelMax: 2048}, "frame_max": {FrameMax: 100}, "virtual host": {}} {
			p := h.dialAMQP(t)
			p.logIn("PLAIN", guest)
			p.enter(&tune, "other")
			p.wantClose(amqp091.NotAllowed, text)
		}
	})
	inTime(t, "a channel can't come before the login", func(t *testing.T) {
		p := serve(t, nil).dialAMQP(t)
		p.write([]byte(amqp091.ProtocolHeader))
		want[*amqp091.ConnectionStart](p)
		p.send(0, &amqp091.ConnectionOpen{VirtualHost: "/"})
		p.wantClose(amqp091.CommandInvalid, "connection.start-ok")
	})
	inTime(t, "heartbeats come, and a silent client is dropped", func(t *testing.T) {
		p := serve(t, nil).dialAMQP(t)
		p.logIn("PLAIN", guest)
		p.enter(&amqp091.ConnectionTuneOK{Heartbeat: 2}, "/")
		want[*amqp091.ConnectionOpenOK](p)
		began, beats := time.Now(), 0
		for _, err := p.frameWithin(waitTimeout); err == nil; _, err = p.frameWithin(waitTimeout) {
			beats++
		}
		if took := time.Since(began); beats < 2 || took != 5*time.Second {
			t.Errorf("%d heartbeats came in %s", beats, took)
		}
	})
	inTime(t, "update-secret checks the secret", func(t *testing.T) {
		p := serve(t, nil).openAMQP(t)
		p.send(0, &amqp091.ConnectionUpdateSecret{Secret: []byte("guest")})
		want[*amqp091.ConnectionUpdateSecretOK](p)
		p.send(0, &amqp091.ConnectionUpdateSecret{Secret: []byte("wrong")})
		p.wantClose(amqp091.NotAllowed, "login was refused")
	})
}

// Each wrong use of AMQP gets its exception code, with a text that names the cause.
func TestAMQP_exceptions(t *testing.T) {
	qos := &amqp091.BasicQos{PrefetchCount: 1}
	consume := func(arguments ...any) []byte {
		return methods(1, &amqp091.BasicConsume{Queue: "s", Arguments: table(arguments...)})
	}
	publish := methods(1, &amqp091.BasicPublish{RoutingKey: []byte("s")})
	header := func(size uint64) []byte {
		return amqp091.AppendHeader(slices.Clone(publish), 1, size, &amqp091.Properties{})
	}
	for _, row := range []struct {
		frames []byte
		code   amqp091.Code
		text   string
	}{
		{methods(1, &amqp091.QueueDeclare{Queue: "q", Durable: true}), 406, "only streams"},
		{methods(1, &amqp091.QueueDeclare{Exclusive: true}), 406, "only streams"},
		{methods(1, &amqp091.QueueDeclare{Queue: "q", Arguments: table("x-queue-type", "stream")}), 406, "durable"},
		{methods(1, streamQueue("s", "x-max-age", "1h")), 406, "max-age"},
		{methods(1, &amqp091.QueueDeclare{Queue: "q", Passive: true}), 404, "no queue 'q'"},
		{methods(1, &amqp091.QueueDeclare{Queue: strings.Repeat("ü", 127), Passive: true}), 404, "üü"},
		{methods(1, &amqp091.ExchangeDeclare{Exchange: "x", Kind: "headers"}), 406, "headers"},
		{methods(1, &amqp091.ExchangeDeclare{Exchange: "x", Passive: true}), 404, "no exchange 'x'"},
		{methods(1, &amqp091.QueueBind{Queue: "s", Exchange: "x"}), 404, "no exchange 'x'"},
		{outgoing{exchange: "x"}.on(1), 404, "no exchange 'x'"},
		{outgoing{key: "s", properties: amqp091.Properties{UserID: []byte("boss")}}.on(1), 406, "user_id"},
		{outgoing{key: "s", properties: amqp091.Properties{Headers: table("x-stream-filter-value", strings.Repeat("f", 1<<15))}}.on(1), 406, "filter"},
		{header(16<<20 + 1), 406, "larger than"},
		{methods(1, &amqp091.BasicConsume{Queue: "q"}), 404, "no queue 'q'"},
		{methods(1, &amqp091.BasicConsume{Queue: "amq.rabbitmq.reply-to"}), 406, "reply-to"},
		{consume("x-stream-offset", "yesterday"), 406, "x-stream-offset"},
		{consume("x-stream-offset", "soon"), 406, "x-stream-offset"},
		{consume(offsetReference, ""), 406, "1 to 255 bytes"},
		{consume(offsetReference, strings.Repeat("r", 256)), 406, "1 to 255 bytes"},
		{consume(offsetReference, 7), 406, "1 to 255 bytes"},
		{consume(offsetReference, "app", automaticTracking, false), 406, "can't be false"},
		{consume("x-stream-filter", 7), 406, "x-stream-filter"},
		{consume("x-stream-filter", listValue(slices.Repeat([]amqp091.Value{amqp091.Text("f")}, 1025)...)), 406, "1024 strings"},
		{consume("x-stream-match-unfiltered", 7), 406, "boolean"},
		{consume("x-stream-automatic-offset-tracking", true), 406, "consumer tag"},
		{methods(1, &amqp091.BasicAck{DeliveryTag: 1}), 406, "unknown delivery tag 1"},
		{methods(1, &amqp091.BasicConsume{Queue: "s", NoAck: true}), 540, "automatic"},
		{methods(1, &amqp091.ChannelFlow{}), 540, "active=false"},
		{methods(1, &amqp091.BasicRecover{}), 540, "requeue=false"},
		{methods(1, &amqp091.BasicQos{PrefetchSize: 1}), 540, "size"},
		{methods(1, &amqp091.BasicGet{Queue: "s"}), 540, "basic.get"},
		{methods(1, &amqp091.QueuePurge{Queue: "s"}), 540, "queue.purge"},
		{methods(1, &amqp091.TxSelect{}), 540, "tx.select"},
		{methods(1, &amqp091.BasicPublish{Immediate: true}), 540, "immediate"},
		{amqp091.AppendFrame(nil, amqp091.FrameMethod, 1, []byte{0, 99, 0, 1}), 540, "class 99"},
		{methods(1, &amqp091.BasicConsume{Queue: "s", Tag: "t", NoWait: true}, &amqp091.BasicConsume{Queue: "s", Tag: "t"}), 530, "in use"},
		{methods(2048, &amqp091.ChannelOpen{}), 530, "2047"},
		{[]byte{1, 0, 1, 0xff, 0xff, 0xff, 0xff}, 501, "limit is 131072"},
		{[]byte{8, 0, 0, 0, 0, 0, 0, 0}, 501, "end marker"},
		{amqp091.AppendBody(header(1), 1, []byte("ab"), 4096), 501, "longer"},
		{amqp091.AppendFrame(nil, amqp091.FrameMethod, 1, []byte{0, 60, 0, 80}), 502, "basic.ack"},
		{amqp091.AppendFrame(slices.Clone(publish), amqp091.FrameHeader, 1, nil), 502, "header"},
		{methods(0, qos), 503, "channel 0"},
		{methods(1, &amqp091.BasicQosOK{}), 503, "basic.qos-ok"},
		{methods(2, qos), 504, "not open"},
		{methods(1, &amqp091.ChannelOpen{}), 504, "open already"},
		{amqp091.AppendBody(nil, 1, []byte("a"), 4096), 505, "out of turn"},
		{append(header(1), publish...), 505, "within a message"},
	} {
		inTime(t, row.text, func(t *testing.T) {
			p := serve(t, nil).openAMQP(t)
			p.declare("s")
			p.send(1, qos)
			want[*amqp091.BasicQosOK](p)
			p.write(row.frames)
			p.wantException(row.code, row.text)
			if row.code.ClosesChannel() { // the new channel has no prefetch count
				p.write(consume())
				p.wantException(406, "prefetch count")
			}
		})
	}
}

func TestAMQP_declaresAndDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		p.declare("s", "x-max-length-bytes", 1_000_000)
		p.publish("s", "a", "b")
		p.wantAcks(2)
		if got := p.declare("s", "x-max-length-bytes", amqp091.Number(amqp091.Int64, 1_000_000)); got.Messages != 2 {
			t.Errorf("declared again: %+v", got)
		}
		p.send(1,
			&amqp091.QueueDeclare{Queue: "amq.rabbitmq.reply-to", NoWait: true},
			&amqp091.ExchangeDeclare{Exchange: "x", Kind: "direct", Durable: true, NoWait: true},
			&amqp091.QueueBind{Exchange: "x", NoWait: true}, // the last queue, with its name as the key
			&amqp091.QueueDelete{Queue: "none", NoWait: true},
			&amqp091.ExchangeDelete{Exchange: "none", NoWait: true},
			&amqp091.QueueDelete{Queue: "s", IfEmpty: true})
		p.wantException(406, "not empty")
		if x, ok := h.View().Exchange("/", "x"); !ok || x.Index("s", "s") != 0 || h.View().StreamCount() != 1 {
			t.Fatalf("the exchange is %+v, beside %d streams", x, h.View().StreamCount())
		}
		consumer := h.openAMQP(t)
		consumer.consume("s", "c", 1)
		p.send(1, &amqp091.QueueDelete{Queue: "s", IfUnused: true})
		p.wantException(406, "in use")
		p.send(1, &amqp091.QueueDelete{Queue: "s"})
		if got := want[*amqp091.QueueDeleteOK](p); got.Messages != 2 {
			t.Errorf("deleted: %+v", got)
		}
		if got := want[*amqp091.BasicCancel](consumer); got.Tag != "c" {
			t.Errorf("cancelled: %+v", got)
		}
	})
}

func TestAMQP_rights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		h.openAMQP(t).declare("s")
		h.addUser(t, "app", "app")
		h.permit(t, "app", "/", "", "^amq.default$", "^s$")
		p := h.dialAMQP(t).openAs("app")
		p.send(1, streamQueue("s"))
		p.wantException(403, "configure")
		p.write(outgoing{exchange: "amq.direct"}.on(1))
		p.wantException(403, "write")
		p.confirming().publish("s", "a")
		p.wantAcks(1)
		p.consume("s", "c", 1)

		h.permit(t, "app", "/", "", "", "")
		want[*amqp091.BasicCancel](p)
		p.publish("s", "b")
		p.wantException(403, "amq.default")
		p.send(1, &amqp091.BasicConsume{Queue: "s"})
		p.wantException(403, "read")

		h.do(t, deleteUser("app"))
		p.wantClose(amqp091.ConnectionForced, "no longer")
	})
}

func TestAMQP_quotas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		for _, limit := range []string{catalog.MaxConnections, catalog.MaxChannels} {
			h.do(t, &catalog.LimitUser{Name: "guest", Limits: []catalog.Limit{{Name: limit, Most: 2}}})
		}
		h.open(t) // a stream client counts too
		p := h.openAMQP(t)
		third := h.dialAMQP(t)
		third.logIn("PLAIN", "\x00guest\x00guest")
		third.enter(&amqp091.ConnectionTuneOK{}, "/")
		third.wantClose(amqp091.NotAllowed, "max-connections")
		for range 2 { // a closed channel frees its place
			p.openChannel(2)
			p.send(2, &amqp091.ChannelClose{})
			want[*amqp091.ChannelCloseOK](p)
		}
		p.openChannel(2)
		p.send(3, &amqp091.ChannelOpen{})
		p.wantClose(amqp091.NotAllowed, "AMQP channels (max-channels)")
		h.openAMQP(t).openChannel(2)
	})
}

func TestAMQP_operatorsSeeAndCloseIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		p.declare("s")
		p.publish("s", "a", "b", "c")
		p.wantAcks(3)
		p.consume("s", "tag", 1, "x-stream-offset", "first")
		p.wantDeliveries("0:a")
		c := h.broker.Connections()[0]
		if c.Protocol != broker.ProtocolAMQP || c.Channels != 1 || c.Properties["connection_name"] != "peer" ||
			c.Publishers[0] != (broker.Publisher{Stream: "s", Published: 3, Confirmed: 3}) ||
			c.Consumers[0].Lag != 2 || c.Consumers[0].Properties["name"] != "tag" {
			t.Errorf("operators see %+v", c)
		}
		if s := h.broker.Stats(); s.Published != 3 || s.Confirmed != 3 || s.Delivered != 1 || s.Publishers != 1 || s.Consumers != 1 {
			t.Errorf("the stats are %+v", s)
		}
		if !h.broker.CloseConnection(c.Name, "closed by admin") || len(h.broker.Connections()) != 0 {
			t.Error("the connection is still listed")
		}
		p.wantClose(amqp091.ConnectionForced, "closed by admin")
		p.Close()
		wantSettled(t, "nothing is left", func() bool {
			s := h.broker.Stats()
			return s.Connections+s.Publishers+s.Consumers+h.replica(t, "s").watched() == 0
		})
	})
}

func TestAMQP_stopSendsConfirmsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t).confirming()
		p.declare("s")
		h.replica(t, "s").hold()
		p.publish("s", "a")
		synctest.Wait()
		go h.broker.Close(context.Background())
		p.wantSilence()
		h.replica(t, "s").commit()
		p.wantAcks(1)
		p.wantClose(amqp091.ConnectionForced, "the node stops")
	})
}

// TestAMQP_hostileClients: each client gets a refusal or holds bounded memory, while a healthy one goes on.
func TestAMQP_hostileClients(t *testing.T) {
	const memoryMax = 8 << 20
	const reservedMax = 1 << 20 // for one message, beside the budget
	large := strings.Repeat("m", 100<<10)
	for name, misbehave := range map[string]func(*testing.T, *server, func()){
		"half a frame": func(t *testing.T, h *server, check func()) {
			p := h.openAMQP(t)
			p.write(outgoing{key: "s", body: large}.on(1)[:50<<10])
			check()
			time.Sleep(broker.Defaults().PartialFrameTimeout)
			p.wantEnd()
		},
		"half a message on each of 2,047 channels": func(t *testing.T, h *server, check func()) {
			p, last := h.openAMQP(t), uint16(2047)
			for id := uint16(2); id <= last; id++ {
				p.openChannel(id)
			}
			var err error
			for id := uint16(1); id <= last && err == nil; id++ {
				b := amqp091.AppendHeader(methods(id, &amqp091.BasicPublish{}), id, 1<<20, &amqp091.Properties{})
				_, err = p.Write(amqp091.AppendBody(b, id, []byte(large), 128<<10))
				check()
			}
			if err == nil {
				t.Error("the node has taken 200 MB")
			}
		},
		"a consumer on each of 2,047 channels that never acks": func(t *testing.T, h *server, check func()) {
			p := h.openAMQP(t).confirming()
			p.declare("full")
			p.publish("full", "a", "b")
			p.wantAcks(2)
			for id := uint16(2); id <= 2047; id++ {
				p.openChannel(id)
				p.send(id, &amqp091.BasicQos{PrefetchCount: 1}, &amqp091.BasicConsume{Queue: "full", NoWait: true, Arguments: table("x-stream-offset", 0)})
				want[*amqp091.BasicQosOK](p)
				p.delivery()
			}
			check()
			p.consume("full", "last", 1)
			p.send(1, &amqp091.BasicConsume{Queue: "full"})
			p.wantException(406, "2047 consumers")
		},
		"consumers with large filters": func(t *testing.T, h *server, check func()) {
			filter := listValue(slices.Repeat([]amqp091.Value{amqp091.Text("f")}, 1024)...)
			consume := methods(1, &amqp091.BasicConsume{Queue: "s", NoWait: true, Arguments: table("x-stream-filter", filter)})
			p := h.openAMQP(t)
			_, _ = p.Write(append(methods(1, &amqp091.BasicQos{PrefetchCount: 1}), slices.Repeat(consume, 1000)...))
			check()
			if h.broker.Stats().Consumers > 0 {
				t.Error("the connection is still there")
			}
		},
		"a message that is too large": func(t *testing.T, h *server, check func()) {
			p := h.openAMQP(t)
			p.publish("s", strings.Repeat(large, 100))
			check()
			p.wantException(406, "larger than")
		},
		"a consumer that does not read": func(t *testing.T, h *server, check func()) {
			p := h.openAMQP(t).confirming()
			p.declare("full")
			p.publish("full", slices.Repeat([]string{large}, 100)...)
			p.wantAcks(100)
			p.consume("full", "c", 1000, "x-stream-offset", "first")
			check()
			time.Sleep(2 * broker.Defaults().BlockedSocketTimeout)
			if disconnected := h.broker.Stats().DisconnectedConsumers; disconnected != 1 {
				t.Errorf("%d connections were disconnected", disconnected)
			}
		},
		"a publisher that does not read its returns": func(t *testing.T, h *server, check func()) {
			p := h.openAMQP(t)
			p.SetWriteDeadline(time.Now().Add(time.Second))
			if _, err := p.Write(slices.Repeat(outgoing{body: large, mandatory: true}.on(1), 100)); err == nil {
				t.Error("the node has read it all")
			}
			check()
		},
	} {
		inTime(t, name, func(t *testing.T) {
			memory := admission.NewBudget(memoryMax)
			h := serve(t, func(c *broker.Config) { c.Memory = memory })
			healthy, sent := h.openAMQP(t).confirming(), uint64(0)
			healthy.declare("s")
			check := func() {
				sent++
				healthy.publish("s", "healthy")
				healthy.wantAcks(sent)
				synctest.Wait()
				if memory.Held() > memoryMax+reservedMax {
					t.Fatalf("the node holds %d bytes", memory.Held())
				}
			}
			misbehave(t, h, check)
			check()
			if err := h.broker.Close(t.Context()); err != nil || memory.Held() != 0 {
				t.Errorf("%d bytes are held after the end: %v", memory.Held(), err)
			}
		})
	}
}

// TestAMQP_budgetClosesTheHoarder: the hoarder keeps sending whole frames and small whole messages.
func TestAMQP_budgetClosesTheHoarder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, func(c *broker.Config) { c.Memory = admission.NewBudget(8 << 20) })
		consumer := h.openAMQP(t).confirming()
		consumer.declare("s")
		consumer.publish("s", make([]string, 250)...)
		consumer.wantAcks(250)
		consumer.consume("s", "c", 250, "x-stream-offset", "first")
		for range 250 {
			consumer.delivery()
		}
		time.Sleep(time.Hour)
		consumer.send(1, &amqp091.BasicAck{DeliveryTag: 1})

		hoarder, slow := h.openAMQP(t), h.openAMQP(t).confirming()
		for id := uint16(2); id < 200; id++ {
			hoarder.openChannel(id)
		}
		large := outgoing{body: strings.Repeat("m", 100<<10)}
		var err error
		for id := uint16(2); id < 200 && err == nil; id++ {
			if id == 40 {
				slow.write(large.on(1)[:50<<10])
				time.Sleep(time.Second)
			}
			b := amqp091.AppendHeader(methods(id, &amqp091.BasicPublish{}), id, 1<<20, &amqp091.Properties{})
			_, err = hoarder.Write(append(amqp091.AppendBody(b, id, []byte(large.body), 128<<10), outgoing{}.on(1)...))
			synctest.Wait()
		}
		if err == nil {
			t.Error("the hoarder is still there")
		}
		slow.write(large.on(1)[50<<10:])
		slow.wantAcks(1)
		consumer.cancel("c")
	})
}

// outrun is a directory in which another client creates each stream a moment earlier, without arguments.
type outrun struct{ *fakeNode }

func (d outrun) CreateStream(ctx context.Context, request broker.CreateStream) error {
	_ = d.fakeNode.CreateStream(ctx, broker.CreateStream{VHost: request.VHost, Name: request.Name})
	return catalog.ErrStreamExists
}

func TestAMQP_loserOfTwoDeclarationsComparesArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t, vfstest.NewMem(), "data")
		p := startBroker(t, outrun{node}, node, nil).openAMQP(t)
		p.declare("same")
		p.send(1, streamQueue("other", "x-max-age", "1h"))
		p.wantException(406, "max-age")
	})
}

func TestAMQP_connectionsShareCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		var all []*amqpPeer
		for range 10 {
			all = append(all, h.openAMQP(t))
		}
		var entries atomic.Int64
		h.mu.Lock()
		h.catchingUp = func() { entries.Add(1); time.Sleep(time.Millisecond) }
		h.mu.Unlock()
		for _, p := range all {
			p.send(1, &amqp091.QueueDeclare{Queue: "none", Passive: true})
			synctest.Wait()
		}
		for _, p := range all {
			p.wantException(404, "none")
		}
		if entries.Load() != 2 { // the first began before the other nine asked
			t.Errorf("the node has caught up %d times", entries.Load())
		}
	})
}

func TestAMQP_repeatedDeclarationCostsNoRaftEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.openAMQP(t)
		declare := func() {
			p.send(1, streamQueue("q"))
			p.send(1, &amqp091.ExchangeDeclare{Exchange: "x", Kind: "fanout"})
			p.send(1, &amqp091.QueueBind{Queue: "q", Exchange: "x"})
			want[*amqp091.QueueDeclareOK](p)
			want[*amqp091.ExchangeDeclareOK](p)
			want[*amqp091.QueueBindOK](p)
		}
		declare()
		h.mu.Lock()
		h.catchingUp = func() { t.Error("the node catches up") }
		h.mu.Unlock()
		declare()
	})
}

// FuzzAMQP: no bytes on an open connection crash the node, hang it, or leave memory behind.
func FuzzAMQP(f *testing.F) {
	f.Add(slices.Concat(
		methods(1, &amqp091.ConfirmSelect{}, &amqp091.BasicQos{PrefetchCount: 2},
			&amqp091.BasicConsume{Queue: "s", Tag: "t", Arguments: table("x-stream-offset", 0, "x-stream-automatic-offset-tracking", true)}),
		outgoing{key: "s", body: "a", properties: amqp091.Properties{Headers: table("x-stream-filter-value", "f")}}.on(1),
		outgoing{exchange: "amq.topic", mandatory: true}.on(1),
		methods(1, &amqp091.BasicAck{Multiple: true}, &amqp091.BasicCancel{Tag: "t"}, &amqp091.ChannelClose{}, &amqp091.ChannelOpen{})))
	f.Add(methods(1, streamQueue("q"), &amqp091.ExchangeDeclare{Exchange: "x", Kind: "topic"}, &amqp091.QueueBind{Exchange: "x"}, &amqp091.QueueDelete{}))
	f.Fuzz(func(t *testing.T, frames []byte) {
		synctest.Test(t, func(t *testing.T) {
			memory := admission.NewBudget(64 << 20)
			h := serve(t, func(c *broker.Config) { c.Memory = memory })
			p := h.openAMQP(t)
			p.declare("s")
			go io.Copy(io.Discard, p)
			for piece := range slices.Chunk(frames, 64) {
				_, _ = p.Write(piece)
				synctest.Wait()
			}
			if err := h.broker.Close(t.Context()); err != nil || memory.Held() != 0 {
				t.Errorf("%d bytes are held after the end: %v", memory.Held(), err)
			}
		})
	})
}
