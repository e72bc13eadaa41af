package wire

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
)

func TestJoinPublishes(t *testing.T) {
	const subBatch, refused = 100, 101 // ids that stand for these entries
	frame := func(version uint16, publisher uint8, ids ...uint64) []byte {
		var b PublishBuilder
		b.Begin(nil, version, publisher)
		for _, id := range ids {
			switch {
			case id == subBatch:
				b.AddSubBatch(id, 0, 2, 8, make([]byte, 8))
			case id == refused:
				b.AddSubBatch(id, 0, 0, 8, make([]byte, 8))
			case version == 2:
				b.AddFiltered(id, "eu", []byte{byte(id)})
			default:
				b.Add(id, []byte{byte(id)})
			}
		}
		return b.End()
	}
	of := func(ids ...uint64) []byte { return frame(1, 7, ids...) }
	two := slices.Concat(of(1), of(2))
	miscounted := of(3)
	miscounted[SizeSize+HeaderSize+4]++
	malformed := of(3)
	malformed[len(malformed)-2]++ // the message's size
	bytesMax := len(of(1, 2, 3, 4, 5)) - SizeSize

	for _, row := range []struct {
		name              string
		taken, left, want []byte
	}{
		{"one frame", of(1), nil, of(1)},
		{"up to the bound", slices.Concat(two, of(), of(3, 4, 5)), of(6), of(1, 2, 3, 4, 5)},
		{"filter values", slices.Concat(frame(2, 7, 1), frame(2, 7, 2)), nil, frame(2, 7, 1, 2)},
		{"a sub-batch", slices.Concat(two, of(subBatch)), nil, of(1, 2, subBatch)},
		{"another publisher", two, slices.Concat(frame(1, 8, 3), of(4)), of(1, 2)},
		{"another version", two, frame(2, 7, 3), of(1, 2)},
		{"another command", two, slices.Concat(Append(nil, &Heartbeat{}), of(3)), of(1, 2)},
		{"an incomplete frame", two, of(3)[:20], of(1, 2)},
		{"a malformed frame", two, malformed, of(1, 2)},
		{"a wrong count", slices.Concat(two, miscounted), nil, of(1, 2, 3)},
		{"a wrong count in the only frame", miscounted, nil, of(3)},
		{"a size above the limit", two, []byte{0xff, 0, 0, 0}, of(1, 2)},
		{"a refused entry follows", two, of(refused), of(1, 2)},
		{"a refused entry precedes", of(1, refused), of(2), of(1, refused)},
	} {
		s := NewSplitter(0)
		s.Received(copy(s.Space(), slices.Concat(row.taken, row.left)))
		payload, _ := s.Next()
		got, err := DecodePublish(payload)
		if err != nil {
			t.Fatalf("%s: %v", row.name, err)
		}
		payload = s.JoinPublishes(payload, &got, bytesMax)
		want, _ := DecodePublish(row.want[SizeSize:])
		if !bytes.Equal(payload, row.want[SizeSize:]) || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v in %x, want %+v", row.name, got, payload, want)
		}
		if !bytes.Equal(s.Held(), row.left) {
			t.Errorf("%s: %x is left, want %x", row.name, s.Held(), row.left)
		}
	}
}
