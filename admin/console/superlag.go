package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// partitionStats returns the reported partitions of each super stream.
func partitionStats(view *catalog.State, vhosts []*catalog.VHost, reports map[chunk.Incarnation]*leaderStats) (supers [][]*leaderStats) {
	for _, vhost := range vhosts {
		for super := range view.SuperStreamsOf(vhost.Name) {
			var partitions []*leaderStats
			for _, name := range super.Streams() {
				if stream, ok := view.Stream(vhost.Name, name); ok && reports[stream.Incarnation] != nil {
					partitions = append(partitions, reports[stream.Incarnation])
				}
			}
			supers = append(supers, partitions)
		}
	}
	return supers
}

// addUnstored adds a lag row for each consumer of a super stream that has no offset in a partition, because all of
// that partition counts as unread. The limit on such rows, readersMax, is divided among the partitions. Each
// partition's StoredOffsets also counts the rows that don't fit, so the browser can tell how many are missing.
func addUnstored(supers [][]*leaderStats, now time.Time) {
	share := max(readersMax/max(len(slices.Concat(supers...)), 1), 1)
	consumers := make([]admin.SuperConsumers, len(supers))
	for i, partitions := range supers {
		var stored [][]string
		for _, f := range partitions {
			stored = append(stored, namesOf(slices.DeleteFunc(slices.Clone(f.Readers), func(r reader) bool { return r.Subscribed })))
		}
		consumers[i] = admin.ConsumersOf(stored...)
	}
	for i, partitions := range supers {
		for _, f := range partitions {
			// An incomplete list of offsets doesn't show which consumers have no offset.
			if f.Messages > 0 && f.StoredOffsets <= len(f.Readers) {
				f.addUnstored(consumers[i], share, now)
			}
		}
	}
}

func namesOf(readers []reader) (names []string) {
	for _, r := range readers {
		names = append(names, admin.Exact(r.Reference, r.ReferenceBase64))
	}
	return names
}

func (stats *leaderStats) addUnstored(consumers admin.SuperConsumers, most int, now time.Time) {
	row := reader{State: admin.StateUnstored, Lag: stats.Messages, Elsewhere: true}
	if stats.OldestMS != 0 {
		row.LagMS = new(max(now.UnixMilli()-stats.OldestMS, 0))
	}
	var added []reader
	for name := range consumers.Unstored(namesOf(stats.Readers)) {
		if len(added) == most {
			stats.StoredOffsets = max(stats.StoredOffsets, len(consumers))
			break
		}
		row.Reference = name
		row.ReferenceBase64 = admin.Reference{}.Named(name).ReferenceBase64
		added = append(added, row)
	}
	stats.Readers = slices.Concat(stats.Readers, added) // a copy, because all requests share the collected stats
	stats.StoredOffsets = max(stats.StoredOffsets, len(stats.Readers))
	slices.SortStableFunc(stats.Readers, func(a, b reader) int { return cmp.Compare(b.Lag, a.Lag) })
}
