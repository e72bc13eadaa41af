package plan

import (
	"fmt"
	"maps"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestSpread(t *testing.T) {
	spaces := []backup.FreeSpace{{Node: "a", Known: true, Bytes: 100}, {Node: "b", Known: true, Bytes: 90}, {Node: "c", Known: true, Bytes: 80}}
	for _, row := range []struct {
		name  string
		needs []Needs
		want  map[string]uint64
	}{
		{"more copies than nodes", []Needs{{Bytes: 85, copies: 5}}, map[string]uint64{"a": 85, "b": 85, "c": 85}},
		{"the largest goes first", []Needs{{Bytes: 10, copies: 1}, {Bytes: 95, copies: 1}}, map[string]uint64{"a": 95, "b": 10}},
		{"a placed stream stays", []Needs{{Bytes: 60, copies: 2}, {Bytes: 50, copies: 1, Nodes: []string{"a"}}}, map[string]uint64{"a": 50, "b": 60, "c": 60}},
	} {
		if got := BytesPerNode(row.needs, spaces); !maps.Equal(got, row.want) {
			t.Errorf("%s: got %v, want %v", row.name, got, row.want)
		}
	}
}

// The stream has 100 MiB of each of the last hundred hours, in segments of 10 MiB.
func TestNeed_onDisk(t *testing.T) {
	const mib, hour = 1 << 20, 3_600_000
	now := chunk.Timestamp(100 * hour)
	n := Needs{Bytes: 10_000 * mib, segmentBytes: 10 * mib}
	for i := range 100 {
		n.steps = append(n.steps, step{newest: chunk.Timestamp((i + 1) * hour), bytes: 100 * mib})
	}
	limited := func(l backup.LocalLimits) backup.FreeSpace { return backup.FreeSpace{Known: true, Local: &l} }
	small := limited(backup.LocalLimits{MaxBytes: mib})
	for _, row := range []struct {
		name           string
		freeSpaces     []backup.FreeSpace
		bytes, unsaved uint64
	}{
		{"a small limit", []backup.FreeSpace{small, {}}, 52, 32},
		{"the highest limit counts", []backup.FreeSpace{limited(backup.LocalLimits{MaxBytes: 1000 * mib}), small}, 1020, 256},
		{"an age", []backup.FreeSpace{limited(backup.LocalLimits{MaxAgeMillis: 5*hour - 1})}, 520, 256},
		{"one node has no limit", []backup.FreeSpace{small, {Known: true}}, 10_000, 0},
		{"the stream is not saved", []backup.FreeSpace{limited(backup.LocalLimits{Streams: "^other", MaxBytes: mib})}, 10_000, 0},
		{"no node is known", []backup.FreeSpace{{}}, 10_000, 0},
	} {
		if bytes, unsaved := n.OnDisk("orders", row.freeSpaces, now); bytes/mib != row.bytes || unsaved/mib != row.unsaved {
			t.Errorf("%s: %d MiB with %d unsaved, want %d with %d", row.name, bytes/mib, unsaved/mib, row.bytes, row.unsaved)
		}
	}
	for _, never := range []archive.Description{{Cleaned: true}, {Extent: archive.Extent{Horizon: 1}}} {
		n.Complete(&archive.Contents{Description: never})
		if bytes, unsaved := n.OnDisk("orders", []backup.FreeSpace{small}, now); bytes != n.Bytes || unsaved != 0 {
			t.Errorf("%+v counts as tiered: %d bytes with %d unsaved", never, bytes, unsaved)
		}
	}
}

func TestNeeds_Excess(t *testing.T) {
	n := Needs{offsets: 10, sequences: 20}
	small := backup.FreeSpace{Known: true, StoredOffsets: 4, Sequences: 5}
	for _, row := range []struct {
		name               string
		other              backup.FreeSpace
		offsets, sequences int
	}{
		{"all nodes are alike", small, 6, 15},
		{"the highest limit counts", backup.FreeSpace{Known: true, StoredOffsets: 10}, 0, 15},
		{"a node does not answer", backup.FreeSpace{}, 0, 0},
	} {
		if offsets, sequences := n.Excess([]backup.FreeSpace{row.other, small}); offsets != row.offsets || sequences != row.sequences {
			t.Errorf("%s: got %d and %d", row.name, offsets, sequences)
		}
	}
}

func TestSurplus(t *testing.T) {
	for empties, want := range map[string]string{"": "[a b c]", "a": "[b c]", "z": "[a b]", "a b c": "[]", "shop:a shop:b": "[a]"} {
		var streams []admin.Stream
		for _, q := range fileOf(t, empties).Queues {
			streams = append(streams, admin.Stream{VHost: q.VHost, Name: q.Name})
		}
		var got []string
		for _, q := range Surplus(fileOf(t, "a b c").Queues, streams) {
			got = append(got, q.Name)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("the empty streams are %q: got %v, want %s", empties, got, want)
		}
	}
}
