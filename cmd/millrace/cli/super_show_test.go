package cli

import (
	"testing"

	"github.com/millrace/millrace/admin"
)

func TestTopicCleaning(t *testing.T) {
	partition := func(name string, c *admin.Cleaning) admin.Partition {
		var p admin.Partition
		p.Stream.Name = name
		p.Stream.Cleaning = c
		return p
	}
	partitions := []admin.Partition{
		partition("t-0", &admin.Cleaning{DirtyBytes: 100, DirtyAgeMS: 5000, DueMS: 2000, Cause: "a segment is damaged", Keyless: 1}),
		partition("t-1", &admin.Cleaning{DirtyBytes: 200, DirtyAgeMS: 90_000, DueMS: 3000, PastMaxLag: true}),
		partition("t-2", &admin.Cleaning{DueMS: 1000, Cause: "the replica has not caught up", Keyless: 2}),
	}
	const want = "Cleaner      300 B not compacted yet, up to 1m30s old, which is past max.compaction.lag.ms; " +
		"a round has been due for 3s (t-0: a segment is damaged); it keeps 3 messages without a usable key\n"
	if got := partitionConfigsLine(partitions); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if got := partitionConfigsLine(append(partitions, partition("t-3", nil))); got != "" {
		t.Errorf("without the figures of one partition, it says %q", got)
	}
}
