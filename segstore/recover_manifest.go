package segstore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// manifest reads MANIFEST and applies its records.
func (r *recovery) manifest() error {
	r.segments.records = manifestFile{fs: r.folder.fs, dir: r.folder.dir, inc: r.folder.inc, folder: r.folder, state: &r.segments.state}
	b, exists, err := readIfThere(r.folder.fs, r.segments.records.path())
	if err != nil {
		return err
	}
	records, good, err := manifest.Decode(r.folder.inc, b)
	if errors.Is(err, manifest.ErrVersion) {
		return fmt.Errorf("%w: %w", ErrVersion, err)
	}
	if err == nil && good > 0 {
		r.segments.state, err = manifest.Fold(r.folder.inc, records)
	}
	if err != nil || good == 0 {
		return r.rebuild(exists)
	}
	r.segments.records.size = int64(good)
	live := int64(len(manifest.Encode(r.folder.inc, r.segments.state.Records())))
	if good < len(b) || manifest.WorthRewriting(int64(good), live) && len(r.segments.state.Obsolete) == 0 {
		return r.segments.records.rewrite(r.segments.state.Records())
	}
	if r.justCreated {
		r.justCreated = false
		return nil
	}
	if len(records) == 0 { // most quiet streams; two syncs for each would dominate a start
		r.segments.records.nameInDoubt = true
		return nil
	}
	r.finishedTruncation = slices.ContainsFunc(records, func(record manifest.Record) bool { return record.Kind == manifest.KindTruncateDone })
	return r.segments.records.resync(records)
}

// dropStaleRecords rewrites MANIFEST without finished truncations and without epoch lines above the tail.
// Otherwise damage to the file's end could open a truncation again, and the next start would drop all
// chunks written since. A full disk leaves this to the next start.
func (r *recovery) dropStaleRecords() error {
	// A follower records the epoch lines of a compacted range before it writes the chunk after the compacted
	// range. A crash in between leaves lines above the tail, which are dropped here. A damaged log keeps its
	// lines, because their chunks may be readable again at the next start.
	if n := manifest.CountLines(r.segments.state.Lines, r.progress.tail.LSN); n < len(r.segments.state.Lines) && r.progress.damage == nil {
		// The rewritten MANIFEST may have no records, and recovery does not sync such a file. A
		// power loss could then bring the old file back, so cancel the lines there too.
		if len(r.segments.state.Segments) == 0 {
			if err := r.truncateAtTail(); err != nil {
				return err
			}
		}
		r.segments.state.Lines = r.segments.state.Lines[:min(n, len(r.segments.state.Lines))]
	} else if !r.finishedTruncation {
		return nil
	}
	err := r.segments.records.rewrite(r.segments.state.Records())
	if vfs.Full(err) {
		return r.manifest()
	}
	return err
}

