package backups

import (
	"context"
	"slices"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/internal/shell"
)

// consumersAhead finds the stored offsets that may be newer than another stream's messages after the
// restore. Call it after all jobs are checked.
func (r *restore) consumersAhead(ctx context.Context, existing map[plan.Key]*backup.Stream) (list []output.ConsumerAhead) {
	if len(unfinishedJobs(r.jobs))+len(r.emptyQueues()) == 0 {
		return nil
	}
	var streams []plan.Restored
	restored := map[plan.Key]bool{}
	for _, j := range r.jobs {
		restored[j.key()] = j.report.Outcome != skipped
		streams = append(streams, plan.Restored{
			SavedAs: j.savedAs, Skipped: j.report.Outcome == skipped, Exists: existing[j.key()] != nil, MayLack: j.report.MayLack != "", Aligned: j.aligned,
		})
	}
	for _, i := range plan.MayBeAhead(streams, r.saved, r.behind) {
		job := r.jobs[i]
		for _, name := range job.consumers {
			list = append(list, output.Ahead(job.vhost, job.name, name, r.Terminal.ConnectionFlags))
		}
	}
	// Streams that have survived are newer than all restored ones.
	survivors := map[plan.Key]bool{}
	for name, stream := range existing {
		if stream != nil && !restored[name] {
			survivors[name] = true
		}
	}
	if len(survivors) == 0 || r.chosen.MakesCopies() {
		return list
	}
	return append(list, r.ConsumersAhead(ctx, func(vhost, stream string) bool { return survivors[plan.KeyOf(vhost, stream)] })...)
}

// adviseConsumers says what the operator must do so that no consumer skips a message.
func (r *restore) adviseConsumers() {
	jobs := unfinishedJobs(r.jobs)
	r.noteRewinds(jobs)
	if len(jobs)+len(r.empties) == 0 {
		return
	}
	r.noteOvertaken()
	if r.chosen.As == "" { // a single stream under another name has no program that goes on with it
		r.noteCompactAhead()
		r.report.skipsWork = len(r.report.Overtaken)+len(r.report.CompactAhead) > 0
	}
	if r.chosen.MakesCopies() {
		return
	}
	r.note("stop running consumers first, unless they use Millrace's Go client or are members of a Kafka group; start consumers before the publishers")
	if !r.ready.WithoutKafka || slices.ContainsFunc(jobs, func(j *importJob) bool { return j.need.Compact }) {
		r.note("%s", output.StopStateful)
		if !r.endsAtOneMoment() {
			r.note("%s", output.RewindStateful)
		}
	}
	r.note("%s", output.ResendFirst)
	var atStart []string
	for _, job := range jobs {
		for _, name := range job.atStart {
			atStart = append(atStart, output.ConsumerIn(job.vhost, job.name, name))
		}
	}
	if len(atStart) > 0 {
		r.note("%s: %s", output.StartAtFirst, output.ListNames(atStart))
	}
}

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
	if j.bucket == nil || !j.need.Compact || j.newest == 0 {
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
	return !uncut && len(r.behind) == 0 && !r.report.incomplete && r.chosen.IsEverything() &&
		!slices.ContainsFunc(r.report.Streams, func(s *streamReport) bool { return s.Outcome == skipped })
}
