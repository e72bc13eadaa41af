package plan

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestCutoff(t *testing.T) {
	streams := []backup.Stream{{Incarnation: 1}, {Incarnation: 2}, {Incarnation: 3}, {Incarnation: 4, Mirror: true}}
	cutoff := CutoffAfter(streams, []*archive.Cutoff{{Time: 20, Next: 5}, {Time: 10, Next: 7}, nil, nil})
	for _, row := range []struct {
		name   string
		cutoff *Cutoff
		stream backup.Stream
		want   *archive.Cutoff
		missed bool
	}{
		{name: "its own end, and the latest time", cutoff: cutoff, stream: streams[1], want: &archive.Cutoff{Time: 20, Next: 7}},
		{name: "it had no leader", cutoff: cutoff, stream: streams[2], missed: true},
		{name: "a mirror", cutoff: cutoff, stream: streams[3]},
		{name: "a newer stream", cutoff: cutoff, stream: backup.Stream{Incarnation: 5}, want: &archive.Cutoff{Time: 20}},
		{name: "no end is known", cutoff: CutoffAfter(nil, nil), stream: streams[0], want: &archive.Cutoff{Time: archive.Forever}},
		{name: "a single export", stream: streams[0]},
	} {
		if got, missed := row.cutoff.Of(&row.stream), row.cutoff.Missed(&row.stream); !reflect.DeepEqual(got, row.want) || missed != row.missed {
			t.Errorf("%s: got %+v, missed %v", row.name, got, missed)
		}
	}
}

func TestCopyPhases(t *testing.T) {
	streams := []backup.Stream{{Incarnation: 1}, {Incarnation: 2, Purged: true}, {Incarnation: 3}}
	for overtaken, want := range map[chunk.Incarnation]string{0: "[[1] [0 2]]", 3: "[[1 2] [0]]"} {
		if got := CopyPhases(streams, map[chunk.Incarnation]bool{overtaken: true}); fmt.Sprint(got) != want {
			t.Errorf("stream %d is overtaken: got %v, want %s", overtaken, got, want)
		}
	}
}
