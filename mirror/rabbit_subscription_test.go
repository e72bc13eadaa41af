package mirror

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/osiris"
	ot "github.com/millrace/millrace/wire/osiris/osiristest"
)

// All subscriptions of a node share one bound on held bytes. A subscription that has dropped a
// chunk takes no later one.
func TestSubscription_boundsTheNodesMemory(t *testing.T) {
	var shared memory
	first, second := &subscription{memory: &shared}, &subscription{memory: &shared}
	shared.held.Store(heldBytesMax - 100) // of other streams
	first.put(receivedChunk{bytes: 100}, nil)
	second.put(receivedChunk{bytes: 1}, nil)
	first.discard()
	second.put(receivedChunk{bytes: 1}, nil) // it must not follow a dropped chunk
	if chunks, _, err := second.take(); len(chunks) > 0 || !errors.Is(err, errOverflow) {
		t.Errorf("the second subscription has %d chunks and %v", len(chunks), err)
	}
	if shared.held.Load() != heldBytesMax-100 || shared.holders.Load() != 0 {
		t.Errorf("%d subscriptions hold %d bytes", shared.holders.Load(), shared.held.Load())
	}
}

func TestSubscription_endsAtADamagedChunk(t *testing.T) {
	s := &subscription{memory: new(memory)}
	for offset := range chunk.Offset(3) {
		raw := ot.Chunk{Offset: offset, Entries: ot.Messages("m")}.Delivered()
		if offset == 1 {
			raw[len(raw)-1]++
		}
		s.deliver(raw)
	}
	if chunks, _, err := s.take(); len(chunks) != 1 || chunks[0].BaseOffset != 0 || !errors.Is(err, osiris.ErrMalformed) {
		t.Errorf("the subscription has %d chunks and %v", len(chunks), err)
	}
}

func TestWindowMax(t *testing.T) {
	for _, c := range []struct{ chunkBytes, holders, want int }{
		{100, 1, creditMax},
		{1 << 20, 0, 4},
		{1 << 20, 4, 4},
		{1 << 20, 8, 2},
		{1 << 20, 1000, 1},
		{8 << 20, 1, 2},
		{8 << 20, 2, 1},
		{9 << 20, 1, 1},
		{1 << 30, 1, 1},
	} {
		if got := windowMax(c.chunkBytes, c.holders); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestDecodeReceived_movesEachPartIntoItsBuffer(t *testing.T) {
	const size = chunk.DataLengthTarget * 2 / 3
	entries := ot.Messages(strings.Repeat("a", size), strings.Repeat("b", size), strings.Repeat("c", 3*size))
	raw := ot.Chunk{Entries: entries}.Delivered()
	r, err := decodeReceived(raw)
	if err != nil || len(r.Parts) != len(entries) {
		t.Fatalf("got %d parts and %v", len(r.staged), err)
	}
	clear(raw) // the connection reads the next frame
	capacity := 0
	for i, part := range r.Parts {
		if !bytes.Equal(part.Data, entries[i]) || &part.Data[0] != &r.staged[i].Data[0] {
			t.Errorf("part %d differs, or is not in its buffer", i)
		}
		capacity += cap(part.Data)
	}
	if want := capacity + osiris.HeaderLength; r.bytes != want {
		t.Errorf("the chunk counts %d bytes, want %d", r.bytes, want)
	}
}
