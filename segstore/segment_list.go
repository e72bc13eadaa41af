package segstore

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/segfile"
)

// segmentList owns the list of a log's segments: MANIFEST on disk, and the layout that readers
// see. Each change writes its record first, then switches the readers, and removes files last.
// Recovery fills the list. After that, only the methods in this file change it.
type segmentList struct {
	folder   *folder
	progress *progress // has the active segment's summary; a failed record makes it refuse appends
	cache    *logCache

	// Only the mutator, the one goroutine that may change the log, uses these.
	records  manifestFile
	state    manifest.State
	active   *segment  // nil if the log ends without an unsealed segment
	removals []removal // files that could not be removed yet
	// rewritten is the last compaction or repair, and thinned the cleaner's last thinning.
	rewritten, thinned rewriteJob
	// numberedUpTo is the last LSN of the cleaner's running round, or 0. No merge may take those segments.
	numberedUpTo chunk.LSN
	summed       struct { // the last result for the sealed segments; see cleaned
		segments []manifest.Summary
		cleaned  chunk.Cleaned
	}

	// layout is what readers see of the files. It is nil until the first recovery has ended.
	layout atomic.Pointer[layout]
	// truncations counts the recoveries, which include all truncations. Each one invalidates the file
	// positions that readers remember.
	truncations atomic.Uint64
	// pinnedBytes are those of replaced files that somebody still reads.
	pinnedBytes atomic.Int64
	// truncating is held while a truncation rereads the files. Take it before progress.mu.
	truncating wait.RWMutex
}

// layout is an immutable snapshot of a log's segments.
type layout struct {
	start    manifest.Start
	segments []*segment // ascending; the last may be active
}

// holding returns the index of the last segment that begins at or below lsn, or -1.
func (l *layout) holding(lsn chunk.LSN) int {
	return sort.Search(len(l.segments), func(i int) bool { return l.segments[i].name.FirstLSN > lsn }) - 1
}

// at is like holding, but searches by offset.
func (l *layout) at(o chunk.Offset) int {
	return sort.Search(len(l.segments), func(i int) bool { return l.segments[i].base > o }) - 1
}

// all returns the segments that readers see. It returns none while the log is being opened.
func (ls *segmentList) all() []*segment {
	if lay := ls.layout.Load(); lay != nil {
		return lay.segments
	}
	return nil
}

// publish shows readers the current files.
func (ls *segmentList) publish(segments []*segment) {
	ls.layout.Store(&layout{start: ls.state.Start, segments: segments})
}

// truncate runs the recovery that carries out a truncation. The tail, the layout and the files
// disagree meanwhile, so betweenTruncations waits.
func (ls *segmentList) truncate(recovery func()) {
	ls.truncating.Lock()
	defer ls.truncating.Unlock()
	recovery()
}

// betweenTruncations waits for a running truncation, and keeps the next one out while it calls look.
func (ls *segmentList) betweenTruncations(look func()) {
	ls.truncating.RLock()
	defer ls.truncating.RUnlock()
	look()
}

// summaries returns the summaries of all segments, the active one last. Mutator.
func (ls *segmentList) summaries() []manifest.Summary {
	if ls.active == nil {
		return ls.state.Segments
	}
	return append(slices.Clip(ls.state.Segments), ls.progress.summary)
}

// cleaned sums up what cleaners have done to all segments. Mutator.
func (ls *segmentList) cleaned() chunk.Cleaned {
	// A follower that copies a cleaned log asks for each chunk. Every change of the sealed segments gives another slice.
	sealed := ls.state.Segments
	if summed := ls.summed.segments; len(sealed) != len(summed) || len(sealed) > 0 && &sealed[0] != &summed[0] {
		ls.summed.segments = sealed
		ls.summed.cleaned = manifest.Cleaned(sealed)
	}
	all := ls.summed.cleaned
	all.Merge(ls.progress.summary.Cleaned())
	return all
}

// epochs returns the epoch table (rule C1 in replication/PROTOCOL.md), ascending. It has one
// line for each leader epoch, which says where that begins. Mutator.
func (ls *segmentList) epochs() []manifest.EpochLine {
	lines := append([]manifest.EpochLine(nil), ls.state.Lines...)
	// The lines of a compacted range are written before the chunk after it, so they may lie above the tail.
	lines = slices.DeleteFunc(lines, func(line manifest.EpochLine) bool { return line.LSN > ls.progress.tail.LSN })
	for _, line := range ls.progress.summary.Lines {
		// A segment with compacted ranges, or one that was opened again, has lines in both places.
		if n := len(lines); n == 0 || line.Epoch > lines[n-1].Epoch {
			lines = append(lines, line)
		}
	}
	return lines
}

