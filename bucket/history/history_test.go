package history

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

const mib = 1 << 20

// varied saves every kind of chunk, in parts that overlap. The first key after some offsets does not hold them.
func (w *world) varied() {
	w.add(300, 10)
	w.add(20, 40_000)
	w.add(1, 10)
	huge := &w.chunks[len(w.chunks)-1]
	huge.Data = append(binary.BigEndian.AppendUint32(nil, 3*mib), make([]byte, 3*mib)...)
	huge.Entries = 1
	huge.Records = 1
	w.add(1, 10)
	afterGap := &w.chunks[len(w.chunks)-1]
	afterGap.Hole = 1e12
	afterGap.BaseOffset += 1e12
	w.add(78, 5000)
	w.chunks[3].Filter = bytes.Repeat([]byte{5}, 255)
	w.chunks[4].Marks = []archive.Mark{{PublisherName: "plain", Sequence: 1 << 60}, {PublisherName: "a long reference", Alias: 1, Sequence: 2}}
	w.chunks[5].Marks = []archive.Mark{{Alias: 1, Sequence: 3}}
	w.chunks[6].MarksLost = true
	w.save(0, 100)
	w.save(100, 330)
	for i := 110; i < 110+2*pageKeys; i++ {
		w.save(i, i+1)
	}
	w.save(325, 400)
}

// The cache is smaller than the largest chunk.
func TestRead_fromEveryStart(t *testing.T) {
	t.Parallel()
	inWorld(t, 2*mib, func(w *world) {
		w.varied()
		w.mustRead(w.open(100*2), 100, 110)
		w.mustRead(w.open(0), 0, len(w.chunks))
		for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(len(w.chunks))[:120] {
			c := &w.chunks[i]
			for _, from := range []chunk.Offset{c.Start(), c.Next() - 1} {
				w.mustRead(w.open(from), i, min(i+2, len(w.chunks)))
			}
			for _, since := range []chunk.Timestamp{c.Timestamp - 9, c.Timestamp} {
				r := w.open(0)
				r.SkipOlder(since)
				w.mustRead(r, i/2*2, i/2*2+2)
			}
		}
		r := w.open(0)
		r.SkipOlder(1 << 40)
		if _, ok, err := r.Next(0); ok || err != nil || r.Offset() != w.next() {
			t.Errorf("a reader of a later time stands at %d: %v", r.Offset(), err)
		}
	})
}

// An upload arrives after a recovery has given its offsets to later messages. A reader lists it before those are in a part.
func TestRead_leavesOutALateUpload(t *testing.T) {
	t.Parallel()
	for _, kept := range []int{1, pageKeys - 1, pageKeys + spareKeys - 1} { // the late part may end a page
		inWorld(t, 8*mib, func(w *world) {
			w.fill(kept, 2, 10)
			w.fill(1, 4, 10)
			w.chunks = w.chunks[:2*kept]
			w.known.Store(streamWith(0, w.next()))
			w.mustRead(w.open(0), 0, len(w.chunks))

			w.epoch++
			w.add(8, 20)
			later := w.chunks[2*kept:]
			for i := range later {
				later[i].Timestamp += 1000
			}
			w.save(2*kept, len(w.chunks))
			w.mustRead(w.open(0), 0, len(w.chunks))
			time.Sleep(2 * unusedFor)
			w.service.cache.expire()
			w.mustRead(w.open(0), 0, len(w.chunks))
			r := w.open(0)
			r.SkipOlder(later[0].Timestamp)
			w.mustRead(r, 2*kept, len(w.chunks))
		})
	}
}

// The right part reaches into the log, and the late one does not.
func TestRead_leavesOutALateUploadBeforeTheLog(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(2, 2, 10)
		w.chunks = w.chunks[:2]
		w.epoch++
		w.fill(1, 4, 20)
		w.chunks = w.chunks[:5] // the log has the last one
		w.mustRead(w.open(0), 0, len(w.chunks))
	})
}

func TestRead_stepsBack(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(2, 20, 30_000)
		r := w.open(0)
		for i := range w.chunks {
			v, _, err := r.Next(0)
			w.must(err)
			r.Unread(&v.Header)
			v.Release()
			w.mustRead(r, i, i+1)
		}
		if got := w.store.Received.Load(); got > uint64(w.parts[0].Size+w.parts[1].Size)*11/10 {
			t.Errorf("%d bytes were fetched", got)
		}
	})
}

