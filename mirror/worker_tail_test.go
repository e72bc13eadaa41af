package mirror

import (
	"bytes"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// The batch converts to more than a chunk of a log may hold, so a feed over the stream port cuts it in two.
func TestTail_comparesBothFormsOfABatch(t *testing.T) {
	formsOf := func(letter byte) (stored, plain chunk.Content) {
		records := slices.Repeat([]packedtest.Record{{Value: bytes.Repeat([]byte{letter}, 1000), Millis: 1}}, 1500)
		stored = packedtest.Content(10, 1, packedtest.Entry(chunk.CompressionZstd, records...))
		plain, err := packed.Plain(nil, &stored)
		if err != nil {
			t.Fatal(err)
		}
		return stored, plain
	}
	stored, plain := formsOf('a')
	other, otherPlain := formsOf('b')
	pieces := func(plain chunk.Content) []chunk.Content {
		first, second := plain.CutToFit()
		return []chunk.Content{first, second}
	}
	for name, c := range map[string]struct {
		last    *fingerprint
		source  []chunk.Content
		differs bool
	}{
		"just copied":                   {fingerprintOf(&stored), []chunk.Content{stored}, false},
		"just copied, another batch":    {fingerprintOf(&stored), []chunk.Content{other}, true},
		"from the log":                  {fingerprintOfLastPiece(plain), []chunk.Content{stored}, false},
		"from the log, another batch":   {fingerprintOfLastPiece(plain), []chunk.Content{other}, true},
		"from the log, in pieces":       {fingerprintOfLastPiece(plain), pieces(plain), false},
		"from the log, in other pieces": {fingerprintOfLastPiece(plain), pieces(otherPlain), true},
	} {
		end := &tail{next: stored.Next(), newest: 1, last: c.last}
		var err error
		for i := 0; i < len(c.source) && err == nil; i++ {
			err = end.add(replication.MirrorChunk{Content: c.source[i]})
		}
		if (err != nil) != c.differs || len(end.batch.Chunks) > 0 {
			t.Errorf("%s: %v, with %d new chunks", name, err, len(end.batch.Chunks))
		}
	}
}