// describe returns the descriptions and their segments. Call it from betweenTruncations.
func (ls *segmentList) describe() ([]SegmentInfo, []*segment) {
	segments := ls.all()
	infos := make([]SegmentInfo, len(segments))
	for i, s := range segments {
		infos[i].Damage = s.knownDamage()
		infos[i].DroppedBytes = s.dropped.Load()
		infos[i].Summary, infos[i].Sealed = ls.progress.summaryOf(s)
	}
	return infos, segments
}

// infos describes all segments from the log start on.
func (ls *segmentList) infos() (infos []SegmentInfo) {
	ls.betweenTruncations(func() { infos, _ = ls.describe() })
	return infos
}

// record writes a record to MANIFEST and applies it to the state in memory.
func (ls *segmentList) record(r *manifest.Record) error {
	_, err := ls.tryRecord(r)
	return err
}

// tryRecord is record for a caller that can undo its step. unwritten means that the record has
// certainly not reached the disk. Any other failure poisons the log: it takes no chunks until
// it is reopened.
func (ls *segmentList) tryRecord(r *manifest.Record) (unwritten bool, err error) {
	if err := ls.records.append(r); err != nil {
		return ls.records.broken == nil, ls.progress.poisonIf(err, ls.records.broken)
	}
	if err := ls.state.Apply(r); err != nil {
		return false, ls.progress.poisonIf(err, err)
	}
	return false, nil
}

// announce writes a record that the next recovery carries out. A failure poisons the log.
func (ls *segmentList) announce(step string, r *manifest.Record) error {
	if err := ls.records.append(r); err != nil {
		return ls.progress.poisonIf(ls.folder.wrap(step, err), err)
	}
	return nil
}

// announceTruncationAnew announces a truncation after n in a new MANIFEST. It is for a log that is
// closing after a failed sync, which may have been that of the old MANIFEST.
func (ls *segmentList) announceTruncationAnew(n chunk.LSN) error {
	return ls.records.rewrite(append(ls.state.Records(), manifest.Record{Kind: manifest.KindTruncate, LSN: n}))
}

// begin adds a new active segment. MANIFEST names a segment only once it is sealed.
func (ls *segmentList) begin(s *segment, summary manifest.Summary) {
	ls.active = s
	ls.progress.setSummary(summary)
	ls.publish(append(slices.Clip(ls.all()), s))
}

// seal shows readers that the active segment is complete. The caller must have recorded that in
// MANIFEST.
func (ls *segmentList) seal(summary *manifest.Summary) {
	ls.active.summary.Store(summary)
	ls.active.sparse.Store(nil)
	ls.active = nil
	ls.progress.setSummary(manifest.Summary{})
}

// moveStart drops the segments before the one with the index to, oldest first. After a crash,
// recovery removes the files that are left.
func (ls *segmentList) moveStart(to int) error {
	s := ls.summaries()[to]
	start := manifest.Start{LSN: s.FirstLSN, Offset: s.BaseOffset, Digest: s.DigestBefore, Line: manifest.LineAt(ls.epochs(), s.FirstLSN-1)}
	if err := ls.record(&manifest.Record{Kind: manifest.KindStart, Start: start}); err != nil {
		return ls.folder.wrap("move the log start", err)
	}
	segments := ls.all()
	ls.publish(segments[to:])
	for _, g := range segments[:to] {
		g.retire()
		ls.removals = append(ls.removals, removal{file: segfile.SegmentFile(g.name)})
		ls.removeIndexes(g)
	}
	ls.retryRemovals()
	ls.shrinkManifest()
	return nil
}

// rewriteJob is a job that writes a file to replace the segments with some LSNs. It runs until it sets over.
type rewriteJob struct {
	first, last chunk.LSN
	over        *atomic.Bool
}

func (r *rewriteJob) running() bool { return r.over != nil && !r.over.Load() }

func (r *rewriteJob) holds(first, last chunk.LSN) bool {
	return r.running() && first <= r.last && r.first <= last
}

// rewriting reports whether a job is writing a file that will replace sealed segments.
func (ls *segmentList) rewriting() bool { return ls.rewritten.running() || ls.thinned.running() }

// isRewriting reports whether the cleaner must wait for another job before it rewrites the segments with some LSNs.
func (ls *segmentList) isRewriting(first, last chunk.LSN) bool {
	return ls.rewritten.holds(first, last) || ls.thinned.running()
}

// reserveForCleaner keeps compaction away from the segments that the cleaner needs.
func (ls *segmentList) reserveForCleaner(in *plan.CompactInput) {
	for i := range in.Segments {
		s := &in.Segments[i]
		if s.LastLSN <= ls.numberedUpTo {
			in.Unmergeable = i + 1
		}
		if ls.thinned.holds(s.FirstLSN, s.LastLSN) {
			in.LeaveAlone(i)
		}
	}
}

