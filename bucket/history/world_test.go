package history

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	incarnation chunk.Incarnation = 7
	cluster                       = "0123456789abcdef"
	latency                       = 30 * time.Millisecond
)

// world is one stream in a store that takes some time for each request.
type world struct {
	*testing.T
	objectstest.Memory
	service *Service
	history *Stream
	store   *objects.Checked

	chunks []archive.Chunk
	parts  []layout.Part
	epoch  chunk.Epoch // of new parts
	// known is the node's catalog, and agreed that of the majority, or nil if they are the same.
	known, agreed atomic.Pointer[catalog.Stream]
	// fault may fail a request, or wait.
	fault atomic.Pointer[func(context.Context) error]

	mu       sync.Mutex
	warnings []string
}

func inWorld(t *testing.T, memoryBytes int64, test func(*world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memoryBytes)
		test(w)
		time.Sleep(time.Minute) // what was read ahead arrives
		synctest.Wait()
		time.Sleep(unusedFor)
		w.service.cache.expire()
		if r := w.service.Report(); r.CacheBytes != 0 || r.Waiting != 0 || len(w.service.cache.indexes) != 0 {
			t.Errorf("an idle node has %+v, and %d part indexes", r, len(w.service.cache.indexes))
		}
	})
}

func newWorld(t *testing.T, memoryBytes int64) *world {
	w := &world{T: t}
	w.store = &objects.Checked{Store: w}
	w.service = New(t.Context(), Config{
		Store: w.store, MemoryBytes: memoryBytes, HoldsLease: func() bool { return true },
		Stream: func(chunk.Incarnation) *catalog.Stream { return w.known.Load() },
		Bucket: func() *catalog.Bucket { return &catalog.Bucket{Cluster: cluster} },
		CatchUp: func(context.Context) error {
			if s := w.agreed.Load(); s != nil {
				w.known.Store(s)
			}
			return nil
		},
		Warn: func(message string, _ ...any) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.warnings = append(w.warnings, message)
		},
	})
	w.history = w.service.Of(incarnation, 1)
	return w
}

func streamWith(first, next chunk.Offset) *catalog.Stream {
	return &catalog.Stream{Name: "orders", Incarnation: incarnation, Epoch: 1, Stored: catalog.Stored{Since: 1, First: first, Next: next}}
}

func (w *world) request(ctx context.Context) error {
	time.Sleep(latency)
	if fault := w.fault.Load(); fault != nil {
		return (*fault)(ctx)
	}
	return nil
}

func (w *world) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	if err := w.request(ctx); err != nil {
		return nil, err
	}
	return w.Memory.Get(ctx, key, from, length)
}

func (w *world) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[objects.Object, error] {
	if err := w.request(ctx); err != nil {
		return func(yield func(objects.Object, error) bool) { yield(objects.Object{}, err) }
	}
	return w.Memory.List(ctx, prefix, after, limit)
}

func (w *world) requests() uint64 {
	return w.store.Requests[objects.Get].Load() + w.store.Requests[objects.List].Load()
}

func (w *world) next() chunk.Offset {
	if len(w.chunks) == 0 {
		return 0
	}
	return w.chunks[len(w.chunks)-1].Next()
}

// add appends chunks with two messages of a size. Two neighbours share each timestamp.
func (w *world) add(count, size int) {
	for range count {
		n := len(w.chunks)
		c := archive.Chunk{LSN: chunk.LSN(3*n + 1), Content: chunk.Content{BaseOffset: w.next(), Timestamp: chunk.Timestamp(1000 + n/2*10), Entries: 2, Records: 2}}
		entry := append(binary.BigEndian.AppendUint32(nil, uint32(size)), bytes.Repeat([]byte{byte(n)}, size)...)
		c.Data = bytes.Repeat(entry, 2)
		w.chunks = append(w.chunks, c)
	}
}

// save writes a part with the chunks from one index up to another.
func (w *world) save(from, to int) {
	var file bytes.Buffer
	last := &w.chunks[to-1]
	p := layout.Part{Stream: incarnation, First: w.chunks[from].Start(), Next: last.Next(), Time: last.Timestamp, Epoch: w.epoch}
	p.Totals = catalog.Totals{Bytes: uint64(to * (chunk.ClientHeaderLength + len(last.Data))), Messages: uint64(2 * to)} // for chunks of one size
	writer := archive.NewWriter(&file, archive.Version2, incarnation, p.First)
	for i := from; i < to; i++ {
		w.must(writer.Add(&w.chunks[i]))
	}
	contents, err := writer.Finish(&archive.Batch{Description: &archive.Description{}})
	w.must(err)
	p.Seal = layout.Seal{Size: int64(file.Len()), Checksum: contents.Checksum}
	w.must(w.Put(w.Context(), keyOf(p), file.Bytes()))
	w.parts = append(w.parts, p)
	w.known.Store(streamWith(0, w.next()))
}

func keyOf(p layout.Part) string { return cluster + "/" + p.Key() }

// fill adds and saves parts of so many chunks.
func (w *world) fill(parts, chunks, size int) {
	for range parts {
		w.add(chunks, size)
		w.save(len(w.chunks)-chunks, len(w.chunks))
	}
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// beforeLog does for a cursor what the Reader of a log does that starts after the last chunk.
type beforeLog struct {
	segstore.Cursor
	world *world
}

func (c beforeLog) Next(q *segstore.Demand) (segstore.View, bool, error) {
	q.From = max(q.From, c.world.history.First())
	q.Below = c.world.next()
	if q.From >= q.Below {
		return segstore.View{}, false, nil
	}
	return c.Cursor.Next(q)
}

func (w *world) open(from chunk.Offset) *segstore.Reader {
	return segstore.NewReader(beforeLog{w.history.Open(), w}, from)
}

// expect reads the chunks from one index up to another, and rests after each. It returns the index at which an error came.
func (w *world) expect(r *segstore.Reader, from, to int, pause time.Duration) (int, error) {
	for i := from; i < to; i++ {
		v, ok, err := r.Next(0)
		if !ok {
			return i, errors.Join(err, io.EOF)
		}
		got, err := backup.ChunkOf(&v, false)
		if _, bad := chunk.Decode(incarnation, v.Head); bad != nil || err != nil || !sameChunk(&got, &w.chunks[i]) {
			w.Errorf("got the chunk at offset %d with %+v, want that at %d: %v, %v", got.BaseOffset, got.Marks, w.chunks[i].BaseOffset, err, bad)
			return i, io.ErrNoProgress
		}
		v.Release()
		r.Rest()
		time.Sleep(pause)
	}
	return to, nil
}

func sameChunk(a, b *archive.Chunk) bool {
	encode := func(c archive.Chunk) []byte {
		c.Data = c.Data[:min(len(c.Data), 8)]
		return (&archive.Batch{Chunks: []archive.Chunk{c}}).Encode()
	}
	return bytes.Equal(a.Data, b.Data) && bytes.Equal(encode(*a), encode(*b))
}

func (w *world) mustRead(r *segstore.Reader, from, to int) {
	w.Helper()
	if at, err := w.expect(r, from, to, 0); err != nil {
		w.Fatalf("chunk %d: %v", at, err)
	}
}
