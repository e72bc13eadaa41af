package keys

import (
	"testing"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

// A tombstone from long ago expires only if the chunks before it were clean all that time.
func TestSieve_restartsATombstonesTime(t *testing.T) {
	for name, c := range map[string]struct {
		earlierHorizon chunk.Offset
		expires        bool
	}{
		"after a whole round":        {20, true},
		"after a copy's own chunks":  {0, false},
		"after an interrupted round": {30, false},
	} {
		content := packedtest.Content(10, 1, packedtest.Entry(chunk.CompressionNone, packedtest.Record{Key: []byte("k")}))
		content.Thin = chunk.Thin{Horizon: 20, Since: 100}
		marker, _ := NewMarker(1, 0, 0)
		if err := marker.Read(&content, 0, false); err != nil {
			t.Fatal(err)
		}
		s := Sieve{Marks: marker.EndPass(), Horizon: 30, Now: 1000, ExpiredUpTo: 500, KeepFrom: chunk.OffsetMax}
		s.Before.Add(0, 10, chunk.Thin{Horizon: c.earlierHorizon})
		want := chunk.Thin{Horizon: 30, Since: 1000}
		if c.expires {
			want = chunk.Thin{Horizon: 30, Purge: 11, Removed: 1}
		}
		if left, err := s.Thin(&content); err != nil || left.Thin != want {
			t.Errorf("%s: got %+v, %v", name, left.Thin, err)
		}
	}
}
