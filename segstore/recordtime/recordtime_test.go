package recordtime

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/compress"
)

const (
	base   = 100
	stored = 50
)

// message is an AMQP 1.0 message with a creation-time. Its properties are a list32, which the Kafka port never writes.
func message(millis int64) []byte {
	b := []byte("\x00\x53\x73\xd0\x00\x00\x00\x16\x00\x00\x00\x0a\x40\x40\x40\x40\x40\x40\x40\x40\x40\x83")
	return append(binary.BigEndian.AppendUint64(b, uint64(millis)), "\x00\x53\x75\xa0\x01x"...)
}

func subBatch(t *testing.T, c chunk.Compression, messages ...[]byte) []byte {
	data, size, err := new(compress.Packer).Pack(c, messages)
	if err != nil {
		t.Fatal(err)
	}
	return chunk.AppendSubBatch(nil, c, uint16(len(messages)), uint32(size), data)
}

func TestReader(t *testing.T) {
	type row struct {
		entries [][]byte
		times   []chunk.Timestamp
	}
	simple := func(message []byte) []byte { return chunk.AppendSimple(nil, message) }
	rows := map[string]row{
		"simple entries": {
			[][]byte{simple(message(30)), simple([]byte("no AMQP")), simple(message(-1)), simple(message(-7)), simple(message(90)), simple(message(60))},
			[]chunk.Timestamp{30, stored, stored, -7, 90, 60},
		},
		"a sub-batch that can't be unpacked": {
			[][]byte{chunk.AppendSubBatch(nil, chunk.CompressionUser, 2, 9, []byte("secret"))}, []chunk.Timestamp{stored, stored},
		},
	}
	for _, codec := range packedtest.Codecs {
		rows[fmt.Sprint("a sub-batch with codec ", codec)] = row{
			[][]byte{subBatch(t, codec, message(70), []byte("\x00\x53\x75\xa0\x01x"), message(80), message(10))}, []chunk.Timestamp{70, stored, 80, 10},
		}
		first := packedtest.Entry(codec, packedtest.Record{Millis: 20}, packedtest.Record{Millis: 40}, packedtest.Record{Millis: 5})
		second := packedtest.Entry(codec, packedtest.Record{Millis: 45}, packedtest.Record{Millis: 0})
		rows[fmt.Sprint("packed entries with codec ", codec)] = row{[][]byte{first, simple(message(30)), second}, []chunk.Timestamp{20, 40, 5, 30, 45, 0}}
	}
	var r Reader
	for name, row := range rows {
		c := packedtest.Content(base, stored, row.entries...)
		highest := None
		for _, at := range row.times {
			highest = max(highest, at)
		}
		if got := r.Highest(&c); got != highest {
			t.Errorf("%s: the highest time is %d, want %d", name, got, highest)
		}
		for from := chunk.Offset(base - 1); from <= c.Next(); from++ {
			for at := range highest + 2 {
				var want Record
				for i, own := range row.times {
					if offset := chunk.Offset(base + i); offset >= from && own >= at {
						want = Record{Offset: offset, Time: own}
						break
					}
				}
				if got, found := r.Find(&c, from, at); got != want || found != (want.Offset > 0) {
					t.Fatalf("%s: from %d at %d, found %+v, want %+v", name, from, at, got, want)
				}
			}
		}
	}
}
