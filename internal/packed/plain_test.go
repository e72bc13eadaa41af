package packed

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

// everyKind has a record for each branch of the conversion.
var everyKind = []packedtest.Record{
	{Value: []byte("plain"), Millis: 1700000000000},
	{Key: []byte("key"), Value: []byte{}, Millis: 1700000000007},
	{Key: []byte{0xff}, Millis: 1600000000000},
	{Value: []byte("v"), Millis: 1700000000001, Headers: []kmsg.Header{{Key: "a", Value: []byte("text")}, {Key: "b", Value: []byte{0xfe}}, {Key: "c"}}},
	{Value: []byte("v"), Millis: 1700000000002, Headers: []kmsg.Header{{Key: "a", Value: []byte("1")}, {Key: "a", Value: []byte("2")}}},
	{Value: bytes.Repeat([]byte("x"), 256), Millis: 0, Headers: []kmsg.Header{{Key: "x-stream-filter-value", Value: []byte("eu")}}},
}

// goldens reads a file whose lines have a name and bytes. Lines with the same name are joined.
func goldens(t testing.TB, file string) map[string][]byte {
	text, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{}
	for line := range strings.Lines(string(text)) {
		if name, digits, _ := strings.Cut(strings.TrimSpace(line), " "); name != "#" {
			b, err := hex.DecodeString(digits)
			if err != nil {
				t.Fatal(err)
			}
			all[name] = append(all[name], b...)
		}
	}
	return all
}

// Stored entries must give these messages in every later release, whatever the codecs' libraries write by then.
func TestPlain_golden(t *testing.T) {
	want := goldens(t, "plain.hex")["entry"]
	stored := goldens(t, "packed.hex")
	if len(stored) != len(packedtest.Codecs) || !bytes.Equal(stored["none"], packedtest.Entry(chunk.CompressionNone, everyKind...)) {
		t.Error("packed.hex does not have everyKind in each codec")
	}
	simple := chunk.AppendSimple(nil, []byte("m"))
	for name, entry := range stored {
		c := packedtest.Content(5, 9, simple, entry, entry)
		plain, err := Plain(nil, &c)
		if err != nil || !bytes.Equal(plain.Data, bytes.Join([][]byte{simple, want, want}, nil)) || plain.Check() != nil || Check(&c) != nil {
			t.Errorf("%s: got %x, %v", name, plain.Data, err)
		}
	}
}

// FuzzJudge: a batch is packed only if it would be accepted without packing, and all readers then get the same records.
func FuzzJudge(f *testing.F) {
	for _, codec := range packedtest.Codecs {
		f.Add(byte(codec), uint16(len(everyKind)), int64(1700000000000), packedtest.Compress(codec, packedtest.Records(everyKind...)))
	}
	space := make([]byte, 1<<20)
	f.Fuzz(func(t *testing.T, codec byte, count uint16, millis int64, data []byte) {
		sent := packedtest.BatchOf(chunk.Compression(codec&7), data, alike(int(count%1000)+1, 0, func(r *packedtest.Record) { r.Millis = millis })...)
		b, err := kafka.ParseBatch(sent)
		if err != nil {
			return
		}
		records, err := Unpack(space, b.Compression, b.Records)
		if err != nil {
			return
		}
		isUsual(b.Compression, data, records) // it must not panic at malformed records either
		const messageBytesMax = 400
		s, outcome := Judge(&b, records, messageBytesMax)
		if outcome != Pack {
			return
		}
		want, _, err := b.AppendEntries(nil, nil, records, messageBytesMax)
		if err != nil || len(want) < s.EntryBytesMin || len(want) > min(s.EntryBytesMax, b.EntryBytes(records)) {
			t.Fatalf("converted, it has %d bytes (%v), and the survey is %+v", len(want), err, s)
		}
		if values, _ := b.FilterValues(records); len(bytes.Join(values, nil)) > s.FilterBytes {
			t.Fatalf("the survey misses the filter values %q", values)
		}
		c := packedtest.Content(0, 0, b.AppendPacked(nil, &s))
		plain, err := Plain(nil, &c)
		if most, _ := Memory(&c); err != nil || !bytes.Equal(plain.Data, want) || len(want) > most || c.Check() != nil || Check(&c) != nil {
			t.Fatalf("got %x (%v), want %x in at most %d bytes", plain.Data, err, want, most)
		}
		e, _ := chunk.ParsePacked(c.Data)
		var out kafka.Builder
		err = out.AddUnpacked(&e, UnpackEntry)
		if back, malformed := kafka.ParseBatch(out.Buf); err != nil || malformed != nil || back.Compression != chunk.CompressionNone || !bytes.Equal(back.Records, records) {
			t.Fatalf("decompressed for a consumer: %x, %v, %v", out.Buf, err, malformed)
		}
	})
}

// FuzzPlain: whatever a file holds, content that passes both checks can be converted within its memory.
func FuzzPlain(f *testing.F) {
	for _, entry := range goldens(f, "packed.hex") {
		f.Add(entry, uint16(1), uint32(len(everyKind)), true)
	}
	f.Fuzz(func(t *testing.T, data []byte, entries uint16, records uint32, reseal bool) {
		if reseal && len(data) > 21 {
			data = resealed(data, 0)
		}
		c := chunk.Content{Entries: entries, Records: records, Data: data}
		plain, err := Plain(nil, &c)
		if c.Check() != nil || Check(&c) != nil || !c.Packed() {
			return
		}
		h := chunk.Header{Entries: plain.Entries, Records: records}
		if most, _ := Memory(&c); err != nil || h.ValidateEntries(plain.Data) != nil || len(plain.Data) > most {
			t.Fatalf("%d bytes of at most %d: %v", len(plain.Data), most, err)
		}
	})
}

func benchmarkShapes(b *testing.B, run func(b *testing.B, records []packedtest.Record)) {
	const count = 5000
	keyed := func(r *packedtest.Record) {
		r.Key = []byte("customer-0001")
		r.Headers = []kmsg.Header{{Key: "type", Value: []byte("order")}, {Key: "region", Value: []byte("eu")}, {Key: "trace", Value: []byte("0123456789abcdef")}}
	}
	for name, records := range map[string][]packedtest.Record{"plain": alike(count, 100), "keyed": alike(count, 100, keyed)} {
		b.Run(name, func(b *testing.B) {
			run(b, records)
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*count), "ns/record")
		})
	}
}

func BenchmarkJudge(b *testing.B) {
	benchmarkShapes(b, func(b *testing.B, records []packedtest.Record) {
		batch, _ := kafka.ParseBatch(packedtest.Batch(chunk.CompressionNone, records...))
		for b.Loop() {
			Judge(&batch, batch.Records, testMessageBytesMax)
		}
	})
}

func BenchmarkPlain(b *testing.B) {
	benchmarkShapes(b, func(b *testing.B, records []packedtest.Record) {
		c := packedtest.Content(0, 0, packedtest.Entry(chunk.CompressionNone, records...))
		most, _ := Memory(&c)
		space := make([]byte, most)
		for b.Loop() {
			_, _ = Plain(space, &c)
		}
	})
}
