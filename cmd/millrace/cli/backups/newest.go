package backups

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// A scheduled backup goes on after a disaster, and saves the emptied or the new cluster. So the newest
// backup of a folder may be the wrong one. This file decides when the operator must name a backup.

// deletedMeanwhile is the reason for the only missing stream that is no fault of a backup.
const deletedMeanwhile = "it was deleted during the backup"

// isFailure reports whether a backup lacks a stream that it should have saved.
func isFailure(s archive.Skipped) bool {
	return !s.Super && s.Reason != "" && s.Reason != deletedMeanwhile
}

// choicesMax bounds the older backups that a refusal lists.
const choicesMax = 5

// candidate is one of the backups in a folder, reduced to what is needed to choose among them.
type candidate struct {
	path    string
	streams []archive.Entry
	skipped []archive.Skipped
	// namedExchange means that --only names one of its super streams or exchanges.
	namedExchange bool
}

func candidateOf(path string, m *archive.Manifest, chosen selection) candidate {
	c := candidate{path: path, streams: m.Streams, skipped: m.Skipped}
	if len(chosen.names) == 0 {
		return c
	}
	if f, err := definitions.Parse(m.Definitions); err == nil {
		c.namedExchange = slices.ContainsFunc(f.Exchanges, func(x definitions.Exchange) bool { return chosen.covers(x.VHost, x.Name) })
	}
	return c
}

// offers reports whether c has any of the selected streams.
func (c *candidate) offers(chosen selection) bool {
	return c.namedExchange || slices.ContainsFunc(c.streams, func(e archive.Entry) bool { return chosen.covers(e.VHost, e.Name) })
}

// lacks counts the selected streams of an older backup whose names c does not have.
func (c *candidate) lacks(older *candidate, chosen selection) (count int) {
	byName := c.byName()
	for _, e := range older.streams {
		if _, has := byName[key{e.VHost, e.Name}]; !has && chosen.covers(e.VHost, e.Name) {
			count++
		}
	}
	return count
}

func (c *candidate) byName() map[key]archive.Entry {
	return indexBy(c.streams, func(e archive.Entry) key { return key{e.VHost, e.Name} })
}

// replaces reports whether backup c is a successor of an older one. That is so if they share a stream with the same
// id, or if c has a restored stream under the name of each older one.
func (c *candidate) replaces(older *candidate) bool {
	byName := c.byName()
	restored := 0
	for _, old := range older.streams {
		now := byName[key{old.VHost, old.Name}]
		if now.Incarnation == old.Incarnation {
			return true
		}
		if now.Restored {
			restored++
		}
	}
	return restored == len(older.streams)
}

// A choice is an older backup that has what the newest one lacks.
type choice struct{ path, why string }

// choicesBeside returns the older backups that the operator may mean instead of the newest, which is first in the list.
func choicesBeside(list []candidate, chosen selection) (choices []choice) {
	newest := list[0]
	missed := slices.DeleteFunc(slices.Clone(newest.skipped), func(s archive.Skipped) bool {
		return !isFailure(s) || !chosen.covers(s.VHost, s.Name)
	})
	for i := 1; i < len(list); i++ {
		older := &list[i]
		why := ""
		missed = slices.DeleteFunc(missed, func(s archive.Skipped) bool {
			has := slices.ContainsFunc(older.streams, func(e archive.Entry) bool { return e.VHost == s.VHost && e.Name == s.Name })
			if has {
				why = terminal.Sprintf("has %q in %q, which the newest could not save", s.Name, s.VHost)
			}
			return has
		})
		replaced := false
		for later := i - 1; later >= 0 && !replaced; later-- {
			replaced = list[later].replaces(older)
		}
		if !replaced && older.offers(chosen) {
			why = fmt.Sprintf("has %s; then the cluster was replaced, or all its streams were deleted", output.Plural(len(older.streams), "stream"))
		}
		if why != "" {
			choices = append(choices, choice{older.path, why})
		}
	}
	return choices
}

// checkNewest refuses the first of a folder's backups if an older one may be meant.
func (r *restore) checkNewest(paths []string) error {
	var list []candidate
	for i, path := range paths {
		m, err := readManifest(path)
		if err == nil {
			list = append(list, candidateOf(path, m, r.chosen))
		} else if i == 0 { // a damaged older backup is no choice
			return err
		}
	}
	choices := choicesBeside(list, r.chosen)
	if len(choices) == 0 {
		r.noteDropped(list)
		return nil
	}
	return refuseNewest("the newest backup lacks streams of an older one", choices, choice{paths[0], "is the newest, with " + output.Plural(len(list[0].streams), "stream")})
}

// refuseNewest asks the operator to name a backup.
func refuseNewest(why string, older []choice, newest choice) error {
	refusal := terminal.Fail(terminal.Unsafe, "%s, so repeat the command with the path of one backup", why)
	for _, c := range append(older[:min(len(older), choicesMax)], newest) {
		refusal.Suggest(shell.Millrace("restore", c.path).Explained(c.why))
	}
	return refusal
}

// noteDropped counts the streams that were deleted or skipped between the two newest backups.
func (r *restore) noteDropped(list []candidate) {
	if len(list) < 2 {
		return
	}
	if count := list[0].lacks(&list[1], r.chosen); count > 0 {
		r.note("the newest backup lacks %s of the previous one, %s", output.Plural(count, "stream"), list[1].path)
	}
}
