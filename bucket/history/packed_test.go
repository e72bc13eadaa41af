package history

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

// A load builds each chunk in the buffer that holds its record, and the flags must still describe its entries.
func TestLoad_flagsSharedAndPackedChunks(t *testing.T) {
	inWorld(t, 16<<20, func(w *world) {
		simple := chunk.AppendSimple(nil, bytes.Repeat([]byte{1}, 300))
		record := packedtest.Record{Value: bytes.Repeat([]byte("order "), 100), Millis: 1}
		shared := chunk.Content{Timestamp: 1, Entries: 2, Records: 2, Data: chunk.AppendSubBatch(bytes.Clone(simple), 0, 1, uint32(len(simple)), simple)}
		w.chunks = []archive.Chunk{
			{LSN: 1, Content: shared},
			{LSN: 2, Content: packedtest.Content(2, 1, packedtest.Entry(chunk.CompressionZstd, record, record, record))},
			{LSN: 3, Content: packedtest.Content(5, 1, simple, packedtest.Entry(chunk.CompressionNone, record, record))},
		}
		w.save(0, 3)
		stored := w.open(0)
		stored.KeepPacked()
		for i, flag := range []chunk.Flags{chunk.FlagShared, chunk.FlagPacked, chunk.FlagPacked} {
			v, _, err := stored.Next(0)
			w.must(err)
			if !v.Header.Has(flag) || !bytes.Equal(v.Data, w.chunks[i].Data) {
				t.Errorf("chunk %d has the header %+v", i, v.Header)
			}
			v.Release()
		}
		stored.Close()

		plain := w.open(3) // inside a batch
		for _, c := range w.chunks[1:] {
			want, err := packed.Plain(nil, &c.Content)
			w.must(err)
			v, _, err := plain.Next(0)
			w.must(err)
			if v.Header.Entries != want.Entries || !bytes.Equal(v.Data, want.Data) {
				t.Errorf("the chunk at offset %d is not converted: %+v", c.BaseOffset, v.Header)
			}
			v.Release()
		}
		plain.Close()
	})
}
