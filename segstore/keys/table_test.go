package keys

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

// However small its table, a Marker finds exactly the replaced messages, in as many passes as the keys need.
func TestMarker(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		const messages = 2000
		keys := 1 + random.IntN(messages)
		slots := 16 + random.IntN(1<<(4+seed%9))
		records := make([]packedtest.Record, messages)
		last := map[string]int{}
		for i := range records {
			records[i] = packedtest.Record{Key: fmt.Append(nil, random.IntN(keys)), Value: []byte{}}
			last[string(records[i].Key)] = i
		}
		content := packedtest.Content(0, 0, packedtest.Entry(chunk.CompressionNone, records...))
		marker, _ := NewMarker(messages, messages, int64(slots*slotBytes))
		var marks *Marks
		passes := 0
		for ; marks == nil; marks = marker.EndPass() {
			passes++
			if err := marker.Read(&content, 0, true); err != nil {
				t.Fatal(err)
			}
		}
		for i, r := range records {
			if want := last[string(r.Key)] != i; marks.replaced.has(uint64(i)) != want {
				t.Fatalf("seed %d: message %d is replaced: %t", seed, i, want)
			}
		}
		if replaced := marks.Replaced(0, messages); replaced != uint64(messages-len(last)) || passes > 1+4*len(last)/slots {
			t.Errorf("seed %d: %d are replaced, after %d passes for %d keys in %d slots", seed, replaced, passes, len(last), slots)
		}
	}
}

func TestSlot_holdsTheHighestNumber(t *testing.T) {
	h := hash{^uint64(0), ^uint64(0xff)}
	if s := newSlot(h, numberMax); s.hash() != h || s.number() != numberMax || !s.used() {
		t.Errorf("%+v", s)
	}
}
