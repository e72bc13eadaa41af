package plan

import (
	"slices"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup/archive"
)

// A scheduled backup goes on after a disaster, and saves the emptied or the new cluster. So the newest
// backup of a folder may be the wrong one. This file decides when the operator must name a backup.

// DeletedMeanwhile is the reason for the only missing stream that is no fault of a backup.
const DeletedMeanwhile = "it was deleted during the backup"

// isFailure reports whether a backup lacks a stream that it should have saved.
func isFailure(s archive.Skipped) bool {
	return !s.Super && s.Reason != "" && s.Reason != DeletedMeanwhile
}

// LackedStreams returns the streams whose messages a backup lacks, although the cluster had them.
func LackedStreams(list []archive.Skipped) (names []Key) {
	for _, s := range list {
		if !s.Super && s.Reason != DeletedMeanwhile {
			names = append(names, Key{s.VHost, s.Name})
		}
	}
	return names
}

// MayLackStreams reports whether a backup has failed to save a stream that belongs to the selection.
// A selection of named streams is whole, because Apply has found each of them. A named exchange is not,
// because the backup also lacks the bindings of the streams that it could not save.
func (c Selection) MayLackStreams(skipped []archive.Skipped, stale bool, selected *definitions.File) bool {
	if len(c.Names) > 0 && len(selected.Exchanges) == 0 {
		return false
	}
	return stale || slices.ContainsFunc(skipped, func(s archive.Skipped) bool {
		return isFailure(s) && c.coversVHost(s.VHost)
	})
}

// Candidate is one of the backups in a folder, reduced to what is needed to choose among them.
type Candidate struct {
	Path    string
	Streams []archive.Entry
	skipped []archive.Skipped
	// namedExchange means that --only names one of its super streams or exchanges.
	namedExchange bool
}

// CandidateOf reduces the backup at a path.
func CandidateOf(path string, m *archive.Manifest, chosen Selection) Candidate {
	c := Candidate{Path: path, Streams: m.Streams, skipped: m.Skipped}
	if len(chosen.Names) == 0 {
		return c
	}
	if f, err := definitions.Parse(m.Definitions); err == nil {
		c.namedExchange = slices.ContainsFunc(f.Exchanges, func(x definitions.Exchange) bool { return chosen.covers(x.VHost, x.Name) })
	}
	return c
}

// offers reports whether c has any of the selected streams.
func (c *Candidate) offers(chosen Selection) bool {
	return c.namedExchange || slices.ContainsFunc(c.Streams, func(e archive.Entry) bool { return chosen.covers(e.VHost, e.Name) })
}

// Lacks counts the selected streams of an older backup whose names c does not have.
func (c *Candidate) Lacks(older *Candidate, chosen Selection) (count int) {
	byName := c.byName()
	for _, e := range older.Streams {
		if _, has := byName[Key{e.VHost, e.Name}]; !has && chosen.covers(e.VHost, e.Name) {
			count++
		}
	}
	return count
}

func (c *Candidate) byName() map[Key]archive.Entry {
	return IndexBy(c.Streams, func(e archive.Entry) Key { return Key{e.VHost, e.Name} })
}

// replaces reports whether backup c is a successor of an older one. That is so if they share a stream with the same
// id, or if c has a restored stream under the name of each older one.
func (c *Candidate) replaces(older *Candidate) bool {
	byName := c.byName()
	restored := 0
	for _, old := range older.Streams {
		now := byName[Key{old.VHost, old.Name}]
		if now.Incarnation == old.Incarnation {
			return true
		}
		if now.Restored {
			restored++
		}
	}
	return restored == len(older.Streams)
}

// A Choice is an older backup that has what the newest one lacks.
type Choice struct {
	Path string
	// Unsaved is a stream of it that the newest backup could not save, if any.
	Unsaved Key
	// Abandoned counts its streams if no later backup succeeds it, and is 0 otherwise.
	Abandoned int
}

// ChoicesBeside returns the older backups that the operator may mean instead of the newest, which is first in the list.
func ChoicesBeside(list []Candidate, chosen Selection) (choices []Choice) {
	newest := list[0]
	missed := slices.DeleteFunc(slices.Clone(newest.skipped), func(s archive.Skipped) bool {
		return !isFailure(s) || !chosen.covers(s.VHost, s.Name)
	})
	for i := 1; i < len(list); i++ {
		older := &list[i]
		choice := Choice{Path: older.Path}
		missed = slices.DeleteFunc(missed, func(s archive.Skipped) bool {
			has := slices.ContainsFunc(older.Streams, func(e archive.Entry) bool { return e.VHost == s.VHost && e.Name == s.Name })
			if has {
				choice.Unsaved = Key{s.VHost, s.Name}
			}
			return has
		})
		replaced := false
		for later := i - 1; later >= 0 && !replaced; later-- {
			replaced = list[later].replaces(older)
		}
		if !replaced && older.offers(chosen) {
			choice.Abandoned = len(older.Streams)
		}
		if choice != (Choice{Path: older.Path}) {
			choices = append(choices, choice)
		}
	}
	return choices
}

// A backup saves what it can read. While the bucket is down, that leaves out the tiered messages, which an older
// backup may have. Neither backup is then right for everybody, so the operator must name one.

// EarlierEntry returns the index of a stream among those of an older backup, or -1.
func EarlierEntry(older []archive.Entry, stream *archive.Entry) int {
	return slices.IndexFunc(older, func(e archive.Entry) bool {
		restoredFrom := stream.Restored && e.VHost == stream.VHost && e.Name == stream.Name // a restore keeps the offsets
		return e.Incarnation == stream.Incarnation || restoredFrom
	})
}

// JudgeOlder judges the next older backup. found counts its messages that the newest could not read. The operator
// is offered the newest one that has some and, if that is partial too, the newest whole one. A whole one ends the search,
// because the messages that it lacks were deleted or not yet published.
func JudgeOlder(found uint64, whole bool, offered int) (offer, last bool) {
	return found > 0 && (whole || offered == 0), whole
}