// Three parts have 40 offsets each, and something happens to the second. A reader gets what precedes
// that, and then an error. So does a reader whose time lies there.
func TestRead_neverSkips(t *testing.T) {
	t.Parallel()
	replace := func(change func([]byte) []byte) func(*world) {
		return func(w *world) {
			data, _ := w.Bytes(keyOf(w.parts[1]))
			w.must(w.Put(w.Context(), keyOf(w.parts[1]), change(bytes.Clone(data))))
		}
	}
	remove := func(parts ...int) func(*world) {
		return func(w *world) {
			for _, i := range parts {
				w.must(w.Delete(w.Context(), keyOf(w.parts[i])))
			}
		}
	}
	fail := func(fault func(context.Context) error) func(*world) {
		return func(w *world) { w.fault.Store(&fault) }
	}
	for name, c := range map[string]struct {
		harm   func(*world)
		listed bool // before the harm
		gets   int
		says   string
	}{
		"missing":         {remove(1), false, 20, "offsets 40 to 79: no part"},
		"missing to end":  {remove(1, 2), false, 20, "offset 40: no part"},
		"empty list":      {remove(0, 1, 2), false, 0, "no part"},
		"deleted later":   {remove(1), true, 20, "offsets 40 to 79: no part"},
		"truncated":       {replace(func(b []byte) []byte { return b[:len(b)/2] }), false, 20, "offsets 40 to 79: the object is damaged"},
		"truncated later": {replace(func(b []byte) []byte { return b[:2000] }), true, 27, "ends too early"},
		"flipped bit":     {replace(func(b []byte) []byte { b[2000] ^= 1; return b }), false, 27, "offsets 40 to 79: the object is damaged"},
		"flipped length":  {replace(func(b []byte) []byte { b[archive.BeginBytes+2] ^= 1; return b }), false, 20, "claims"},
		"no stream file":  {replace(func(b []byte) []byte { return make([]byte, len(b)) }), false, 20, "damaged"},
		"another content": {func(w *world) { w.must(w.Copy(w.Context(), keyOf(w.parts[2]), keyOf(w.parts[1]))) }, true, 20, "another key"},
		"store refuses":   {fail(func(context.Context) error { return errors.New("503") }), false, 0, "503"},
		"store hangs":     {fail(func(ctx context.Context) error { <-ctx.Done(); return context.Cause(ctx) }), true, 20, "does not answer"},
		"no bucket.url":   {func(w *world) { w.service.config.Store = nil }, false, 0, "no bucket.url"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 8*mib, func(w *world) {
				w.fill(3, 20, 100)
				if c.listed {
					w.mustRead(w.open(0), 0, 1)
				}
				c.harm(w)
				began := time.Now()
				at, err := w.expect(w.open(0), 0, 60, 0)
				if at != c.gets || !errors.Is(err, segstore.ErrHistory) || !strings.Contains(err.Error(), c.says) || time.Since(began) > 2*waitTimeout {
					w.Errorf("the reader ends at chunk %d after %v: %v", at, time.Since(began), err)
				}
				lack, lasts := errors.AsType[*segstore.LackError](err)
				if lasts == strings.HasPrefix(name, "store") || lasts && (lack.Next == 80) == slices.Contains([]string{"missing to end", "empty list", "no bucket.url"}, name) {
					w.Errorf("the error tells where to go on by %#v", lack)
				}
				if r := w.service.Report(); len(r.Failures) != 1 || !strings.Contains(r.Failures[0], c.says) || len(w.warnings) != 1 {
					w.Errorf("the node reports %+v, and logs %q", r, w.warnings)
				}
				r := w.open(0)
				r.SkipOlder(w.chunks[30].Timestamp)
				if _, err := w.expect(r, 30, 31, 0); !errors.Is(err, segstore.ErrHistory) {
					w.Errorf("a start by time gives %v", err)
				}
			})
		})
	}
}

// The operator has accepted the loss of the first part. A reader skips it if it is missing, but not if it is archived.
func TestRead_skipsNoArchivedPart(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(2, 20, 100)
		s := streamWith(0, w.next())
		s.Stored.SetDamage(catalog.BucketDamage{Accepted: chunk.Holes{{From: 0, To: 40}}})
		w.known.Store(s)
		w.fault.Store(new(func(context.Context) error { return objects.ErrArchived }))
		r := w.open(0)
		if _, _, err := r.Next(0); !errors.Is(err, objects.ErrArchived) || r.Offset() != 0 {
			w.Errorf("an archived part leaves the reader at offset %d: %v", r.Offset(), err)
		}
		w.fault.Store(nil)
		w.must(w.Delete(w.Context(), keyOf(w.parts[0])))
		w.mustRead(w.open(0), 20, 40)
	})
}

