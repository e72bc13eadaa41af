package plan

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// The consumer has stored 3 before the backup, and 9 at the end. The stream's start has risen from 1 to 2.
func TestEarlyOffsets(t *testing.T) {
	startAt := func(o chunk.Offset) archive.Starts { return archive.Starts{Kafka: archive.Start{Before: o}} }
	read := func(point archive.RewindPoint) EarlyOffsets {
		batch := &archive.Batch{Description: &archive.Description{RewindPoint: point}, Offsets: []archive.Offset{{ConsumerName: "c", Offset: 3}}}
		return EarlyOffsets{1: new(EarlyOf(&backup.Stream{Starts: startAt(1)}, batch, true))}
	}
	for _, row := range []struct {
		name   string
		early  EarlyOffsets
		mirror bool
		first  chunk.Offset
		want   string
	}{
		{name: "an ordinary stream", early: read(nil), want: "resumes at 4, start 1, overtaken [], aligned true"},
		{name: "processed records are deleted", early: read(nil), first: 6, want: "resumes at 6, start 1, overtaken [c], aligned true"},
		{name: "it is newer than the backup", early: EarlyOffsets{}, want: "resumes at 0, start 0, overtaken [], aligned true"},
		{name: "it could not be read", early: EarlyOffsets{1: {}}, want: "resumes at 10, start 2, overtaken [], aligned false"},
		{name: "a single export", want: "resumes at 10, start 2, overtaken [], aligned true"},
		{
			name: "a mirror", early: read(archive.RewindPoint{tracking.Digest("c"): 1, archive.CompleteKey: 0}), mirror: true,
			want: "resumes at 2, start 1, overtaken [], aligned true",
		},
		{name: "its rewind point is incomplete", early: read(archive.RewindPoint{}), mirror: true, want: "resumes at 4, start 1, overtaken [], aligned false"},
	} {
		stream := &backup.Stream{Incarnation: 1, Mirror: row.mirror, Starts: startAt(2)}
		offsets, starts, overtaken := row.early.Save(stream, []archive.Offset{{ConsumerName: "c", Offset: 9}}, row.first)
		got := fmt.Sprintf("resumes at %d, start %d, overtaken %v, aligned %v", offsets[0].ResumesAt(), starts.Kafka.Before, overtaken, row.early.Aligns(stream))
		if got != row.want {
			t.Errorf("%s: %s", row.name, got)
		}
	}
}
