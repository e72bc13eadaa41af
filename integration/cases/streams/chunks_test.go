//go:build cases

package streams

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// chunkedStream is a new stream with a named publisher that sends one frame for each
// call of frame. The body of each message is its offset.
type chunkedStream struct {
	*testing.T
	name      string
	conn      *client.Conn
	publisher *client.Publisher
	confirmed atomic.Int64
}

func newChunkedStream(t *testing.T, n *harness.Node, name string) *chunkedStream {
	s := &chunkedStream{T: t, name: name, conn: rig.Dial(t, n)}
	harness.Must(t, s.conn.Create(t.Context(), name, nil))
	var err error
	s.publisher, err = s.conn.DeclarePublisher(t.Context(), client.PublisherConfig{
		Stream: name, Reference: "p", FrameMessages: 20_000, Window: 20_000,
		Confirmed: func(ids []uint64) { s.confirmed.Add(int64(len(ids))) },
	})
	harness.Must(t, err)
	return s
}

// send adds the messages with the offsets from up to to to the next frame.
func (s *chunkedStream) send(from, to int, filter string) {
	s.Helper()
	for i := from; i < to; i++ {
		if id, body := uint64(i+1), []byte(strconv.Itoa(i)); filter == "" {
			harness.Must(s.T, s.publisher.Send(id, body))
		} else {
			harness.Must(s.T, s.publisher.SendFiltered(id, filter, body))
		}
	}
}

// frame sends the frame and waits until the publisher has so many confirms in all.
func (s *chunkedStream) frame(confirms int64) {
	s.Helper()
	harness.Must(s.T, s.publisher.Drain(s.Context()))
	rig.Eventually(s.T, "each message is confirmed once", func() bool { return s.confirmed.Load() == confirms })
}

// wantChunks subscribes and checks the number of records in each chunk that arrives.
func (s *chunkedStream) wantChunks(from wire.OffsetType, properties map[string]string, want ...int) {
	s.Helper()
	sizes := make(chan int, 100)
	consumer, err := s.conn.Subscribe(s.Context(), client.ConsumerConfig{
		Stream: s.name, Offset: wire.OffsetSpec{Type: from}, Properties: properties, StoredChunks: true,
		Deliver: func(d *client.Delivery) {
			for record, err := range d.Records() {
				if err != nil || string(record.Message) != strconv.Itoa(int(record.Offset)) {
					s.Errorf("V2: offset %d holds %q: %v", record.Offset, record.Message, err)
					break
				}
			}
			sizes <- int(d.Header.Records)
		},
	})
	harness.Must(s.T, err)
	defer func() { harness.Must(s.T, consumer.Close(s.Context())) }()
	for i := range want {
		select {
		case got := <-sizes:
			if got != want[i] {
				s.Fatalf("M3: chunk %d has %d records, want chunks of %v", i, got, want)
			}
		case <-time.After(rig.UsableWithin):
			s.Fatalf("V10: chunk %d of %v did not arrive", i, want)
		}
	}
}

// TestChunks_startSmallAndGrow publishes single large frames to idle streams.
func TestChunks_startSmallAndGrow(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	for messages, want := range map[int][]int{
		32:     {32},
		33:     {32, 1},
		10_000: {32, 64, 128, 256, 512, 1024, 2048, 4096, 1840},
	} {
		t.Run(strconv.Itoa(messages), func(t *testing.T) {
			s := newChunkedStream(t, n, strconv.Itoa(messages))
			s.send(0, messages, "")
			s.frame(int64(messages))
			s.wantChunks(wire.OffsetFirst, nil, want...)
			s.wantChunks(wire.OffsetLast, nil, want[len(want)-1])
		})
	}
	t.Run("duplicates take no space and are confirmed", func(t *testing.T) {
		s := newChunkedStream(t, n, "duplicates")
		s.send(0, 10, "")
		s.frame(10)
		s.send(0, 1000, "")
		s.frame(1010)
		s.wantChunks(wire.OffsetFirst, nil, 10, 32, 64, 128, 256, 510)
	})
	t.Run("each chunk has its own filter", func(t *testing.T) {
		s := newChunkedStream(t, n, "filters")
		s.send(0, 32, "north")
		s.send(32, 96, "south")
		s.send(96, 200, "north")
		s.frame(200)
		s.wantChunks(wire.OffsetFirst, map[string]string{"filter.0": "north"}, 32, 104)
		s.wantChunks(wire.OffsetFirst, map[string]string{"filter.0": "south"}, 64)
	})
	t.Run("a sub-batch stays whole", func(t *testing.T) {
		s := newChunkedStream(t, n, "sub-batch")
		var bodies [][]byte
		for i := range 1000 {
			bodies = append(bodies, []byte(strconv.Itoa(i)))
		}
		harness.Must(t, s.publisher.SendSubBatch(1000, chunk.CompressionNone, bodies...))
		s.send(1000, 1300, "")
		s.frame(301)
		s.wantChunks(wire.OffsetFirst, nil, 1000, 64, 128, 108)
	})
	t.Run("sub-batches share chunks", func(t *testing.T) {
		s := newChunkedStream(t, n, "shared")
		s.send(0, 2, "")
		for i := 2; i < 14; i += 2 {
			harness.Must(t, s.publisher.SendSubBatch(uint64(i+2), chunk.CompressionGzip, []byte(strconv.Itoa(i)), []byte(strconv.Itoa(i+1))))
		}
		s.send(14, 17, "")
		s.frame(11)
		s.wantChunks(wire.OffsetFirst, nil, 17)
		var err error
		s.conn, err = client.Dial(t.Context(), client.Config{Addr: n.Stream, Properties: map[string]string{"platform": "javascript"}})
		harness.Must(t, err)
		defer s.conn.Close()
		s.wantChunks(wire.OffsetFirst, nil, 2, 2, 2, 2, 2, 2, 2, 3)
	})
}
