package tables_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

func randomContent(random *rand.Rand) chunk.Content {
	var entries [][]byte
	for range 1 + random.IntN(4) {
		records := make([]packedtest.Record, 1+random.IntN(30))
		for i := range records {
			records[i] = packedtest.Record{Key: fmt.Append(nil, "key", random.IntN(20)), Millis: 1000 + random.Int64N(100)}
			if random.IntN(5) > 0 {
				records[i].Value = bytes.Repeat([]byte{byte(random.Uint32())}, random.IntN(200))
			}
		}
		entries = append(entries, packedtest.Entry(packedtest.Codecs[random.IntN(len(packedtest.Codecs))], records...))
	}
	c := packedtest.Content(100, 5000, entries...)
	if random.IntN(3) == 0 {
		c, _ = packed.Plain(nil, &c)
	}
	return c
}

func messagesOf(t *testing.T, c *chunk.Content) []tables.Message {
	t.Helper()
	messages, err := tables.AppendChunk(nil, c)
	if err != nil {
		t.Fatal(err)
	}
	return messages
}

// Content that is thinned again and again keeps exactly the selected messages, for Kafka's readers and for all others.
func TestThin_random(t *testing.T) {
	for seed := range uint64(150) {
		random := rand.New(rand.NewPCG(seed, 0))
		c := randomContent(random)
		written := tables.Written(messagesOf(t, &c))
		for c.Entries > 0 {
			var kept []uint64
			thinned, err := new(packed.Thinner).Thin(&c, func(m *packed.Message) bool {
				if want := written[m.Offset-100]; !bytes.Equal(m.Key, want.Key) || m.Tombstone != (want.Value == nil) || !m.Replaces() {
					t.Fatalf("seed %d: %+v for %s", seed, m, want)
				}
				keep := random.IntN(3) > 0
				if keep {
					kept = append(kept, uint64(m.Offset))
				}
				return keep
			})
			c = thinned
			c.Thin.Horizon = 1000
			plain, plainErr := packed.Plain(nil, &c)
			if err != nil || plainErr != nil || c.Check() != nil || packed.Check(&c) != nil {
				t.Fatalf("seed %d: %v, %v, %v, %v", seed, err, plainErr, c.Check(), packed.Check(&c))
			}
			if bytesMax, _ := packed.Memory(&c); len(plain.Data) > bytesMax {
				t.Fatalf("seed %d: %d bytes exceed the bound of %d", seed, len(plain.Data), bytesMax)
			}
			for _, got := range [][]tables.Message{messagesOf(t, &c), messagesOf(t, &plain)} {
				isKept := func(m tables.Message, offset uint64) bool { return m.Offset == offset }
				if err := written.CheckOriginal(got); err != nil || !slices.EqualFunc(got, kept, isKept) {
					t.Fatalf("seed %d: %v: got %v, want %v", seed, err, got, kept)
				}
			}
			checkBatchEnds(t, &c)
		}
	}
}

// checkBatchEnds checks that each batch ends at its last record, and states the highest time of those that are left.
func checkBatchEnds(t *testing.T, c *chunk.Content) {
	for entries := c.Walk(); entries.Next(); {
		e := entries.Entry()
		var last chunk.Offset
		var highest int64
		if e.Packed {
			_ = packed.EachRecord(&e, func(r *kafka.StoredRecords) { last, highest = r.Delta, max(highest, r.Millis) })
			if uint32(last)+1 != e.Records || highest != kafka.HighestTimeOf(&e) {
				t.Fatalf("a batch of %d offsets ends at %d, with the time %d for %d", e.Records, last, kafka.HighestTimeOf(&e), highest)
			}
		}
	}
}
