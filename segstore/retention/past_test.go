package retention

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Each message has 10 bytes, and its offset as its timestamp. Parts have 100 messages, up to offset 400.
// The log has two segments, from 350 up to 450.
func examplePast() (*Past, Search, *int) {
	end := func(o chunk.Offset) Mark { return Mark{o, chunk.Timestamp(o - 1), 10 * uint64(o), uint64(o)} }
	saved := &Saved{Next: end(400), RestBytes: 500}
	past := PastOf(saved, 350, 0, []manifest.Summary{
		{BaseOffset: 350, UserBytes: 700, UserChunks: 70, FirstTimestamp: 350}, {BaseOffset: 420, UserBytes: 300, UserChunks: 30, FirstTimestamp: 420},
	})
	past.Now = 450
	searches := 0
	return past, func(last Mark, below chunk.Offset, passes Passes) (Mark, error) {
		searches++
		for last.Offset < below && passes(last, end(last.Offset+100)) {
			last = end(last.Offset + 100)
		}
		return last, nil
	}, &searches
}

func TestPast_expiry(t *testing.T) {
	for name, c := range map[string]struct {
		policy   Policy
		first    chunk.Offset
		why      Decision
		searches int
	}{
		"no limit":                   {Policy{}, 0, Stays, 0},
		"all fits":                   {Policy{BytesMax: 4500}, 0, Stays, 0},
		"one byte too much":          {Policy{BytesMax: 4499}, 100, TooMuch, 1},
		"two parts fit exactly":      {Policy{BytesMax: 2500}, 200, TooMuch, 1},
		"the log alone fits":         {Policy{BytesMax: 1000}, 350, TooMuch, 1},
		"not even the log fits":      {Policy{BytesMax: 999}, 350, TooMuch, 0},
		"a floor is just reached":    {Policy{BytesMax: 2425, AtLeast: true}, 200, TooMuch, 1},
		"a floor needs one more":     {Policy{BytesMax: 2426, AtLeast: true}, 100, TooMuch, 1},
		"a floor needs all":          {Policy{BytesMax: 3501, AtLeast: true}, 0, Stays, 1},
		"a floor needs a part's end": {Policy{BytesMax: 1001, AtLeast: true}, 300, TooMuch, 1},
		"a part's last is young":     {Policy{AgeMax: 351}, 0, Stays, 1},
		"a part's last is old":       {Policy{AgeMax: 350}, 100, TooOld, 1},
		"the log's first is old":     {Policy{AgeMax: 99}, 350, TooOld, 0},
		"a mirror's source has all":  {Policy{AgeMax: 1, Source: &Source{}}, 0, Stays, 0},
		"it has some":                {Policy{AgeMax: 1, Source: &Source{First: 299}}, 200, TooOld, 1},
		"a cap applies anyway":       {Policy{AgeMax: 1, BytesMax: 2500, Source: &Source{BytesCap: true}}, 200, TooMuch, 1},
	} {
		past, search, searches := examplePast()
		past.Policy = c.policy
		first, why, _ := past.Expiry(search)
		if first.Offset != c.first || why != c.why || *searches != c.searches || first.Bytes != 10*uint64(c.first) || first.Messages != uint64(c.first) {
			t.Errorf("%s: the stream begins at %+v by %v, after %d searches", name, first, why, *searches)
		}
	}
}

func TestPast_trimmed(t *testing.T) {
	for at, want := range map[Mark]chunk.Offset{
		{Offset: 0, Time: 999}: 0, {Offset: 199, Time: 999}: 100, {Offset: 200, Time: 999}: 200, {Offset: 349, Time: 999}: 300, {Offset: 350, Time: 999}: 350,
		{Offset: 999, Time: 199}: 100, {Offset: 999, Time: 200}: 200, {Offset: 999, Time: 351}: 350,
	} {
		past, search, _ := examplePast()
		if first, _ := past.Trimmed(at, search); first.Offset != want {
			t.Errorf("a trim at %+v keeps the messages from %d on, want %d", at, first.Offset, want)
		}
	}
}

// A limit must not delete by bytes that the stream may not have.
func TestPastOf_countsOnlyKnownBytes(t *testing.T) {
	segments := []manifest.Summary{{BaseOffset: 350, UserBytes: 700}, {BaseOffset: 420, UserBytes: 300}}
	past := PastOf(&Saved{Next: Mark{Offset: 400, Bytes: 4000}}, 350, 7, segments)
	if past.EndBytes != 4300 || past.Last.Bytes != 3300 || past.Last.Messages != 343 {
		t.Errorf("%+v", past)
	}
}
