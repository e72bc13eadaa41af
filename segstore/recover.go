package segstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/tracking"
)

// Recovery tells what opening a log found and did.
type Recovery struct {
	// Tail is the last chunk of the log, and durable.
	Tail chunk.Tail
	// Mark is the durable mark: the highest LSN known to have been synced. A Mark above Tail
	// means damage.
	Mark chunk.LSN
	// Damage lists unreadable sealed segments. Damage at the log's end comes first, and sets NonVoting
	// to NonVotingDamaged.
	Damage []*DamageError
	// NonVoting is why the replica counts towards no majority, as the journal has it after
	// recovery.
	NonVoting journal.NonVotingReason
	// TornBytes were truncated from the end of the unsealed file.
	TornBytes int64
	// Sealed counts the seals that MANIFEST lacked. TruncationDone means that an interrupted
	// truncation was finished.
	Sealed         int
	TruncationDone bool
	// ManifestRebuilt: MANIFEST was missing or damaged and made again from the
	// segments' footers.
	ManifestRebuilt bool
	// Reopened: the log ended in a sealed segment, which was opened again.
	Reopened bool
	// These list file names. Ignored files are unknown and could not be moved.
	Quarantined, Ignored, Removed []string
	// ReadBytes is how much of the unsealed file recovery has read, from the checkpoint on.
	ReadBytes int64
}

// recovery reads a log's files and brings them into a consistent state, in these steps:
//
//  1. Take the stream's records out of the shared log, and list the directory.
//  2. Read MANIFEST, or rebuild it from the footers.
//  3. Add the sealed records that MANIFEST lacks.
//  4. Remove obsolete files, and quarantine unknown ones.
//  5. Finish an interrupted truncation, before any length or mark is checked.
//  6. Reopen the last segment if it is sealed.
//  7. Scan the unsealed file. Truncate a torn tail, but keep damage.
//  8. Sync the chunks above the durable mark. Only then do they count as durable.
//  9. Rebuild tracking from the last complete snapshot, unless the scan did.
//
// Two invariants: nothing that may be below the durable mark is truncated or deleted, and a crash
// at any point leaves a state from which the same steps lead to the same log. The obvious way, to
// truncate at the first bad chunk, would call rot a torn tail and lose acknowledged chunks
// silently.
type recovery struct {
	*Recovery
	// These are the parts of the log that recovery fills.
	folder   *folder
	progress *progress
	segments *segmentList
	writer   *writer

	config *Config
	// justCreated means that the stream was just created, so MANIFEST needs no further sync.
	justCreated bool
	// files are the segment files that are there, with their sizes.
	files   map[manifest.Name]int64
	indexes map[manifest.Name][]string // the files of both kinds
	unknown []string
	// sealed are the files that records name; set before tidying.
	sealed map[manifest.Name]*manifest.Summary
	// mark is the journal's newest mark; the scan may raise it.
	mark chunk.LSN
	// finishedTruncation means that MANIFEST still has the records of a finished truncation.
	finishedTruncation bool
	// lineMissing means that the scan found an epoch without an entry in the epoch table. The epoch began in a
	// compacted range, among chunks that the leader had compacted away.
	lineMissing bool
}

// recover reads the log's files again and replaces everything known about it.
func (l *Log) recover(fresh bool) (Recovery, error) {
	l.progress.reset()
	l.segments.reset()
	l.cache.clear()
	l.writer.cursor = cursor{}
	var out Recovery
	r := &recovery{
		Recovery: &out, folder: &l.folder, progress: &l.progress, segments: &l.segments, writer: &l.writer,
		config: &l.config, justCreated: fresh, files: map[manifest.Name]int64{}, indexes: map[manifest.Name][]string{},
	}
	l.recoveryFailed = true
	err := r.run()
	l.recoveryFailed = err != nil
	return out, err
}

