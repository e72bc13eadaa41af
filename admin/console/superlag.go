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

// addUnstored adds the lags that admin.SuperConsumers asks for. The partitions share readersMax
// such rows. StoredOffsets counts those that don't fit too, so the browser can tell how many it lacks.
func addUnstored(supers [][]*leaderStats, now time.Time) {
	share := max(readersMax/max(len(slices.Concat(supers...)), 1), 1)
	consumers := make([]admin.SuperConsumers, len(supers))
	for i, partitions := range supers {
		var stored [][]string
		for _, f := range partitions {
			stored = append(stored, f.references())
		}
		consumers[i] = admin.ConsumersOf(stored...)
	}
	for i, partitions := range supers {
		for _, f := range partitions {
			// A report that lacks some offsets can't tell who has none.
			if f.Messages > 0 && f.StoredOffsets <= len(f.Readers) {
				f.addUnstored(consumers[i], share, now)
			}
		}
	}
}

func (f *leaderStats) references() (names []string) {
	for _, r := range f.Readers {
		names = append(names, admin.Exact(r.Reference, r.ReferenceBase64))
	}
	return names
}

func (f *leaderStats) addUnstored(consumers admin.SuperConsumers, most int, now time.Time) {
	row := reader{State: admin.StateUnstored, Lag: f.Messages, Elsewhere: true}
	if f.OldestMS != 0 {
		row.LagMS = new(max(now.UnixMilli()-f.OldestMS, 0))
	}
	var added []reader
	for name := range consumers.Unstored(f.references()) {
		if len(added) == most {
			f.StoredOffsets = max(f.StoredOffsets, len(consumers))
			break
		}
		row.Reference = name
		row.ReferenceBase64 = admin.Reference{}.Named(name).ReferenceBase64
		added = append(added, row)
	}
	f.Readers = slices.Concat(f.Readers, added) // a copy, because all requests share a survey's result
	f.StoredOffsets = max(f.StoredOffsets, len(f.Readers))
	slices.SortStableFunc(f.Readers, func(a, b reader) int { return cmp.Compare(b.Lag, a.Lag) })
}
