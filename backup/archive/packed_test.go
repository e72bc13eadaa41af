package archive

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

// withPacked is the sample with a sixth chunk, which has a packed entry and a simple one. The entry is not
// compressed, so its bytes depend on no library.
func withPacked() *Batch {
	b := sample()
	entry := packedtest.Entry(chunk.CompressionNone, packedtest.Record{Value: []byte("a"), Millis: 7}, packedtest.Record{Key: []byte("k"), Value: []byte("b"), Millis: 8})
	b.Chunks = append(b.Chunks, Chunk{LSN: 7, Content: packedtest.Content(106, 60, entry, chunk.AppendSimple(nil, []byte("hi")))})
	return b
}

func TestGolden_packed(t *testing.T) {
	var file bytes.Buffer
	complete(t, NewWriter(&file, Version4, 0xabc, 100), withPacked())
	var last *Chunk
	got, err := Scan(bytes.NewReader(wantGolden(t, "testdata/v4-packed.stream", file.Bytes())), Forever, func(c *Chunk) error {
		last = c
		return packed.Check(&c.Content)
	})
	must(t, err)
	if got.Packed != 1 || got.Shared != 0 || got.Next != 109 || !bytes.Equal(last.Data, withPacked().Chunks[5].Data) {
		t.Errorf("read %+v, whose last chunk is %+v", got.Extent, last)
	}
}

func TestVersion_is4OnlyWithPackedEntries(t *testing.T) {
	file, err := os.ReadFile("testdata/v4-packed.stream")
	must(t, err)
	for until, want := range map[chunk.Timestamp]Version{Forever: Version4, 60: Version4, 59: Version1} {
		got, err := Scan(bytes.NewReader(file), until, nil)
		must(t, err)
		if got.Version() != want {
			t.Errorf("up to %d, the stream needs version %d, want %d", until, got.Version(), want)
		}
	}
	for want, b := range map[Version]*Batch{Version1: sample(), Version4: withPacked()} {
		if got := Version(be.Uint32(b.Encode()[len(magic):])); got != want {
			t.Errorf("a batch has version %d, want %d", got, want)
		}
	}
	if got := (&Description{PackedParts: true}).Version(); got != Version4 {
		t.Errorf("a restore point after packed parts has version %d", got)
	}
}

func TestPacked_malformedIsRefused(t *testing.T) {
	for name, change := range map[string]func(*Chunk){
		"a reserved bit":   func(c *Chunk) { c.Data[1] = 1 },
		"more records":     func(c *Chunk) { c.Data[7]++ },
		"a length beyond":  func(c *Chunk) { c.Data[10] = 1 },
		"too heavy":        func(c *Chunk) { c.Data[12] = 1 },
		"a truncated head": func(c *Chunk) { c.Data = c.Data[:20] },
		"beside a sub-batch": func(c *Chunk) {
			c.Data = append(c.Data[:len(c.Data)-6], chunk.AppendSubBatch(nil, 0, 1, 6, []byte("\x00\x00\x00\x02hi"))...)
		},
	} {
		c := withPacked().Chunks[5]
		change(&c)
		if _, err := DecodeBatch((&Batch{Chunks: []Chunk{c}}).Encode()); err == nil || !strings.Contains(err.Error(), "malformed") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
