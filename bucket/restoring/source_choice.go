package restoring

import (
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// Wanted is what a command knows about the folder that its user means.
type Wanted struct {
	Until chunk.Timestamp
	// Own is the folder of the cluster that the command restores into, or "". TookOver means that it was another cluster's.
	Own      string
	TookOver bool
	// Begun are the folders from which an interrupted run of the same command has read.
	Begun []*Source
}

// Choose returns the folders that the user may mean. Unless that is exactly one, the user must name it.
//
// After a disaster, a bucket has folders of both the lost cluster and the new one. So the own folder comes last, unless
// the user asks for a past time, or the cluster has taken that folder over: it may then be a standby's, beside the older
// one of the dead primary. A folder that a take-over has left counts only if it is named.
//
// Messages never decide, because they may be those of a cluster that was abandoned on purpose. But a folder without any
// is not chosen over one that has some, because releases up to 0.7 don't mark the folder that a take-over leaves.
func Choose(all []*Source, w Wanted) []*Source {
	if len(all) == 1 && all[0].Named {
		return all
	}
	if len(w.Begun) == 1 {
		return w.Begun
	}
	unmarked := those(all, func(s *Source) bool { return !s.Left })
	likely := unmarked
	if len(w.Begun) > 0 {
		likely = w.Begun
	}
	if w.TookOver { // an unmarked folder without streams may be the one that it has left
		likely = AtTime(likely, archive.Forever)
	} else if w.Until == archive.Forever {
		likely = Prefer(likely, func(s *Source) bool { return s.Cluster != w.Own })
	}
	likely = AtTime(likely, w.Until)
	hasMessages := func(s *Source) bool { return s.HasMessages }
	if slices.ContainsFunc(likely, hasMessages) {
		return likely
	}
	return slices.Concat(likely, those(unmarked, hasMessages))
}

// Prefer returns the sources that meet a condition, or all if none does.
func Prefer(sources []*Source, meets func(*Source) bool) []*Source {
	if some := those(sources, meets); len(some) > 0 {
		return some
	}
	return sources
}

// AtTime prefers the folders that have streams, and among them those that had begun at a time.
func AtTime(sources []*Source, until chunk.Timestamp) []*Source {
	return Prefer(Prefer(sources, func(s *Source) bool { return s.HasStreams }), func(s *Source) bool { return s.Began <= until })
}

func those(sources []*Source, meets func(*Source) bool) []*Source {
	return slices.DeleteFunc(slices.Clone(sources), func(s *Source) bool { return !meets(s) })
}
