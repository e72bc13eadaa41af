package plan

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestGapsAfter(t *testing.T) {
	had := chunk.Holes{{From: 2, To: 4}, {From: 10, To: 20}}
	for _, row := range []struct {
		name        string
		next, shown chunk.Offset
		leave       bool
		want        chunk.Holes
		ok          bool
	}{
		{"it ends before a gap", 8, 0, false, had[:1], true},
		{"it ends at a gap", 10, 0, false, had, true},
		{"a new gap", 8, 0, true, chunk.Holes{had[0], {From: 8, To: chunk.HoleEndMin}}, true},
		{"the offsets are used up", 8, chunk.CopiedOffsetMax, true, had[:1], false},
	} {
		if got, ok := GapsAfter(had, row.next, row.shown, 0, row.leave); !slices.Equal(got, row.want) || ok != row.ok {
			t.Errorf("%s: got %v, %v", row.name, got, ok)
		}
	}
}

func TestReturnsEmpty(t *testing.T) {
	for _, row := range []struct {
		name               string
		existing           *backup.Stream
		wasRestoring, want bool
	}{
		{"the name is free", nil, false, true},
		{"its own restore had not finished", nil, true, false},
		{"an interrupted run has created it", &backup.Stream{Restoring: true, Origin: UnsavedOrigin}, false, true},
		{"an earlier run has finished it", &backup.Stream{Origin: UnsavedOrigin}, false, false},
		{"another restore has the name", &backup.Stream{Restoring: true, Origin: "other"}, false, false},
	} {
		if got := ReturnsEmpty(row.existing, row.wasRestoring); got != row.want {
			t.Errorf("%s: got %v", row.name, got)
		}
	}
}
