package broker_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

var european, american = order("eu", 1), order("us", 1)

// The consumers read relayed chunks, and stop anywhere in a chunk or a sub-batch. The stream client then
// subscribes again or pauses until its chunk is dropped. The AMQP client resumes at its stored offset.
func TestExpression_resumesAfterEveryMatch(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		l := newRandomLog(t, 1, 200)
		for _, node := range []string{"n1", "n2", "n3"} {
			m.replica(node).store(l.chunks...)
		}
		matches := slices.DeleteFunc(l.orders, reading{exact: true}.leavesOut)
		p, c := m.nodes["n4"].openAs(t, "guest", "guest", &wire.Tune{}), m.nodes["n4"].openAMQP(t)
		var next uint64
		for _, o := range matches {
			p.SetDeadline(peerDeadline())
			p.subscribe(0, "s", wire.FromOffset(next), 1, "filter.0", inEurope)
			c.consume("s", "app", 1, "x-stream-offset", "first", "x-stream-filter", inEurope, automaticTracking, true)
			d, got := p.wantDeliver(), c.delivery()
			if d.first != uint64(o.Offset) || got.offset != int64(o.Offset) {
				t.Fatalf("got offset %d, and %d over AMQP, want %d", d.first, got.offset, o.Offset)
			}
			next = d.first + 1
			p.ask(&wire.Unsubscribe{Correlation: p.next()})
			c.cancel("app")
			c.send(1, &amqp091.BasicAck{DeliveryTag: got.tag})
			time.Sleep(time.Second)
		}
		p.subscribe(0, "s", first, 1, "filter.0", inEurope)
		for len(matches) > 0 {
			d := p.framesUntilSilence(3 * time.Second)[0]
			if d.Header.BaseOffset != matches[0].Offset {
				t.Fatalf("got offset %d after a pause, want %d", d.Header.BaseOffset, matches[0].Offset)
			}
			matches = matches[d.Header.Records:]
			p.send(&wire.Credit{Credit: 1})
		}
	})
}

func TestExpression_isRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.open(t)
		p.create("s")
		wantRefused := func(expression, reason string) {
			t.Helper()
			if code := p.subscribe(0, "s", first, 1, "filter.0", expression); code != wire.CodePreconditionFailed {
				t.Errorf("%s: %s", expression, code)
			}
			c := h.openAMQP(t)
			c.send(1, &amqp091.BasicQos{PrefetchCount: 1}, &amqp091.BasicConsume{Queue: "s", Arguments: table("x-stream-filter", expression)})
			want[*amqp091.BasicQosOK](c)
			c.wantException(amqp091.PreconditionFailed, reason)
		}
		wantRefused("x-sql:region = ", "the filter is refused")
		for _, mistyped := range []string{"x-sql:", "x-sql:order-id = 'a'", "X-SQL:paid", " x-sql:paid", "x-sql :paid"} {
			wantRefused(mistyped, "the filter is refused")
		}
		if code := p.subscribe(0, "s", first, 1, "filter.0", inEurope, "filter.1", inEurope); code != wire.CodePreconditionFailed {
			t.Errorf("two expressions: %s", code)
		}
	})
}

func TestExpression_passesOnWhatItCannotUnpack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, replica := serveStream(t, nil)
		match, unknown := chunk.AppendSimple(nil, european), chunk.AppendSubBatch(nil, chunk.CompressionUser, 3, 99, []byte("secret"))
		replica.store(chunk.Content{Entries: 3, Records: 5, Timestamp: 2000, Data: slices.Concat(match, unknown, match)})
		frames := h.open(t).readAll(first, 1, "filter.0", inEurope)
		if len(frames) != 3 || !bytes.Equal(frames[1].Data, unknown) || frames[2].Header.BaseOffset != 4 {
			t.Errorf("got %d frames, want the sub-batch between the two matches", len(frames))
		}
	})
}

// Skipped messages are no lag, and an idle or ended subscription keeps no chunk.
func TestExpression_positionAndMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := admission.NewBudget(smallBudget)
		h, replica := serveStream(t, func(c *broker.Config) { c.Memory = memory })
		replica.store(plainChunk(american, european, american, european, american), plainChunk(american))
		p := h.open(t)
		p.subscribe(0, "s", first, 0, "filter.0", inEurope)
		synctest.Wait()
		idle := memory.Held()
		for _, scan := range []tracking.Scan{{From: 2, To: 3}, {From: 4, To: 6}} {
			p.send(&wire.Credit{Credit: 1})
			p.framesUntilSilence(3 * time.Second)
			var got string
			for _, c := range h.broker.Connections() {
				for _, consumer := range c.Consumers {
					got = fmt.Sprint(consumer.Position.ReadTo, consumer.Position.Scan, memory.Held())
				}
			}
			if want := fmt.Sprint(scan.To, scan, idle); got != want {
				t.Errorf("position, scan and memory are %s, want %s", got, want)
			}
		}
	})
}

// A member starts at the offset that it answers, also inside a run of matches.
func TestExpression_inAGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, replica := serveStream(t, nil)
		replica.store(plainChunk(european, american, european, european, american))
		p := h.open(t)
		p.subscribe(0, "s", first, 9, "filter.0", inEurope, "single-active-consumer", "true", "name", "g")
		p.becomes(0, true, wire.FromOffset(3))
		if d := p.wantDeliver(); d.first != 3 || d.records != 1 {
			t.Errorf("got %d messages at offset %d", d.records, d.first)
		}
		p.wantSilence()
	})
}

// endlessLog has chunks without a match for ever. Each takes a millisecond of the writer's time.
type endlessLog struct{ content chunk.Content }

func (endlessLog) CaughtUp() bool { return false }
func (endlessLog) Rest()          {}

func (e endlessLog) Next(q *segstore.Demand) (v segstore.View, ok bool, err error) {
	time.Sleep(time.Millisecond)
	var b chunk.Builder
	b.AppendContent(&e.content)
	v.Head, v.Data, v.Header = b.Finish(&chunk.Meta{LSN: 1, Epoch: 1, BaseOffset: q.From})
	return v, true, nil
}

// endlessReplicas makes every reader scan an endlessLog.
type endlessReplicas struct{ *fakeNode }
type endlessReplica struct{ route.Replica }

func (n endlessReplicas) Replica(stream chunk.Incarnation) (route.Replica, bool) {
	r, ok := n.fakeNode.Replica(stream)
	return endlessReplica{r}, ok
}

func (endlessReplica) Attach(segstore.Spec) (*segstore.Reader, error) {
	return segstore.NewReader(endlessLog{plainChunk(order("us", 60_000))}, 0), nil
}

func TestExpression_aScanHoldsUpNoConfirmOrHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode(t, vfstest.NewMem(), "data")
		h := startBroker(t, node, endlessReplicas{node}, nil)
		p, c := h.openAs(t, "guest", "guest", &wire.Tune{Heartbeat: 1}), h.openAMQP(t).confirming()
		p.create("s")
		p.declare(1, "", "s")
		p.subscribe(0, "s", first, 1, "filter.0", inEurope)
		c.consume("s", "c", 1, "x-stream-offset", "first", "x-stream-filter", inEurope)
		p.await(wire.KeyHeartbeat)
		began := time.Now()
		p.publish(1, 1, "m")
		c.publish("s", "m")
		p.wantConfirms(1, 1, 1)
		c.wantAcks(1)
		if chunks := time.Since(began).Milliseconds(); chunks == 0 || chunks > 50 {
			t.Errorf("the confirms have waited for a scan of %d chunks", chunks)
		}
	})
}