// The majority's catalog shows no part either, until the leader records where the stream begins.
func TestRead_waitsForTheStreamsStart(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(2, 20, 100)
		w.known.Store(streamWith(0, 0))
		time.AfterFunc(waitTimeout/2, func() { w.agreed.Store(streamWith(40, 80)) })
		w.mustRead(w.open(0), 20, 40)
	})
}

// The node's catalog is behind. Only the majority's may let a reader skip.
func TestRead_catchesUpWithTheCatalog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		known, agreed *catalog.Stream
		swept         bool
		gets          int
	}{
		"the sweep has come":       {streamWith(0, 120), streamWith(40, 120), true, 20},
		"older than its saving":    {streamWith(0, 0), streamWith(40, 120), true, 20},
		"no part is known of yet":  {streamWith(0, 0), streamWith(0, 120), false, 0},
		"saving is not known yet":  {new(catalog.Stream), streamWith(0, 120), false, 0},
		"the stream is purged now": {nil, nil, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 8*mib, func(w *world) {
				w.fill(3, 20, 100)
				w.history.First()
				w.known.Store(c.known)
				w.agreed.Store(c.agreed)
				if c.swept {
					w.must(w.Delete(w.Context(), keyOf(w.parts[0])))
				}
				w.mustRead(w.open(0), c.gets, 60)
				if r := w.service.Report(); len(r.Failures) > 0 {
					w.Errorf("the node reports %+v", r)
				}
			})
		})
	}
}

// A node starts without a majority, and its snapshot of the catalog is older than its log.
func TestRead_withAnOldSnapshot(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(1, 20, 100)
		w.known.Store(&catalog.Stream{Incarnation: incarnation, Epoch: 1})
		w.service.config.CatchUp = func(context.Context) error { return errors.New("no majority") }
		if first := w.history.First(); first < w.next() {
			t.Errorf("a stream that is known not to be saved has a history from offset %d on", first)
		}
		w.history = w.service.Of(incarnation, 2)
		if at, err := w.expect(w.open(0), 0, 20, 0); at != 0 || !errors.Is(err, errUnknown) {
			t.Errorf("the reader ends at chunk %d: %v", at, err)
		}
		w.service.config.Store = nil
		w.service.config.Bucket = func() *catalog.Bucket { return nil }
		if first := w.history.First(); first < w.next() {
			t.Errorf("a node without a bucket has a history from offset %d on", first)
		}
	})
}

func TestRead_throughFailures(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(6, 50, 10_000)
		var mu sync.Mutex
		requests := 0
		w.fault.Store(new(func(ctx context.Context) error {
			mu.Lock()
			requests++
			n := requests
			mu.Unlock()
			switch {
			case n%7 == 0:
				<-ctx.Done()
				return ctx.Err()
			case n%3 == 0:
				return errors.New("503")
			}
			return nil
		}))
		var readers sync.WaitGroup
		for i := range 5 {
			readers.Go(func() {
				if at, err := w.expect(w.open(w.chunks[40*i].Start()), 40*i, len(w.chunks), 0); err != nil {
					t.Errorf("chunk %d: %v", at, err)
				}
			})
		}
		readers.Wait()
	})
}

// A store that hangs takes few requests at a time. The readers in the queue still end in time.
func TestRead_manyWaitForAStoreThatHangs(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(60, 1, 100)
		w.mustRead(w.open(0), 0, 1) // the first parts are listed, and the others not
		w.fault.Store(new(func(ctx context.Context) error { <-ctx.Done(); return context.Cause(ctx) }))
		var readers sync.WaitGroup
		began := time.Now()
		for i := 1; i < len(w.chunks); i++ {
			readers.Go(func() {
				if _, err := w.expect(w.open(w.chunks[i].Start()), i, i+1, 0); !errors.Is(err, errSilent) || time.Since(began) > waitTimeout+time.Second {
					t.Errorf("a reader ends after %v: %v", time.Since(began), err)
				}
			})
		}
		readers.Wait()
	})
}