func (r *recovery) run() error {
	// The next start must not replay, from the shared write-ahead log, chunks that this recovery
	// truncates.
	if !r.justCreated {
		if err := r.folder.shared.Release(r.folder.inc); err != nil {
			return err
		}
	}
	kept, _ := r.progress.journal.State(r.folder.inc)
	r.mark = kept.Mark
	r.NonVoting = kept.NonVoting
	r.progress.raiseCommit(kept.Commit)
	if err := r.list(); err != nil {
		return err
	}
	if err := r.manifest(); err != nil {
		return err
	}
	if err := r.recordFirstOffset(); err != nil {
		return err
	}
	if err := r.finishSeals(); err != nil {
		return err
	}
	if n := len(r.segments.state.Segments); n > 0 { // a sealed record is of synced chunks
		r.mark = max(r.mark, r.segments.state.Segments[n-1].LastLSN)
	}
	if err := r.tidy(); err != nil {
		return err
	}
	if err := r.finishTruncation(); err != nil {
		return err
	}
	return r.openTail()
}

// list reads the directory.
func (r *recovery) list() error {
	found, err := r.folder.fs.List(r.folder.dir)
	if err != nil {
		return err
	}
	for _, e := range found {
		name, suffix, ours := segfile.ParseFile(e.Name)
		switch {
		case !e.IsRegular():
			r.unknown = append(r.unknown, e.Name)
		case ours && suffix == segfile.SegmentSuffix:
			r.files[name] = e.Size
		case ours:
			r.indexes[name] = append(r.indexes[name], e.Name)
		case e.Name == segfile.ManifestName || e.Name == segfile.CheckpointName:
		case segfile.IsTemporary(e.Name):
			if err := r.remove(e.Name); err != nil {
				return err
			}
		default:
			r.unknown = append(r.unknown, e.Name)
		}
	}
	return nil
}

// record appends a record to MANIFEST and applies it.
func (r *recovery) record(record *manifest.Record) error {
	if err := r.segments.records.append(record); err != nil {
		return err
	}
	r.finishedTruncation = r.finishedTruncation || record.Kind == manifest.KindTruncateDone
	return r.segments.state.Apply(record)
}

func (r *recovery) remove(file string) error {
	r.Removed = append(r.Removed, file)
	return r.folder.fs.Remove(r.folder.file(file))
}

func (r *recovery) quarantine(file string) error {
	r.Quarantined = append(r.Quarantined, file)
	return r.folder.quarantine.move(r.folder.file(file))
}

// finishSeals adds the sealed records that an outdated copy of MANIFEST lacks. It takes them
// from the footers of files that another file follows.
//
// A crash during a seal leaves a footer in the last file. That footer proves little, because it may
// have reached the disk before its chunks. The scan verifies the chunks and truncates the footer as
// a torn tail. The result equals sealing the file and reopening it.
func (r *recovery) finishSeals() error {
	for {
		first, _, _, _ := r.segments.state.End()
		name, ok := r.newest(first)
		if !ok {
			return nil
		}
		sum, ok, err := r.footer(name)
		if err != nil || !ok {
			return err
		}
		if r.segments.state.TruncationOpen && sum.LastLSN >= r.segments.state.TruncateAfter {
			return nil // the truncation is about to take it
		}
		if !r.footerProvesSync(&sum) {
			return nil
		}
		record := manifest.Record{Kind: manifest.KindSealed, Summary: sum}
		if trial := r.segments.state; trial.Apply(&record) != nil {
			return nil // not a segment of this log; the scan judges the bytes
		}
		if err := r.syncFile(name); err != nil {
			return err
		}
		if err := r.record(&record); err != nil {
			return err
		}
		r.Sealed++
	}
}

// footerProvesSync reports whether the chunks before a footer were synced. They were if
// another file follows, or if compaction wrote the file: it syncs before it writes the
// footer.
func (r *recovery) footerProvesSync(footer *manifest.Summary) bool {
	_, followed := r.newest(footer.LastLSN + 1)
	return followed || footer.Generation > 0
}

// newest returns the file with the highest generation that begins at an LSN.
func (r *recovery) newest(first chunk.LSN) (name manifest.Name, found bool) {
	for n := range r.files {
		if n.FirstLSN == first && (!found || n.Generation > name.Generation) {
			name = n
			found = true
		}
	}
	return name, found
}

