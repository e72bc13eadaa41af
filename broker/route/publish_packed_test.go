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
		with(func(b *replication.Batch) { b.Filters = make([][]byte, chunk.EntriesMax+1) }),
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