// A Reader with a Wake returns at once, whatever the store does.
func TestRead_neverWaits(t *testing.T) {
	t.Parallel()
	inWorld(t, 8*mib, func(w *world) {
		w.fill(1, 20, 100)
		w.fault.Store(new(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }))
		r, woken, began := w.open(0), make(chan struct{}, 1), time.Now()
		r.Wake = func() { woken <- struct{}{} }
		for range 3 {
			if _, _, err := r.Next(0); !errors.Is(err, segstore.ErrNotReady) || time.Since(began) > 0 || w.service.Report().Waiting != 1 {
				t.Fatalf("after %v: %v", time.Since(began), err)
			}
		}
		waiting := w.open(0)
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		waiting.Done = ctx.Done()
		if _, _, err := waiting.Next(0); !errors.Is(err, segstore.ErrHistory) || time.Since(began) != time.Second {
			t.Errorf("a Reader with a deadline ends after %v: %v", time.Since(began), err)
		}
		w.fault.Store(nil)
		<-woken
		w.mustRead(r, 0, 1)
	})
}

// One reader must not wait for a request after each block. Nor must a backup, which opens a Reader for every 2 MiB.
func TestRead_ahead(t *testing.T) {
	t.Parallel()
	for name, batch := range map[string]int{"consumer": 512, "backup": 32} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 192*mib, func(w *world) {
				w.fill(4, 128, 32<<10)
				began := time.Now()
				for i := 0; i < len(w.chunks); i += batch {
					w.mustRead(w.open(w.chunks[i].Start()), i, min(i+batch+1, len(w.chunks)))
				}
				if waits, fetched := time.Since(began)/latency, w.store.Received.Load(); waits > 20 || w.requests() > 32 || fetched > 34*mib {
					w.Errorf("32 MiB took %d waits, %d requests and %d bytes", waits, w.requests(), fetched)
				}
			})
		})
	}
}

// Slow readers rest after each chunk. With a share each, they fetch little more than they get. Without one,
// they queue. The cache keeps its bound in both cases.
func TestRead_slowReadersShareTheCache(t *testing.T) {
	t.Parallel()
	const parts, partChunks, size = 200, 16, 4000
	for name, memory := range map[string]int64{"shares": 32 * mib, "queue": 2 * mib} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, memory, func(w *world) {
				w.fill(parts, partChunks, size)
				var readers sync.WaitGroup
				took := make([]time.Duration, parts)
				for i := range parts {
					readers.Go(func() {
						began := time.Now()
						if at, err := w.expect(w.open(w.parts[i].First), i*partChunks, (i+1)*partChunks, 100*time.Millisecond); err != nil {
							t.Errorf("chunk %d: %v", at, err)
						}
						took[i] = time.Since(began)
						if used := w.service.Report().CacheBytes; used > memory {
							t.Errorf("the cache has %d bytes", used)
						}
					})
				}
				readers.Wait()
				delivered := uint64(parts * partChunks * 2 * size)
				if fetched := w.store.Received.Load(); fetched > delivered*12/10 || slices.Max(took) > 30*time.Second {
					w.Errorf("%d bytes were fetched for %d, in %v to %v", fetched, delivered, slices.Min(took), slices.Max(took))
				}
			})
		})
	}
}

// A start inside a part costs one walk, whose seek points serve later starts.
func TestRead_remembersSeekPoints(t *testing.T) {
	t.Parallel()
	inWorld(t, 2*mib, func(w *world) {
		w.fill(1, 512, 8<<10)
		w.mustRead(w.open(1000), 500, 501)
		walked := w.store.Received.Load()
		w.mustRead(w.open(600), 300, 301)
		if again := w.store.Received.Load() - walked; w.requests() > 3 || again > mib {
			t.Errorf("%d requests have fetched %d and %d bytes", w.requests(), walked, again)
		}
	})
}

