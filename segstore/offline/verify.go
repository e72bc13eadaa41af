package offline

import (
	"errors"
	"fmt"
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// VerifySegment checks a file's CRCs, each chunk against its predecessor, and the totals
// against want, the summary in MANIFEST (invariant I24 in integration/INVARIANTS.md). want
// is nil for an unsealed segment. read counts the bytes of good chunks. A problem with
// chunks is a *segfile.DamageError.
func VerifySegment(fsys vfs.FS, file string, inc chunk.Incarnation, want *manifest.Summary) (read int64, problems []error, err error) {
	v := verification{file: file, inc: inc, want: want}
	if v.segment, _, _ = segfile.ParseFile(path.Base(file)); want != nil {
		v.segment = want.Name()
	}
	if err := DumpFile(fsys, file, inc, v.visit); err != nil {
		return v.read, v.problems, err
	}
	v.end()
	return v.read, v.problems, nil
}

// verification is one run of VerifySegment.
type verification struct {
	file    string
	inc     chunk.Incarnation
	segment manifest.Name
	want    *manifest.Summary

	sum    manifest.Summary
	last   chunk.Header // the last good chunk
	sealed bool
	// open is the current damage. The next good chunk ends it.
	open     *segfile.DamageError
	read     int64
	problems []error
}

// damaged records damage that begins after the last good chunk.
func (v *verification) damaged(at int64, cause error) *segfile.DamageError {
	d := &segfile.DamageError{File: v.file, Position: at, Segment: v.segment, First: v.segment.FirstLSN, Cause: cause}
	if v.last.LSN != 0 {
		d.First = v.last.LSN + 1
		d.Offset = v.last.Next()
	} else if v.want != nil {
		d.Offset = v.want.BaseOffset
	}
	if v.want != nil {
		d.Last = v.want.LastLSN
		d.Next = v.want.NextOffset
	}
	v.problems = append(v.problems, d)
	return d
}

func (v *verification) bad(at int64, what string) {
	v.problems = append(v.problems, fmt.Errorf("%s: at byte %d: %s", path.Base(v.file), at, what))
}

func (v *verification) visit(d *DumpedChunk) error {
	h := &d.Header
	want := v.want
	switch {
	case d.Footer != nil:
		v.sealed = true
		if want != nil && !segfile.SameSummary(d.Footer, want) {
			v.bad(d.Position, "footer differs from MANIFEST")
		}
		return nil
	case d.Err != nil && want != nil && d.Position >= want.Size:
		v.bad(d.Position, fmt.Sprintf("the footer: %v", d.Err))
		return nil
	case d.Err != nil:
		if v.open == nil {
			v.open = v.damaged(d.Position, d.Err)
		}
		return nil
	}
	v.checkOrder(d.Position, h)
	if err := h.ValidateEntries(d.Data); h.Type == chunk.User && err != nil {
		v.chunk(d.Position, h, err)
	}
	before := v.last.Epoch
	if v.last.LSN == 0 && !startsEpoch(want, h) {
		before = h.Epoch
	}
	v.sum.Add(h, before)
	v.sum.AddSequences(h, tracking.SequenceBytes(h, h.TrailerOf(d.Head)))
	v.read += d.Bytes
	v.last = *h
	return nil
}

// chunk records a chunk with valid CRCs but wrong content.
func (v *verification) chunk(at int64, h *chunk.Header, cause error) {
	v.problems = append(v.problems, &segfile.DamageError{
		File: v.file, Position: at, Segment: v.segment, First: h.LSN, Last: h.LSN, Offset: h.BaseOffset, Next: h.Next(), Cause: cause,
	})
}

// checkOrder checks a good chunk against its predecessor, or ends the damage between them.
func (v *verification) checkOrder(at int64, h *chunk.Header) {
	if v.last.LSN == 0 {
		v.sum = manifest.NewSummary(v.inc, v.segment.Generation, h)
		if v.want != nil {
			v.sum.FirstEpoch = v.want.FirstEpoch
		}
	}
	last := &v.last
	switch {
	case v.open != nil:
		v.open.Last = h.LSN - 1
		v.open.Next = h.Start()
		v.open = nil
	case last.LSN != 0 && (h.LSN <= last.LSN || h.Start() != last.Next() || h.DigestBefore != last.DigestAfter() ||
		h.Timestamp < last.Timestamp || h.Epoch < last.Epoch):
		v.chunk(at, h, fmt.Errorf("%w: chunk %d after %d", segfile.ErrNotContiguous, h.LSN, last.LSN))
	}
}

// end compares the file's totals with its summary.
func (v *verification) end() {
	want := v.want
	sum := &v.sum
	if want == nil || len(v.problems) > 0 {
		return
	}
	whole := func(what string) { v.problems = append(v.problems, errors.New(what)) }
	if !v.sealed {
		whole("no footer")
	}
	if want.DroppedLSN != 0 {
		// A follower of a compacted leader never got some chunks (rule C5 in
		// replication/PROTOCOL.md), so its file cannot show these.
		sum.FirstLSN = want.FirstLSN
		sum.UnitStart = want.UnitStart
		sum.Lines = want.Lines
		sum.DroppedLSN = want.DroppedLSN
	}
	if want.Generation == 0 && !segfile.SameSummary(sum, want) {
		whole("chunks differ from MANIFEST's summary")
	}
	if sum.Size != want.Size || sum.Chain != want.Chain || sum.UserBytes != want.UserBytes || sum.Records != want.Records || sum.GapOffsets != want.GapOffsets {
		whole("chunks and MANIFEST's counts differ")
	}
}

// startsEpoch reports whether a segment's first chunk begins an epoch.
func startsEpoch(want *manifest.Summary, h *chunk.Header) bool {
	return want != nil && len(want.Lines) > 0 && want.Lines[0].LSN == h.LSN
}
