package packed_test

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestThin_keepsTheCodec(t *testing.T) {
	record := packedtest.Record{Key: []byte("k"), Value: bytes.Repeat([]byte("value"), 100)}
	for _, codec := range packedtest.Codecs {
		c := packedtest.Content(0, 0, packedtest.Entry(codec, record, record, record))
		thinned, err := new(packed.Thinner).Thin(&c, func(m *packed.Message) bool { return m.Offset == 1 })
		e, parseErr := chunk.ParsePacked(thinned.Data)
		if err != nil || parseErr != nil || e.Compression != codec || e.Records != 2 || e.Messages() != 1 {
			t.Errorf("codec %d: %v, %v, %+v", codec, err, parseErr, e)
		}
	}
}

// FuzzThin: a thinned entry that passes Check can be converted and thinned again.
func FuzzThin(f *testing.F) {
	record := packedtest.Record{Key: []byte("k"), Value: []byte("v")}
	c := packedtest.Content(0, 0, packedtest.Entry(chunk.CompressionNone, record, record, record))
	thinned, _ := new(packed.Thinner).Thin(&c, func(m *packed.Message) bool { return m.Offset != 1 })
	f.Add(thinned.Data, uint32(3), uint32(1))
	f.Fuzz(func(t *testing.T, data []byte, records, removed uint32) {
		c := chunk.Content{Entries: 1, Records: records, Data: data, Thin: chunk.Thin{Horizon: 1 << 40, Removed: removed}}
		if c.Check() != nil {
			return
		}
		again, err := new(packed.Thinner).Thin(&c, func(m *packed.Message) bool { return m.Offset%2 == 0 })
		if packed.Check(&c) != nil {
			return
		}
		plain, plainErr := packed.Plain(nil, &c)
		if err != nil || plainErr != nil || again.Check() != nil || packed.Check(&again) != nil || plain.Messages() != c.Messages() {
			t.Fatal(err, plainErr, again.Check(), packed.Check(&again))
		}
	})
}