// A search lists few pages of a long history, and a limit that takes nothing lists one, once.
func TestSearch(t *testing.T) {
	t.Parallel()
	inWorld(t, 2*mib, func(w *world) {
		w.fill(3000, 2, 1)
		upTo := func(o chunk.Offset) chunk.Offset {
			found, err := w.history.Search(w.Context(), retention.Mark{}, w.next(), func(before, after retention.Mark) bool {
				if before.Offset+4 != after.Offset || before.Messages+4 != after.Messages {
					t.Errorf("%+v does not precede %+v", before, after)
				}
				return after.Offset <= o
			})
			w.must(err)
			return found.Offset
		}
		for _, o := range []chunk.Offset{5, 128, 132, 5001, 11_999, 12_000, 3} {
			before := w.requests()
			if got := upTo(o); got != o/4*4 || w.requests()-before > 12 {
				t.Errorf("the search for %d ends at %d after %d requests", o, got, w.requests()-before)
			}
		}
		before := w.requests()
		upTo(3)
		if w.requests() != before {
			t.Error("an idle stream causes a request")
		}
		at, err := w.history.MarkAt(w.Context(), 42)
		if want := (retention.Mark{Offset: 42, Time: w.chunks[20].Timestamp, Bytes: 21 * 58, Messages: 42}); at != want || err != nil {
			t.Errorf("got %+v, want %+v: %v", at, want, err)
		}
		w.mustRead(w.open(0), 0, len(w.chunks))
		if known := len(w.service.cache.indexes[labelOf(w.known.Load())].parts); known > 2*listedMax {
			t.Errorf("the node keeps %d parts", known)
		}
	})
}

// The log may drop messages only while nothing casts doubt on the parts.
func TestSaved_firm(t *testing.T) {
	t.Parallel()
	for name, doubt := range map[string]func(*catalog.Stream, *Config){
		"":           func(*catalog.Stream, *Config) {},
		"no claim":   func(_ *catalog.Stream, c *Config) { c.HoldsLease = func() bool { return false } },
		"halted":     func(s *catalog.Stream, _ *Config) { s.Stored.Halt = "why" },
		"recovered":  func(s *catalog.Stream, _ *Config) { s.Recovered = 2 },
		"no catalog": func(_ *catalog.Stream, c *Config) { c.Bucket = func() *catalog.Bucket { return nil } },
		"cluster halted": func(_ *catalog.Stream, c *Config) {
			c.Bucket = func() *catalog.Bucket { return &catalog.Bucket{Halt: "why"} }
		},
		"too many findings": func(_ *catalog.Stream, c *Config) {
			c.Bucket = func() *catalog.Bucket {
				return &catalog.Bucket{Findings: slices.Repeat([]catalog.SweepFinding{{Stream: incarnation + 1}}, catalog.FindingsMax)}
			}
		},
		"damaged": func(_ *catalog.Stream, c *Config) {
			c.Bucket = func() *catalog.Bucket {
				return &catalog.Bucket{Findings: []catalog.SweepFinding{{Stream: incarnation}}}
			}
		},
	} {
		w, s := newWorld(t, mib), streamWith(0, 10)
		doubt(s, &w.service.config)
		w.known.Store(s)
		if saved, ok := w.history.Saved(); !ok || saved.Firm != (name == "") {
			t.Errorf("%s: %+v, %v", name, saved, ok)
		}
	}
}

// FuzzPart gives a load one record with a right checksum. It must fail, or build valid chunks.
func FuzzPart(f *testing.F) {
	sample := archive.Batch{Chunks: []archive.Chunk{{
		Content: chunk.Content{Entries: 1, Records: 1, Data: make([]byte, 4), Filter: make([]byte, 16)}, Marks: []archive.Mark{{PublisherName: "r", Alias: 1}},
	}}}
	body := sample.Encode()
	f.Add(byte('C'), body[12+archive.HeadBytes:len(body)-4])
	f.Fuzz(func(t *testing.T, kind byte, payload []byte) {
		var file bytes.Buffer
		archive.NewWriter(&file, archive.Version2, incarnation, 0)
		record := append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(payload))), payload...)
		crc := crc32.Update(binary.BigEndian.Uint32(file.Bytes()[file.Len()-4:]), crc32.MakeTable(crc32.Castagnoli), record)
		file.Write(binary.BigEndian.AppendUint32(record, crc))

		w := newWorld(t, mib)
		listed := layout.Part{Stream: incarnation, Next: chunk.CopiedOffsetMax, Seal: layout.Seal{Size: int64(file.Len())}}
		w.must(w.Put(t.Context(), listed.Key(), file.Bytes()))
		c := w.service.cache
		b, err := c.await(t.Context(), c.indexParts(label{}, &w.Memory, []layout.Part{listed}, 0), wantedChunk{}, loadBytes)
		if err != nil {
			if !errors.Is(err, errDamaged) {
				t.Fatal(err)
			}
			return
		}
		h, err := chunk.Decode(incarnation, b.data.Data)
		if err != nil || h.Length() != len(b.data.Data) || h.VerifyData(b.data.Data[h.HeadLength():]) != nil {
			t.Fatalf("%+v: %v", h, err)
		}
	})
}