// restoreLines writes the epoch lines of compacted ranges to MANIFEST again.
//
// An epoch line says at which LSN a leader's epoch begins. Replicas compare their tables of lines
// to find where their logs diverge. Usually a chunk shows the line, because each epoch begins with
// a flagged chunk. But a follower never gets a compacted range: chunks without messages that its
// leader had already compacted away. It gets only the lines of the epochs that begin there:
//
//	LSN     1  2  3  4  5  6  7
//	epoch   1  1  1  2  2  2  2
//	stored  x  x  ·  ·  ·  x  x     no stored chunk shows that epoch 2 begins at LSN 4
//
// Without that line, epoch 1 seems to go on. If this replica then led, a follower could keep its
// uncommitted chunks of epoch 1 and take them for committed. So a lost line is estimated at the
// start of its range, here LSN 3: an estimate may be early, but never late (FORMAT.md 9.8).
//
// A segment's footer and the checkpoint (a saved summary of the unsealed segment) hold copies of
// the lines. Lines from the checkpoint go to MANIFEST too, because a truncation may remove it. Only
// the lines that no file has are estimated. That means reading the segment's chunk headers, which
// would slow down every start, so it happens only where a line may be missing.
func (r *recovery) restoreLines() error {
	// MANIFEST has lost records if it was rebuilt, if it was an old copy that lacked seals, or if
	// the scan of the unsealed segment met an epoch without a line. Then any line may be missing.
	recordsLost := r.ManifestRebuilt || r.Sealed > 0 || r.lineMissing
	lines := r.segments.epochs()
	restored := false
	previousEpoch := r.segments.state.Start.Line.Epoch
	for _, s := range append(slices.Clip(r.segments.state.Segments), r.progress.summary) {
		// An earlier start may have rebuilt MANIFEST and crashed before it got here. MANIFEST then
		// looks whole, and the loss shows only in a segment that ends in an epoch without a line.
		lacksLastEpoch := manifest.LineAt(lines, s.LastLSN).Epoch < s.LastEpoch
		suspect := recordsLost || lacksLastEpoch
		mayLackChunks := s.DroppedLSN > 0
		beginsEpoch := s.LastEpoch > previousEpoch
		if suspect && mayLackChunks && beginsEpoch {
			lines = r.estimateLines(lines, &s)
			restored = true
		}
		previousEpoch = s.LastEpoch
	}
	if !restored {
		return nil
	}
	if active := r.progress.summary; active.Size > 0 { // for its next checkpoint and its footer
		active.Lines = slices.Clone(lines[manifest.CountLines(lines, active.FirstLSN-1):])
		r.progress.setSummary(active)
	}
	// The table in lines ends at the tail. dropStaleRecords decides about the lines above it.
	aboveTail := r.segments.state.Lines[manifest.CountLines(r.segments.state.Lines, r.progress.tail.LSN):]
	r.segments.state.Lines = slices.Concat(lines, aboveTail)
	return r.segments.records.rewrite(r.segments.state.Records())
}

// estimateLines adds a line for each epoch that a segment's chunks show and the table lacks. It treats an
// unreadable rest of the file as a compacted range. Readers and the scrub report that damage.
func (r *recovery) estimateLines(lines []manifest.EpochLine, s *manifest.Summary) []manifest.EpochLine {
	last := s.FirstLSN - 1
	next := s.BaseOffset
	if f, err := r.openFile(s.Name(), false); err == nil {
		defer func() { _ = f.Close() }()
		w := segfile.NewWalker(f, r.folder.inc, 0, s.Size, false)
		for {
			h, _, _, _, err := w.Next()
			if err != nil {
				break
			}
			if !h.Has(chunk.FlagEpochStart) {
				lines = manifest.EstimateLine(lines, last, chunk.Tail{Epoch: h.Epoch, LSN: h.LSN - 1}, next)
			}
			last = h.LSN
			next = h.Next()
		}
	}
	return manifest.EstimateLine(lines, last, s.Tail(), next)
}

// recordFirstOffset makes a new log start at Config.FirstOffset. The record is durable before
// the log takes a chunk, and the next recovery repeats a write that a crash has interrupted.
func (r *recovery) recordFirstOffset() error {
	first := r.config.FirstOffset
	if first == 0 || r.segments.state.Start != (manifest.Start{LSN: 1}) || r.beginsBelow(first) {
		return nil
	}
	return r.record(&manifest.Record{Kind: manifest.KindStart, Start: manifest.Start{LSN: 1, Offset: first}})
}

// beginsBelow finds a log that was lost, and returns after its stream has begun anew at a later offset.
func (r *recovery) beginsBelow(o chunk.Offset) bool {
	for _, name := range r.generations(1) {
		f, err := r.openFile(name, false)
		if err != nil {
			continue
		}
		h, _, _, _, err := segfile.NewWalker(f, r.folder.inc, 0, r.files[name], false).Next()
		_ = f.Close()
		if err == nil {
			return h.BaseOffset < o
		}
	}
	return false
}

func readIfThere(fsys vfs.FS, name string) (b []byte, exists bool, err error) {
	if b, err = vfs.ReadFile(fsys, name); errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	return b, true, err
}