// startRewriting registers a job. It returns the number of truncations so far, by which recordReplaced detects a
// truncation during the job.
func (ls *segmentList) startRewriting(job rewriteJob, thins bool) (truncations uint64) {
	if thins {
		ls.thinned = job
	} else {
		ls.rewritten = job
	}
	return ls.truncations.Load()
}

// recordReplaced writes the record that puts a finished file in the place of old segments. The work
// began at that count of truncations. unwritten is as for tryRecord.
//
// Errors: ErrStale, I/O errors.
func (ls *segmentList) recordReplaced(old []manifest.Summary, by *manifest.Summary, truncations uint64) (unwritten bool, err error) {
	record := manifest.Record{Kind: manifest.KindReplaced, Summary: *by}
	for i := range old {
		record.Old = append(record.Old, old[i].Name())
	}
	// Every truncation runs recovery, which has removed the new file.
	if trial := ls.state; truncations != ls.truncations.Load() || trial.Apply(&record) != nil {
		return true, ErrStale
	}
	return ls.tryRecord(&record)
}

// replace shows readers the segment of recordReplaced, and lets the old ones go.
func (ls *segmentList) replace(old []*segment, s *segment) {
	// A reader that finds its place in the new file must not get the old chunk from the cache, which lacks its hole.
	if s.summary.Load().IsThinned() || slices.ContainsFunc(old, func(g *segment) bool { return g.summary.Load().IsThinned() }) {
		ls.cache.clear()
	}
	before := ls.all()
	last := s.summary.Load().LastLSN
	segments := make([]*segment, 0, len(before))
	for _, b := range before {
		switch {
		case b == old[0]:
			segments = append(segments, s)
		case b.name.FirstLSN < s.name.FirstLSN || b.name.FirstLSN > last:
			segments = append(segments, b)
		}
	}
	ls.publish(segments)
	for _, g := range old {
		g.retire()
		ls.removals = append(ls.removals, removal{file: segfile.SegmentFile(g.name), read: g})
		ls.removeIndexes(g)
	}
	ls.retryRemovals()
	ls.shrinkManifest()
}

// retireAll sends the readers away from all segments, because the log closes or is truncated.
func (ls *segmentList) retireAll() {
	for _, s := range ls.all() {
		s.retire()
	}
}

// reset forgets the files before recovery reads them again.
func (ls *segmentList) reset() {
	ls.truncations.Add(1)
	ls.retireAll()
	ls.active = nil
	ls.removals = nil
}

// removal is a file that the log no longer holds. A replaced file stays while somebody reads
// it, so that its disk usage remains visible.
type removal struct {
	file string
	read *segment // nil if readers don't matter
	// waitsSince is when forceRemovals first saw it, or 0.
	waitsSince chunk.Timestamp
}

// readersGraceMillis is enough for a consumer that keeps up to get the rest of a frame.
const readersGraceMillis = 5000

// forceRemovals removes the files that have been waiting for readers for too long. A connection that is still sending a
// chunk from one fails.
func (ls *segmentList) forceRemovals(now chunk.Timestamp) {
	for i := range ls.removals {
		f := &ls.removals[i]
		f.waitsSince = cmp.Or(f.waitsSince, now)
		if f.read != nil && now-f.waitsSince >= readersGraceMillis {
			ls.folder.handles.revoke(f.read)
			f.read = nil
		}
	}
	ls.retryRemovals()
}

func (ls *segmentList) removeIndexes(s *segment) {
	ls.removals = append(ls.removals, removal{file: segfile.IndexFile(s.name)}, removal{file: segfile.TimesFile(s.name)})
}

// retryRemovals removes the files that the log has dropped, and keeps the list of those that stay.
func (ls *segmentList) retryRemovals() {
	left := ls.removals[:0]
	var pinned int64
	for _, f := range ls.removals {
		if f.read != nil && f.read.pins.Load() > 0 {
			pinned += f.read.end.Load()
			left = append(left, f)
			continue
		}
		if err := ls.folder.fs.Remove(ls.folder.file(f.file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			left = append(left, f)
		}
	}
	clear(ls.removals[len(left):])
	ls.removals = left
	ls.pinnedBytes.Store(pinned)
}

// shrinkManifest rewrites MANIFEST when most of its records are obsolete. It returns no error,
// because a failed write marks the file as broken, and the next attempt to add a record reports
// that.
func (ls *segmentList) shrinkManifest() {
	records := ls.state.Records()
	if len(ls.removals) == 0 && manifest.WorthRewriting(ls.records.size, int64(len(manifest.Encode(ls.folder.inc, records)))) {
		if ls.records.rewrite(records) == nil {
			ls.state.Obsolete = nil
		}
	}
}
