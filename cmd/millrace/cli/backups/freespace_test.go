package backups

import (
	"maps"
	"testing"

	"github.com/millrace/millrace/backup"
)

func TestSpread(t *testing.T) {
	spaces := []backup.FreeSpace{{Node: "a", Known: true, Bytes: 100}, {Node: "b", Known: true, Bytes: 90}, {Node: "c", Known: true, Bytes: 80}}
	for _, row := range []struct {
		name  string
		needs []streamNeeds
		want  map[string]uint64
	}{
		{"more copies than nodes", []streamNeeds{{bytes: 85, copies: 5}}, map[string]uint64{"a": 85, "b": 85, "c": 85}},
		{"the largest goes first", []streamNeeds{{bytes: 10, copies: 1}, {bytes: 95, copies: 1}}, map[string]uint64{"a": 95, "b": 10}},
		{"a placed stream stays", []streamNeeds{{bytes: 60, copies: 2}, {bytes: 50, copies: 1, nodes: []string{"a"}}}, map[string]uint64{"a": 50, "b": 60, "c": 60}},
	} {
		if got := bytesPerNode(row.needs, spaces); !maps.Equal(got, row.want) {
			t.Errorf("%s: got %v, want %v", row.name, got, row.want)
		}
	}
}
