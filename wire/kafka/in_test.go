package kafka

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp"
)

func numbered(n int) (headers []header) {
	for i := range n {
		headers = append(headers, header{name: strconv.AppendInt(nil, int64(i), 10)})
	}
	return headers
}

var samples = map[string]sample{
	"nulls":                   {},
	"empty key and value":     {key: []byte{}, value: []byte{}},
	"tombstone":               {key: []byte("k")},
	"binary":                  {key: []byte{0xff, 0}, value: []byte{0xfe}, headers: pairs("a", "\xff")},
	"a value in AMQP 1.0":     {value: amqp.AppendData(nil, []byte("v"))},
	"null and empty headers":  {headers: append(pairs("", "", "z", ""), header{name: []byte("a")})},
	"repeated names":          {headers: append(pairs("b", "1", "a", "", "b", "3"), header{name: []byte("c")})},
	"a binary name":           {headers: pairs("\xff", "1")},
	"the annotations' names":  {value: []byte{}, headers: pairs("z", "", "x-routing-key", "k", "x-exchange", "", "x-kafka-null", "true", "x-kafka-headers", "\x00", "x-basic-type", "t", "x-stream-offset", "1")},
	"as many headers as fit":  {headers: numbered(propertiesMax)},
	"one header more":         {headers: numbered(propertiesMax + 1)},
	"a time before 1970":      {millis: -2},
	"the latest of all times": {millis: math.MaxInt64},
}

func checkSameBytes(t *testing.T, records ...sample) {
	t.Helper()
	batch := encode(0, records...)
	messages, err := produce(t, batch, math.MaxInt)
	if err != nil {
		t.Fatal(err)
	}
	checkBytes(t, fetch(t, messages...), batch)
}

func TestRoundTrip(t *testing.T) {
	for name, s := range samples {
		t.Run(name, func(t *testing.T) { checkSameBytes(t, s, s) })
	}
	t.Run("lengths around each change of width", func(t *testing.T) {
		for n := range 300 {
			text := bytes.Repeat([]byte("x"), n)
			h := header{name: text, value: text}
			checkSameBytes(t, sample{millis: 500, key: text, value: []byte{}}, sample{millis: 900, value: make([]byte, 8000+n)},
				sample{key: text, headers: []header{h, h}}, sample{value: text, headers: []header{h}})
		}
	})
	// Comparing each name with all others would take minutes.
	t.Run("very many headers", func(t *testing.T) { checkSameBytes(t, sample{headers: numbered(200_000)}) })
	t.Run("no time", func(t *testing.T) { checkRoundTrip(t, encode(0, sample{millis: -1})) })
}

func TestAppendEntries_otherReadersGetTheLastHeaderOfEachName(t *testing.T) {
	messages, err := produce(t, encode(0, sample{millis: 7, headers: pairs("a", "1", "\xff", "2", "b", "\xff", "a", "3")}), 1000)
	if err != nil {
		t.Fatal(err)
	}
	standard, got := amqp.DecodeProperties(messages[0])
	if !reflect.DeepEqual(got, map[string]any{"a": "3", "b": []byte{0xff}}) || standard.CreationTime != amqp.Timestamp(7) {
		t.Errorf("got %v and %v", standard, got)
	}
}

