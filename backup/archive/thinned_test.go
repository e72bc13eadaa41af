package archive

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"reflect"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// thinnedSample is the sample after a round up to offset 104, which has removed the chunk at 101 with its tombstone.
func thinnedSample() *Batch {
	b := sample()
	b.Description.Cleaned = true
	b.Chunks = append(b.Chunks[:1], b.Chunks[2:]...)
	for i := range b.Chunks[:3] {
		b.Chunks[i].Thin = chunk.Thin{Horizon: 104, Since: 45}
	}
	b.Chunks[1].Hole = 1
	b.Chunks[1].Thin.Purge = 102
	return b
}

func TestGolden_thinned(t *testing.T) {
	const path = "testdata/v5-thinned.stream"
	var file bytes.Buffer
	complete(t, NewWriter(&file, Version5, 0xabc, 100), thinnedSample())
	if *rewrite {
		must(t, os.WriteFile(path, file.Bytes(), 0o644))
	}
	golden, err := os.ReadFile(path)
	if !bytes.Equal(golden, file.Bytes()) {
		t.Errorf("the file differs from what is written now (%v)", err)
	}
	var chunks []Chunk
	got, err := Scan(bytes.NewReader(golden), Forever, func(c *Chunk) error {
		chunks = append(chunks, *c)
		return nil
	})
	must(t, err)
	if !reflect.DeepEqual(chunks, thinnedSample().Chunks) || got.Version() != Version5 || got.Messages() != 5 || !got.Cleaned || got.LacksKeys() {
		t.Errorf("read %+v with the chunks %+v", got, chunks)
	}
}

func TestWriter_refusesAMissedTombstone(t *testing.T) {
	w := NewWriter(new(bytes.Buffer), Version5, 0xabc, 100)
	must(t, w.Add(&sample().Chunks[0]))
	if err := w.Add(&thinnedSample().Chunks[1]); !errors.Is(err, chunk.ErrTombstonePurged) {
		t.Errorf("a chunk from before the round is followed by one that has lost its tombstone: %v", err)
	}
}

// Each chunk has one message, whose body is its key. Unless Scan warns, the file has each key that the stream had at the time.
func TestScan_untilFindsMissingKeys(t *testing.T) {
	warnings := 0
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		var written []Chunk
		for i, now := 0, chunk.Timestamp(10); i < 12; i++ {
			now += chunk.Timestamp(random.IntN(3))
			data := chunk.AppendSimple(nil, []byte{byte(random.IntN(5))})
			written = append(written, Chunk{Content: chunk.Content{BaseOffset: chunk.Offset(i), Timestamp: now, Entries: 1, Records: 1, Data: data}})
		}
		var file bytes.Buffer
		complete(t, NewWriter(&file, Version5, 1, 0), &Batch{Chunks: cleanedUpTo(written, random.IntN(len(written)+1)), Description: new(Description)})
		// allKeysFrom fails the test if Scan returns 0, although a key's last value is missing.
		allKeysFrom := func(until chunk.Timestamp) chunk.Timestamp {
			got := map[string]chunk.Offset{}
			contents, err := Scan(bytes.NewReader(file.Bytes()), until, func(c *Chunk) error {
				got[string(c.Data)] = c.BaseOffset
				return nil
			})
			must(t, err)
			want := map[string]chunk.Offset{}
			for _, c := range written {
				if c.Timestamp <= until {
					want[string(c.Data)] = c.BaseOffset
				}
			}
			if contents.AllKeysFrom == 0 && !reflect.DeepEqual(got, want) {
				t.Fatalf("T1: seed %d, until %d: the file has %v, want %v", seed, until, got, want)
			}
			return contents.AllKeysFrom
		}
		for until := chunk.Timestamp(9); until <= written[len(written)-1].Timestamp; until++ {
			from := allKeysFrom(until)
			if from == 0 {
				continue
			}
			warnings++
			if from <= until || allKeysFrom(from) != 0 || allKeysFrom(from-1) != from {
				t.Fatalf("seed %d, until %d: %d is not the earliest later time that works", seed, until, from)
			}
		}
	}
	if warnings == 0 {
		t.Error("no seed lacks a key")
	}
}

func cleanedUpTo(written []Chunk, horizon int) (kept []Chunk) {
	last := map[string]int{}
	for i, c := range written[:horizon] {
		last[string(c.Data)] = i
	}
	var next chunk.Offset
	for i, c := range written {
		if i < horizon && last[string(c.Data)] != i {
			continue
		}
		if i < horizon {
			c.Thin.Horizon = chunk.Offset(horizon)
		}
		c.Hole = c.BaseOffset - next
		next = c.Next()
		kept = append(kept, c)
	}
	return kept
}
