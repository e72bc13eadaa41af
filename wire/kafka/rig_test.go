package kafka

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"reflect"
	"testing"
)

const storedAt = 1_800_000_000_000

// A sample is a record as a client sees it. The codec in this file shares no code with the package.
type sample struct {
	millis     int64
	key, value []byte
	headers    []header
}

type head struct {
	Offset          uint64
	Length, Leader  int32
	Magic           byte
	Checksum        uint32
	Attributes      uint16
	LastDelta       int32
	Base, Max, ID   int64
	Epoch           int16
	Sequence, Count int32
}

func pairs(texts ...string) (headers []header) {
	for i := 0; i < len(texts); i += 2 {
		headers = append(headers, header{name: []byte(texts[i]), value: []byte(texts[i+1])})
	}
	return headers
}

func sized(dst, b []byte) []byte {
	if b == nil {
		return append(dst, 1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

func encodeHeaders(headers []header) []byte {
	b := binary.AppendVarint(nil, int64(len(headers)))
	for _, h := range headers {
		b = sized(sized(b, h.name), h.value)
	}
	return b
}

func encode(offset uint64, samples ...sample) []byte {
	n := int32(len(samples))
	h := head{Offset: offset, Leader: -1, Magic: 2, LastDelta: n - 1, Base: samples[0].millis, Max: math.MinInt64, ID: -1, Epoch: -1, Sequence: -1, Count: n}
	var records []byte
	for i, s := range samples {
		h.Max = max(h.Max, s.millis)
		r := binary.AppendVarint(binary.AppendVarint([]byte{0}, s.millis-h.Base), int64(i))
		records = sized(records, append(sized(sized(r, s.key), s.value), encodeHeaders(s.headers)...))
	}
	return seal(h, records)
}

// seal gives a batch its length and checksum.
func seal(h head, records []byte) []byte {
	h.Length = int32(49 + len(records))
	b, _ := binary.Append(nil, binary.BigEndian, h)
	b = append(b, records...)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// decode panics at a malformed batch.
func decode(b []byte) (samples []sample) {
	number := func() int64 {
		n, size := binary.Varint(b)
		b = b[size:]
		return n
	}
	text := func() (text []byte) {
		if n := number(); n != -1 {
			text = b[:n]
			b = b[n:]
		}
		return text
	}
	for len(b) > 0 {
		var h head
		_, _ = binary.Decode(b, binary.BigEndian, &h)
		b = b[61:]
		for range h.Count {
			number()
			b = b[1:]
			s := sample{millis: h.Base + number()}
			number()
			s.key = text()
			s.value = text()
			for range number() {
				s.headers = append(s.headers, header{name: text(), value: text()})
			}
			samples = append(samples, s)
		}
	}
	return samples
}

// produce converts a batch, and checks the entries' layout and the bound on their size.
func produce(t testing.TB, batch []byte, messageBytesMax int) (messages [][]byte, err error) {
	t.Helper()
	b, err := ParseBatch(batch)
	if err != nil {
		return nil, err
	}
	start := uint32(3) // of an earlier entry
	bound, _ := b.BytesMax(b.Records)
	space := make([]byte, start, int(start)+bound)
	data, ends, err := b.AppendEntries(space, []uint32{start}, b.Records, messageBytesMax)
	if cap(data) != cap(space) || cap(space) > 20*len(batch) {
		t.Fatalf("%d bytes became %d, with a bound of %d", len(batch), len(data), cap(space))
	}
	for _, end := range ends[1:] {
		if size := binary.BigEndian.Uint32(data[start:]); size != end-start-4 {
			t.Fatalf("the entry from %d to %d declares %d bytes", start, end, size)
		}
		messages = append(messages, data[start+4:end])
		start = end
	}
	if int(start) != len(data) {
		t.Fatalf("the entries end at %d of %d", start, len(data))
	}
	return messages, err
}

// fetch converts messages, and checks the bound on their size.
func fetch(t testing.TB, messages ...[]byte) []byte {
	t.Helper()
	var b Builder
	for i, m := range messages {
		before := len(b.Buf)
		b.Add(uint64(i), storedAt, m)
		if grown := len(b.Buf) - before; grown > 4*len(m)+128 {
			t.Fatalf("%d bytes became %d", len(m), grown)
		}
	}
	b.Finish()
	return b.Buf
}

// checkRoundTrip checks that a batch is accepted, and that its records come back.
func checkRoundTrip(t testing.TB, batch []byte) {
	t.Helper()
	messages, err := produce(t, batch, math.MaxInt)
	if err != nil {
		t.Fatal(err)
	}
	want := decode(batch)
	for i := range want {
		if want[i].millis == -1 {
			want[i].millis = storedAt
		}
	}
	if got := decode(fetch(t, messages...)); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v\nwant %#v", got, want)
	}
}

func checkBytes(t testing.TB, got, want []byte) {
	t.Helper()
	if !bytes.Equal(got, want) {
		t.Errorf("\n got %.300q\nwant %.300q", got, want)
	}
}