// footer reads a file's footer. ok is false unless it is valid and matches the file's name
// and length.
func (r *recovery) footer(name manifest.Name) (s manifest.Summary, ok bool, err error) {
	f, err := r.openFile(name, false)
	if err != nil {
		return s, false, err
	}
	defer func() { _ = f.Close() }()
	s, err = segfile.ReadFooter(f, r.folder.inc, r.files[name])
	switch {
	case errors.Is(err, manifest.ErrVersion):
		return s, false, fmt.Errorf("%w: %s: %w", ErrVersion, segfile.SegmentFile(name), err)
	case errors.Is(err, segfile.ErrRead):
		return s, false, err
	case err != nil || s.Name() != name:
		return s, false, nil
	}
	return s, true, nil
}

// tidy makes the directory match the records. It removes files below the log start oldest first,
// and files above a truncation newest first. So the remaining files are contiguous even if a crash
// interrupts it and MANIFEST is lost.
func (r *recovery) tidy() error {
	r.sealed = make(map[manifest.Name]*manifest.Summary, len(r.segments.state.Segments))
	for i := range r.segments.state.Segments {
		s := &r.segments.state.Segments[i]
		r.sealed[s.Name()] = s
	}
	var below, above []manifest.Name
	for name := range r.files {
		switch r.classify(name) {
		case superfluous:
			below = append(below, name)
		case truncatedAway:
			above = append(above, name)
		case unexplained:
			if err := r.quarantine(segfile.SegmentFile(name)); err != nil {
				return err
			}
			delete(r.files, name)
		}
	}
	slices.SortFunc(below, segfile.CompareNames)
	slices.SortFunc(above, segfile.CompareNames)
	slices.Reverse(above)
	for _, name := range append(below, above...) {
		if err := r.remove(segfile.SegmentFile(name)); err != nil {
			return err
		}
		delete(r.files, name)
	}
	for name, files := range r.indexes {
		if _, used := r.files[name]; used {
			continue
		}
		for _, file := range files {
			if err := r.remove(file); err != nil {
				return err
			}
		}
	}
	for _, file := range r.unknown {
		// An entry that can't be moved, such as a mount point, may stay. Its name collides
		// with none of the log's.
		if err := r.quarantine(file); err != nil {
			r.Ignored = append(r.Ignored, file)
		}
	}
	return nil
}

type fileStatus uint8

const (
	unexplained   fileStatus = iota
	named                    // a record says what it is
	superfluous              // its content is elsewhere, or was given up
	truncatedAway            // an open truncation takes it
	unsealed                 // it continues the log
)

// classify decides what a segment file is. It may be removed only if it was replaced, was
// truncated, lies below the log start, or is covered by a complete recorded file.
func (r *recovery) classify(name manifest.Name) fileStatus {
	state := &r.segments.state
	end, _, _, _ := state.End()
	switch {
	case r.sealed[name] != nil:
		return named
	case slices.Contains(state.Obsolete, name), name.FirstLSN < state.Start.LSN:
		return superfluous
	case state.TruncationOpen && name.FirstLSN > state.TruncateAfter:
		return truncatedAway
	case name.FirstLSN == end:
		if n, _ := r.newest(end); n == name {
			return unsealed
		}
	case name.FirstLSN < end && r.covered(name):
		return superfluous
	}
	return unexplained
}

// covered reports whether a recorded file of the right length holds this file's first LSN.
func (r *recovery) covered(name manifest.Name) bool {
	for i := range r.segments.state.Segments {
		s := &r.segments.state.Segments[i]
		if s.FirstLSN <= name.FirstLSN && name.FirstLSN <= s.LastLSN {
			return r.files[s.Name()] == s.FileSize()
		}
	}
	return false
}

