package broker_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/wire"
)

// The .NET client counts a message that it leaves out because its filter function has thrown.
func TestPublish_wrongCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		for name, p := range map[string]*peer{"local": n.leader.open(t), "forwarded": n.open(t)} {
			for _, count := range []uint32{0, 1, 3, 1<<32 - 1} {
				stream := fmt.Sprint(name, count)
				n.created(t, stream)
				p.declare(1, "", stream)
				var b wire.PublishBuilder
				b.Begin(nil, 2, 1)
				b.AddFiltered(1, "eu", []byte("a"))
				b.AddFiltered(2, "eu", []byte("b"))
				frame := b.End()
				binary.BigEndian.PutUint32(frame[wire.SizeSize+wire.HeaderSize+1:], count)
				p.write(frame)
				p.wantConfirms(1, 1, 2)
				p.ask(&wire.DeletePublisher{Correlation: p.next(), PublisherID: 1})
				reader := n.leader.open(t)
				reader.subscribe(0, stream, first, 1)
				if got := reader.wantDeliver().messages; !slices.Equal(got, []string{"a", "b"}) {
					t.Errorf("%s holds %q", stream, got)
				}
			}
		}
	})
}

// The .NET client sends the largest uint64 for "no limit".
func TestCreate_largestLength(t *testing.T) {
	h := serve(t, nil)
	p := h.open(t)
	p.create("s", "max-length-bytes", "18446744073709551615")
	again := &wire.Create{Correlation: p.next(), Stream: "s", Arguments: wire.PropertiesOf("max-length-bytes", "18446744073709551615")}
	p.wantCode(p.ask(again), wire.CodeStreamAlreadyExists)
	stream, _ := h.directory.View().Stream("/", "s")
	if limit, _ := stream.Arguments.MaxLength(); limit != 1<<63-1 {
		t.Errorf("the limit is %d", limit)
	}
}
