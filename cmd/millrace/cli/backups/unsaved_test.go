package backups

import (
	"testing"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// The stream has 100 MiB of each of the last hundred hours, in segments of 10 MiB.
func TestNeed_onDisk(t *testing.T) {
	const mib, hour = 1 << 20, 3_600_000
	now := time.UnixMilli(100 * hour)
	n := streamNeeds{bytes: 10_000 * mib, segmentBytes: 10 * mib}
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
		if bytes, unsaved := n.onDisk("orders", row.freeSpaces, now); bytes/mib != row.bytes || unsaved/mib != row.unsaved {
			t.Errorf("%s: %d MiB with %d unsaved, want %d with %d", row.name, bytes/mib, unsaved/mib, row.bytes, row.unsaved)
		}
	}
	for _, never := range []archive.Description{{Cleaned: true}, {Extent: archive.Extent{Horizon: 1}}} {
		n.complete(&archive.Contents{Description: never})
		if bytes, unsaved := n.onDisk("orders", []backup.FreeSpace{small}, now); bytes != n.bytes || unsaved != 0 {
			t.Errorf("%+v counts as tiered: %d bytes with %d unsaved", never, bytes, unsaved)
		}
	}
}
