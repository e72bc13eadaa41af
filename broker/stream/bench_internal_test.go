package stream

import (
	"encoding/binary"
	"testing"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// instant confirms every batch at once and keeps nothing.
type instant struct {
	route.Replica // nil, for the methods that these tests do not call
}

func (instant) Declare(string) (*replication.Publisher, error) {
	return new(replication.Publisher), nil
}
func (instant) Publish(b *replication.Batch)           { b.Sink.Confirmed(b) }
func (instant) StoreOffset(string, chunk.Offset) error { return nil }

// BenchmarkSession_publish is what a message costs the session: its share of
// checking the frame, of the batch and of the confirm. Sockets and the log are
// left out.
func BenchmarkSession_publish(b *testing.B) {
	const messages, size, window = 100, 100, 10_000
	s := pipeSession(b, unchanged{})
	s.handshake.frameMax = wire.FrameMaxDefault
	_, leader := instantLeader(b)
	declared, _ := leader.Declare("", nil)
	s.uses.publishers[1] = &publisher{flow: s.Flow(), out: &s.out, id: 1, use: &streamUse{}, leader: declared}
	w := s.newWriter()
	var build wire.PublishBuilder
	build.Begin(nil, 1, 1)
	for i := range messages {
		build.Add(uint64(i), make([]byte, size))
	}
	payload := build.End()[wire.SizeSize:]
	b.ReportAllocs()
	b.SetBytes(messages * size)
	sent := 0
	for b.Loop() {
		if err := s.publish(payload); err != nil {
			b.Fatal(err)
		}
		sent += messages
		if sent%window == 0 {
			s.out.take(w)
			w.confirms.appendOutcomes(w.outcomes)
			clear(w.outcomes)
			if n := binary.BigEndian.Uint32(w.socket.Buf[9:]); n != window {
				b.Fatalf("confirm of %d ids, want those of the whole window", n)
			}
			w.socket.Buf = w.socket.Buf[:0]
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/messages, "ns/message")
}

// unchanged is metadata that nobody changes.
type unchanged struct {
	broker.Directory
	view *catalog.State
}

func (u unchanged) View() *catalog.State { return u.view }

func (unchanged) Subscribe(func([]catalog.Change)) func() { return func() {} }

// storingSession is a session that has stored an offset before, and the frame
// of the next.
func storingSession(tb testing.TB) (*session, []byte) {
	view, leader := instantLeader(tb)
	s := pipeSession(tb, unchanged{view: view})
	s.handshake.state = open
	s.offsets.view = view
	s.offsets.leader = leader
	return s, wire.Append(nil, &wire.StoreOffset{Reference: "a consumer", Stream: "orders", Offset: 7})[wire.SizeSize:]
}

// TestSession_storeOffsetAllocatesNothing holds the hot path of stores.
func TestSession_storeOffsetAllocatesNothing(t *testing.T) {
	s, payload := storingSession(t)
	n := testing.AllocsPerRun(1000, func() {
		if err := s.handle(payload); err != nil {
			t.Fatal(err)
		}
	})
	if n != 0 {
		t.Errorf("a store allocates %v times", n)
	}
}

// BenchmarkSession_storeOffset is what a store costs the session.
func BenchmarkSession_storeOffset(b *testing.B) {
	s, payload := storingSession(b)
	b.ReportAllocs()
	for b.Loop() {
		if err := s.handle(payload); err != nil {
			b.Fatal(err)
		}
	}
}

// instantReplicas has an instant replica of every stream.
type instantReplicas struct{ route.Replicas }

func (instantReplicas) Replica(chunk.Incarnation) (route.Replica, bool) { return instant{}, true }

// instantLeader returns a catalog with the stream "orders", and its leader on this node.
func instantLeader(tb testing.TB) (*catalog.State, route.Target) {
	view := catalog.New()
	do := func(body catalog.Body) { view, _, _ = view.Do(catalog.Command{At: 1, Body: body}) }
	orders := catalog.NewStream{VHost: "/", Name: "orders", Incarnation: 1}
	orders.Replicas = append(orders.Replicas, "n1")
	do(&catalog.PutNode{ID: "n1", Disk: "d"})
	do(&catalog.CreateVHost{Name: "/"})
	do(&catalog.CreateStreams{Streams: []catalog.NewStream{orders}})
	s, _ := view.Incarnation(1)
	do(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: 1, Epoch: s.Epoch, Node: "n1", Run: 1, ConfigVersion: s.ConfigVersion}}})
	router := route.New(tb.Context(), route.Config{Node: "n1", Catalog: unchanged{view: view}, Replicas: instantReplicas{}})
	leader, err := router.Leader(nil, "/", "orders")
	if err != nil {
		tb.Fatal(err)
	}
	return view, leader
}

func (instant) Claim(_ string, _ tracking.Claim, answer func(tracking.Instance, error)) {
	answer(tracking.NoInstance, nil)
}