// openTail finds the unsealed file, reads it, and puts the log together.
func (r *recovery) openTail() error {
	active, err := r.findActive()
	if err != nil {
		return err
	}
	if err := r.endTruncation(); err != nil {
		return err
	}
	if err := r.restoreLines(); err != nil {
		return err
	}
	if err := r.dropStaleRecords(); err != nil {
		return err
	}
	segments := make([]*segment, 0, len(r.segments.state.Segments)+1)
	for i := range r.segments.state.Segments {
		segments = append(segments, r.sealedSegment(&r.segments.state.Segments[i]))
		r.writer.unit.countSegment(&r.segments.state.Segments[i])
	}
	if active != nil {
		r.segments.active = active
		r.writer.unit.countSegment(&r.progress.summary)
		segments = append(segments, active)
	}
	r.foldTracking(segments)
	r.proveCommit()
	r.progress.recovered()
	r.Tail = r.progress.tail
	if err := r.updateJournal(); err != nil {
		return err
	}
	r.segments.publish(segments)
	return nil
}

// findActive returns the segment to append to, or nil if the log is empty or its end is
// damaged. It removes a file without any good chunk, because nothing relied on that file. If
// the log then ends in a sealed segment, findActive reopens it.
func (r *recovery) findActive() (*segment, error) {
	for {
		end, next, digest, tail := r.segments.state.End()
		r.writer.setTail(tail, next, digest)
		// Tracking from before a truncation or reset is void, even if it ends at the new tail's LSN.
		r.writer.tracking = tracking.New(r.config.Caps, r.segments.state.Start.LSN)
		name, ok := r.newest(end)
		if !ok {
			reopened, err := r.reopen()
			if err != nil {
				return nil, err
			}
			if reopened {
				continue
			}
			return nil, r.checkEnd(&DamageError{File: r.folder.dir, Segment: manifest.Name{FirstLSN: end}, Cause: errMissingEnd})
		}
		s, err := r.scan(name)
		if err != nil || s != nil || r.progress.damage != nil {
			return s, err
		}
		if err := errors.Join(r.remove(segfile.SegmentFile(name)), r.folder.fs.SyncDir(r.folder.dir)); err != nil {
			return nil, err
		}
		delete(r.files, name)
	}
}

var errMissingEnd = errors.New("no file holds them")

// sealedSegment returns the segment for a summary. If its file is missing or has the wrong
// length, the segment is marked damaged and the rest of the log stays usable.
func (r *recovery) sealedSegment(sum *manifest.Summary) *segment {
	s := newSealedSegment(r.folder, sum)
	if size, ok := r.files[s.name]; !ok || size != sum.FileSize() {
		cause := fmt.Errorf("file has %d bytes, want %d", size, sum.FileSize())
		if !ok {
			cause = errors.New("file is missing")
		}
		r.damaged(s, cause)
	}
	return s
}

// damaged marks a whole segment as unreadable.
func (r *recovery) damaged(s *segment, cause error) {
	sum, _ := r.progress.summaryOf(s)
	d := &DamageError{
		File: s.path(), Segment: s.name, First: sum.FirstLSN, Last: sum.LastLSN,
		Offset: sum.BaseOffset, Next: sum.NextOffset, Cause: cause,
	}
	s.damage.Store(d)
	r.Damage = append(r.Damage, d)
}

// proveCommit raises the known commit. Retention and compaction drop only committed chunks,
// so everything up to a dropped chunk is committed (rule C5 in replication/PROTOCOL.md).
func (r *recovery) proveCommit() {
	r.progress.raiseCommit(r.segments.state.Start.LSN - 1)
	for i := range r.segments.state.Segments {
		r.progress.raiseCommit(r.segments.state.Segments[i].DroppedLSN)
	}
}

// updateJournal records the result of the recovery.
func (r *recovery) updateJournal() error {
	damage := r.progress.damage
	if damage != nil {
		r.NonVoting = journal.NonVotingDamaged
	} else if r.folder.unsynced && r.progress.tail.LSN == 0 {
		return nil // the shared log has the new stream's state
	}
	return r.folder.syncer.Await(func(done func(error)) {
		r.progress.journal.Change(r.folder.inc, func(s *journal.StreamState) {
			if damage != nil {
				s.NonVoting = journal.NonVotingDamaged
				s.Mark = max(s.Mark, r.Mark)
			}
			s.Mark = max(s.Mark, r.progress.tail.LSN)
			s.Commit = max(s.Commit, min(r.progress.Commit(), s.Mark))
		}, done)
	})
}
