package broker_test

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/compress"
)

// inEurope selects the orders of the region "eu".
const inEurope = "x-sql:region = 'eu'"

func coalescing(c *broker.Config) { c.Coalesce = "on" }

func order(region string, size int) []byte {
	return amqp.AppendData(amqp.AppendProperties(nil, [][2]string{{"region", region}}), []byte(strings.Repeat("x", size)))
}

// plainChunk returns a chunk with a simple entry for each message.
func plainChunk(messages ...[]byte) chunk.Content {
	c := chunk.Content{Entries: uint16(len(messages)), Records: uint32(len(messages)), Timestamp: 2000}
	for _, m := range messages {
		c.Data = chunk.AppendSimple(c.Data, m)
	}
	return c
}

// store commits chunks at the next offsets. One without entries becomes a tracking chunk.
func (r *fakeReplica) store(chunks ...chunk.Content) {
	defer r.commit()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, content := range chunks {
		r.gap = content.Hole
		c, meta := segstore.NewChunk(len(content.Data)), r.metaLocked()
		meta.Timestamp = content.Timestamp
		meta.Filter = content.Filter
		if content.Entries == 0 {
			c.Head, c.Header = chunk.BuildControl(chunk.Delta, meta, c.Head)
		} else {
			var b chunk.Builder
			b.Reset(c.Head, c.Data)
			b.AppendContent(&content)
			c.Head, c.Data, c.Header = b.Finish(meta)
		}
		r.appendLocked(c)
	}
}

// serveStream starts a node with the stream "s".
func serveStream(t testing.TB, change func(*broker.Config)) (*server, *fakeReplica) {
	h := serve(t, change)
	h.open(t).create("s")
	s, _ := h.View().Stream("/", "s")
	replica, _ := h.Replica(s.Incarnation)
	return h, replica.(*fakeReplica)
}

// loggedOrder is a message of a randomLog.
type loggedOrder struct {
	client.Record
	chunk  chunk.Offset // its base offset
	value  string       // its chunk's filter value
	region string
}

// randomLog has mostly chunks of one small message. Between them are offset gaps, pauses, tracking chunks,
// large messages, and sub-batches that are alone in their chunk or not.
type randomLog struct {
	*rand.Rand
	chunks []chunk.Content
	orders []loggedOrder
	last   loggedOrder
	packer compress.Packer
}

func newRandomLog(t testing.TB, seed uint64, chunks int) *randomLog {
	l := &randomLog{Rand: rand.New(rand.NewPCG(seed, 0)), last: loggedOrder{value: "red", region: "eu"}}
	l.last.Timestamp = 2000
	for range chunks {
		l.addChunk(t)
	}
	return l
}

// rarely returns a number below most once in so many calls, and otherwise 0.
func (l *randomLog) rarely(calls, most int) int {
	if l.IntN(calls) > 0 {
		return 0
	}
	return l.IntN(most)
}

func (l *randomLog) addChunk(t testing.TB) {
	at := &l.last
	at.Timestamp += chunk.Timestamp(l.IntN(4) + l.rarely(30, 200))
	if l.IntN(20) == 0 {
		l.chunks = append(l.chunks, chunk.Content{Timestamp: at.Timestamp})
	}
	if l.IntN(10) == 0 {
		at.value = []string{"red", "red", "blue"}[l.IntN(3)]
	}
	var filter chunk.Filter
	filter.Reset(chunk.FilterLengthDefault)
	filter.Add([]byte(at.value))
	c := chunk.Content{Timestamp: at.Timestamp, Filter: filter.Bytes(), Hole: chunk.Offset(l.rarely(50, 9)), Entries: uint16(1 + l.rarely(8, 12))}
	at.Offset += c.Hole
	at.chunk = at.Offset
	for range c.Entries {
		var batch [][]byte
		for range l.rarely(25, 9) {
			batch = append(batch, l.addOrder())
		}
		if batch == nil {
			c.Data = chunk.AppendSimple(c.Data, l.addOrder())
			continue
		}
		codec := []chunk.Compression{chunk.CompressionNone, chunk.CompressionGzip, chunk.CompressionZstd}[l.IntN(3)]
		packed, size, err := l.packer.Pack(codec, batch)
		if err != nil {
			t.Fatal(err)
		}
		c.Data = chunk.AppendSubBatch(c.Data, codec, uint16(len(batch)), uint32(size), packed)
	}
	c.Records = uint32(at.Offset - at.chunk)
	l.chunks = append(l.chunks, c)
}

func (l *randomLog) addOrder() []byte {
	at := &l.last
	if l.IntN(3) == 0 {
		at.region = []string{"eu", "eu", "us"}[l.IntN(3)]
	}
	at.Message = order(at.region, l.IntN(99)+l.rarely(10, 9000)+l.rarely(300, 200_000))
	l.orders = append(l.orders, *at)
	at.Offset++
	return at.Message
}

// framesUntilSilence returns the verified chunks that come with less than a pause between them.
func (p *peer) framesUntilSilence(pause time.Duration) (frames []*client.Delivery) {
	p.t.Helper()
	defer func() { p.SetDeadline(peerDeadline()) }()
	for {
		p.SetDeadline(time.Now().Add(pause))
		c, err := p.NextCommand()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return frames
		}
		d, ok := c.(*wire.Deliver)
		if !ok {
			p.t.Fatalf("got %+v (%v), want Deliver", c, err)
		}
		h, err := chunk.DecodeClient(d.Chunk)
		data := append([]byte(nil), d.Chunk[chunk.ClientHeaderLength:]...)
		if err := errors.Join(err, h.VerifyData(data), h.ValidateEntries(data)); err != nil {
			p.t.Fatal(err)
		}
		frames = append(frames, &client.Delivery{Header: h, Data: data, Committed: chunk.Offset(d.CommittedChunkID)})
	}
}

// readAll reads the stream "s" to its end. It returns credit only once the node is silent, so that a frame
// beyond the credit shows.
func (p *peer) readAll(from wire.OffsetSpec, window int, properties ...string) (all []*client.Delivery) {
	p.t.Helper()
	if code := p.subscribe(0, "s", from, uint16(window), properties...); code != wire.CodeOK {
		p.t.Fatalf("subscribe: %s", code)
	}
	for credit, quiet := window, 0; quiet < 30; quiet++ {
		frames := p.framesUntilSilence(1500 * time.Microsecond)
		credit -= len(frames)
		if credit < 0 {
			p.t.Fatalf("%d frames came beyond the credit", -credit)
		}
		all = append(all, frames...)
		if credit < window {
			more := 1 + len(all)%(window-credit)
			p.send(&wire.Credit{Credit: uint16(more)})
			credit += more
			quiet = 0
		}
	}
	return all
}
