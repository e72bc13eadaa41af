package cli

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
)

func TestTopicCleanerLine(t *testing.T) {
	partition := func(name string, c *admin.Cleaning) admin.Partition {
		var p admin.Partition
		p.Stream.Name = name
		p.Stream.Cleaning = c
		return p
	}
	partitions := []admin.Partition{
		partition("t-0", &admin.Cleaning{DirtyBytes: 100, DirtyAgeMS: 5000, DueMS: 2000, Cause: "a segment is damaged", Keyless: 1}),
		partition("t-1", &admin.Cleaning{DirtyBytes: 200, DirtyAgeMS: 90_000, DueMS: 3000, Cause: "the clocks are not trusted yet", PastMaxLag: true}),
		partition("t-2", &admin.Cleaning{DueMS: 1000, Cause: "the replica has not caught up", Keyless: 2}),
	}
	const want = "Cleaner      300 B not compacted yet, up to 1m30s old, which is past max.compaction.lag.ms; " +
		"a round has been due for 3s (t-1: the clocks are not trusted yet); it keeps 3 messages without a usable key\n"
	if got := partitionConfigsLine(partitions); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	partitions[1].Stream.Cleaning.Cause = ""
	if got := partitionConfigsLine(partitions); strings.Contains(string(got), "(") {
		t.Errorf("another partition's cause explains the longest wait: %q", got)
	}
	partitions[1].Stream.Cleaning.Cause = "the clocks are not trusted yet"
	if got := partitionConfigsLine(append(partitions, partition("t-3", nil))); got != want+"             this leaves out 1 partition without figures\n" {
		t.Errorf("without the figures of one partition, it says %q", got)
	}
}