func TestParseBatch(t *testing.T) {
	sent := seal(head{Offset: 9, Leader: 0, Magic: 2, Attributes: 3, LastDelta: 1, Base: 4, ID: 5, Epoch: 6, Sequence: 7, Count: 2}, []byte("packed"))
	got, err := ParseBatch(sent)
	want := Batch{Compression: chunk.CompressionLZ4, ProducerID: 5, ProducerEpoch: 6, Sequence: 7, Count: 2, Records: []byte("packed"), baseMillis: 4, sent: sent}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestRefusals(t *testing.T) {
	const nulls = "\x00\x00\x00\x01\x01" // a record up to its headers
	one := sized(nil, []byte(nulls+"\x00"))
	with := func(fields string) []byte { return seal(head{Magic: 2, Count: 1}, sized(nil, []byte(fields))) }
	good := with(nulls + "\x00")
	changed := func(at int, to byte) []byte { return slices.Replace(slices.Clone(good), at, at+1, to) }
	for want, cases := range map[error]map[string][]byte{
		nil:              {"good": good, "at the limit": encode(0, sample{value: make([]byte, 71)})},
		ErrTooLarge:      {"beyond the limit": encode(0, sample{}, sample{value: make([]byte, 72)})},
		ErrTransactional: {"transaction": seal(head{Magic: 2, Count: 1, Attributes: 0x10}, one)},
		ErrCorrupt: {
			"half a head":     good[:30],
			"truncated":       good[:len(good)-1],
			"negative length": changed(8, 0xff),
			"tiny length":     changed(11, 1),
			"changed byte":    changed(63, 9),
		},
		ErrInvalid: {
			"nothing":               nil,
			"a short, old format":   changed(16, 1)[:34],
			"two batches":           slices.Concat(good, good),
			"control":               seal(head{Magic: 2, Count: 1, Attributes: 0x30}, one),
			"unknown codec":         seal(head{Magic: 2, Count: 1, Attributes: 5}, one),
			"no records":            seal(head{Magic: 2, LastDelta: -1}, nil),
			"wrong last delta":      seal(head{Magic: 2, Count: 1, LastDelta: 1}, one),
			"negative sequence":     seal(head{Magic: 2, Count: 1, Sequence: -1}, one),
			"negative epoch":        seal(head{Magic: 2, Count: 1, Epoch: -1}, one),
			"a huge count":          seal(head{Magic: 2, Count: math.MaxInt32, LastDelta: math.MaxInt32 - 1}, one),
			"too small a count":     seal(head{Magic: 2, Count: 1}, slices.Concat(one, one)),
			"a repeated delta":      seal(head{Magic: 2, Count: 2, LastDelta: 1}, slices.Concat(one, one)),
			"empty record":          with(""),
			"key beyond the record": with("\x00\x00\x00\x20\x01\x00"),
			"key of length -2":      with("\x00\x00\x00\x03\x01\x00"),
			"no header count":       with(nulls),
			"negative header count": with(nulls + "\x01"),
			"huge header count":     with(nulls + "\xfe\xff\xff\xff\x0f"),
			"a count of six bytes":  with(nulls + "\x80\x80\x80\x80\x80\x00"),
			"null name":             with(nulls + "\x02\x01\x01"),
			"bytes after headers":   with(nulls + "\x00\x00"),
		},
	} {
		for name, batch := range cases {
			if messages, err := produce(t, batch, 100); !errors.Is(err, want) || (err == nil) != (len(messages) > 0) {
				t.Errorf("%s: got %d messages and %v, want %v", name, len(messages), err, want)
			}
		}
	}
}

func FuzzAppendEntries(f *testing.F) {
	for _, s := range samples {
		f.Add(encode(0, s, s)[headBytes:], int32(2), s.millis)
	}
	f.Add(encode(0, sample{}), int32(1), int64(0))
	f.Add(encode(0, sample{headers: pairs(filterHeader, "eu")})[headBytes:], int32(1), int64(0))
	f.Fuzz(func(t *testing.T, records []byte, count int32, millis int64) {
		_, _ = produce(t, records, math.MaxInt) // as a whole batch, it must not panic
		batch := seal(head{Magic: 2, Count: count, LastDelta: count - 1, Base: millis}, records)
		keys := (&Batch{Count: int(count)}).CheckKeys(records)
		if _, err := produce(t, batch, math.MaxInt); !errors.Is(err, ErrInvalid) {
			if keyless := slices.ContainsFunc(decode(batch), func(s sample) bool { return s.key == nil }); keyless != (keys != nil) {
				t.Errorf("a record lacks its key: %t, but the check says %v", keyless, keys)
			}
			checkRoundTrip(t, batch)
			_, _ = filterValues(t, batch)
		}
	})
}
