package plan

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/tracking"
)

func TestMayBeAhead(t *testing.T) {
	a := Key{"/", "a"}
	b := Key{"/", "b"}
	sound := Restored{SavedAs: a, Aligned: true}
	for _, row := range []struct {
		name    string
		streams []Restored
		saved   int
		behind  []Key
		want    string
	}{
		{"all are aligned", []Restored{sound, {SavedAs: b, Aligned: true}}, 2, nil, "[]"},
		{"one is not", []Restored{sound, {SavedAs: b}}, 2, nil, "[1]"},
		{"it is the backup's only stream", []Restored{{SavedAs: b}}, 1, nil, "[]"},
		{"the backup lacks a stream", []Restored{sound}, 1, []Key{b}, "[0]"},
		{"another one is incomplete", []Restored{sound, {SavedAs: b, Aligned: true, MayLack: true}}, 2, nil, "[0]"},
		{"another one is lost", []Restored{sound, {SavedAs: b, Skipped: true}}, 2, nil, "[0]"},
		{"another one has survived", []Restored{sound, {SavedAs: b, Skipped: true, Exists: true, MayLack: true}}, 2, nil, "[]"},
	} {
		if got := MayBeAhead(row.streams, row.saved, row.behind); fmt.Sprint(got) != row.want {
			t.Errorf("%s: got %v, want %s", row.name, got, row.want)
		}
	}
}

// The stream begins at offset 5, and the cluster holds one offset and no sequence.
func TestEvicted(t *testing.T) {
	held := &archive.Batch{Offsets: []archive.Offset{{ConsumerName: "kept", Offset: 7, Use: tracking.TimeOfUse{First: 1, Last: 2}}}}
	for _, row := range []struct {
		name               string
		offset             archive.Offset
		publishers         []archive.Sequence
		offsets, sequences int
	}{
		{name: "only the time of use differs", offset: archive.Offset{ConsumerName: "kept", Offset: 7}},
		{name: "an offset is missing", offset: archive.Offset{ConsumerName: "c", Offset: 5}, offsets: 1},
		{name: "its message is deleted", offset: archive.Offset{ConsumerName: "c", Offset: 4}},
		{name: "so is offset 0", offset: archive.Offset{ConsumerName: "c", Offset: tracking.AtStart}},
		{name: "a sequence is missing", publishers: []archive.Sequence{{PublisherName: "p"}}, sequences: 1},
	} {
		want := &archive.Contents{Offsets: []archive.Offset{row.offset}, Sequences: row.publishers}
		want.First = 5
		if offsets, sequences := Evicted(want, held); offsets != row.offsets || sequences != row.sequences {
			t.Errorf("%s: got %d and %d", row.name, offsets, sequences)
		}
	}
}
