package backups

import (
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/internal/shell"
)

// Connect's sources and Kafka Streams note in compact topics what they have written to other topics. A restore can
// rewind stored offsets, but not those notes. A bucket's streams are not cut like a folder's either: the time up to which
// all are complete can be an hour old, so every application would lose confirmed messages. The restore names the topics instead.

// compactStream is a partition of a compact topic.
type compactStream struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
}

// isCompactAhead reports whether the job restores a compact topic with a record whose predecessors in other streams may be
// missing. A standby's bucket does not say how far its mirrors had copied, so there that may be any record.
func (j *importJob) isCompactAhead() bool {
	if j.bucket == nil || !j.need.compact || j.newest == 0 {
		return false
	}
	return j.bucket.Mirror || j.newest > j.bucket.allComplete
}

// noteCompactAhead names the compact topics that a bucket has up to a later time than its other streams. It includes
// those that an interrupted run has finished.
func (r *restore) noteCompactAhead() {
	var names []string
	standby := false
	r.report.CompactAhead = nil
	for _, j := range r.jobs {
		if j.isCompactAhead() {
			r.report.CompactAhead = append(r.report.CompactAhead, compactStream{VHost: j.vhost, Stream: j.name})
			names = append(names, output.StreamIn(j.vhost, j.name))
			standby = standby || j.bucket.Mirror
		}
	}
	if len(names) == 0 {
		return
	}
	r.note("%s", output.CompactAhead(names))
	if !standby {
		r.note("with %s and without --take-over, all streams end at one moment, but lose their later messages",
			shell.Words("--until", "@"+restoring.TimeText(r.jobs[0].bucket.allComplete)))
	}
}

// endsAtOneMoment reports whether no restored stream is ahead of another one, except as noteCompactAhead says.
func (r *restore) endsAtOneMoment() bool {
	uncut := slices.ContainsFunc(r.entries, func(e archive.Entry) bool { return !e.AtCutoff })
	return !uncut && len(r.behind) == 0 && !r.report.incomplete && r.chosen.isEverything() &&
		!slices.ContainsFunc(r.report.Streams, func(s *streamReport) bool { return s.Outcome == skipped })
}
