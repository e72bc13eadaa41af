package route

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"testing"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

func packedBatch() *replication.Batch {
	entry := packedtest.Entry(chunk.CompressionNone, packedtest.Record{Value: []byte("a")}, packedtest.Record{Value: []byte("b")})
	return &replication.Batch{
		IDs: []uint64{42, 43}, Data: entry, Ends: []uint32{uint32(len(entry))}, Filters: [][]byte{[]byte("eu"), {}}, Packed: true, Idempotent: true,
	}
}

func TestPublishPacked_inPieces(t *testing.T) {
	sent := packedBatch()
	sent.Data = bytes.Repeat(sent.Data, 2)
	sent.Ends = append(sent.Ends, uint32(len(sent.Data)))
	sent.IDs = append(sent.IDs, 44, 45)
	if _, b, err := decodeBatch(methodPublishPacked, appendPublishPacked(10, sent)); !reflect.DeepEqual(b, sent) {
		t.Errorf("got %+v, %v", b, err)
	}
}

func TestPublishPacked(t *testing.T) {
	body := appendPublishPacked(10, packedBatch())
	if publisher, b, err := decodeBatch(methodPublishPacked, body); publisher != 10 || !reflect.DeepEqual(b, packedBatch()) {
		t.Errorf("got publisher %d, %+v, %v", publisher, b, err)
	}
	with := func(change func(*replication.Batch)) []byte {
		b := packedBatch()
		change(b)
		return appendPublishPacked(10, b)
	}
	bad := [][]byte{
		append(bytes.Clone(body), 0),
		with(func(b *replication.Batch) { b.IDs[0] = math.MaxUint64 }),
		with(func(b *replication.Batch) { b.Data = chunk.AppendSimple(nil, b.Data) }),
		with(func(b *replication.Batch) { b.Filters = make([][]byte, packedRecordsMax+1) }),
		with(func(b *replication.Batch) { b.Data = chunk.AppendSimple(b.Data, []byte("m")) }),
		with(func(b *replication.Batch) { // entries that state too many records
			b.Data = bytes.Repeat(packedtest.Entry(chunk.CompressionZstd, make([]packedtest.Record, 30_000)...), packedRecordsMax/30_000+1)
		}),
	}
	for cut := range body {
		bad = append(bad, body[:cut])
	}
	for i, body := range bad {
		if _, _, err := decodeBatch(methodPublishPacked, body); !errors.Is(err, errMalformedRequest) {
			t.Errorf("body %d: %v", i, err)
		}
	}
}