// rebuild recreates MANIFEST from the footers. The log starts at the lowest file. Among files that begin
// at one LSN, the highest generation with a valid footer wins. Two things are lost without harm: a higher
// log start, which retention sets again, and an open truncation, which the next search for the common
// point with the leader repeats. restoreLines deals with the epoch lines of compacted ranges (FORMAT.md
// 9.8).
func (r *recovery) rebuild(exists bool) error {
	r.ManifestRebuilt = true
	if exists {
		if err := r.quarantine(segfile.ManifestName); err != nil {
			return err
		}
	}
	r.segments.state = manifest.NewState(r.folder.inc)
	if len(r.files) > 0 {
		start, err := r.lowestStart()
		if err != nil {
			return err
		}
		r.segments.state.Start = start
		if start.Line.Epoch > 0 {
			r.segments.state.Lines = []manifest.EpochLine{start.Line}
		}
		if err := r.chain(); err != nil {
			return err
		}
	}
	return r.segments.records.rewrite(r.segments.state.Records())
}

// chain adds one sealed segment after another to the state, from their footers. It leaves
// the last file unsealed, because nothing proves that it was synced.
func (r *recovery) chain() error {
	for {
		end, _, _, _ := r.segments.state.End()
		applied := false
		for _, name := range r.generations(end) {
			sum, ok, err := r.footer(name)
			if err != nil {
				return err
			}
			if ok && r.footerProvesSync(&sum) && r.segments.state.Apply(&manifest.Record{Kind: manifest.KindSealed, Summary: sum}) == nil {
				applied = true
				break
			}
		}
		if !applied {
			return nil
		}
	}
}

// generations returns the files that begin at an LSN, the highest generation
// first.
func (r *recovery) generations(first chunk.LSN) []manifest.Name {
	var names []manifest.Name
	for n := range r.files {
		if n.FirstLSN == first {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, segfile.CompareNames)
	slices.Reverse(names)
	return names
}

// lowestStart returns the log start that the lowest file gives.
func (r *recovery) lowestStart() (manifest.Start, error) {
	lowest := manifest.Name{FirstLSN: ^chunk.LSN(0)}
	for n := range r.files {
		if segfile.CompareNames(n, lowest) < 0 {
			lowest = n
		}
	}
	if lowest.FirstLSN == 1 {
		return manifest.Start{LSN: 1, Offset: r.config.FirstOffset}, nil
	}
	for _, name := range r.generations(lowest.FirstLSN) {
		if s, ok, err := r.footer(name); err != nil {
			return manifest.Start{}, err
		} else if ok {
			return startBefore(s.FirstLSN, s.BaseOffset, s.DigestBefore, s.FirstEpoch), nil
		}
	}
	f, err := r.openFile(lowest, false)
	if err != nil {
		return manifest.Start{}, err
	}
	defer func() { _ = f.Close() }()
	h, _, _, _, err := segfile.NewWalker(f, r.folder.inc, 0, r.files[lowest], false).Next()
	if err != nil || h.LSN < lowest.FirstLSN {
		return manifest.Start{}, fmt.Errorf("MANIFEST is lost, and %w", &DamageError{
			File: r.folder.file(segfile.SegmentFile(lowest)), Segment: lowest, First: lowest.FirstLSN, Cause: err,
		})
	}
	// The file may begin in a compacted range, which changes neither offset nor digest. Only the checkpoint
	// knows whether the compacted range began in an earlier epoch.
	epoch := h.Epoch
	if c, _ := r.loadCheckpoint(f, lowest, r.files[lowest]); c != nil {
		epoch = c.Summary.FirstEpoch
	}
	return startBefore(lowest.FirstLSN, h.Start(), h.DigestBefore, epoch), nil
}

// startBefore derives a log start from its first chunk. The true beginning of that chunk's
// epoch is unknown, so the line is placed directly before the chunk.
func startBefore(lsn chunk.LSN, offset chunk.Offset, digest chunk.Digest, epoch chunk.Epoch) manifest.Start {
	return manifest.Start{
		LSN: lsn, Offset: offset, Digest: digest,
		Line: manifest.EpochLine{Epoch: epoch, LSN: lsn - 1, Offset: offset},
	}
}
