package backups

import (
	"context"
	"slices"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
)

// lackedStreams returns the streams whose messages a backup lacks, although the cluster had them.
func lackedStreams(list []archive.Skipped) (names []key) {
	for _, s := range list {
		if !s.Super && s.Reason != deletedMeanwhile {
			names = append(names, key{s.VHost, s.Name})
		}
	}
	return names
}

// consumersAhead finds the stored offsets that may be newer than another stream's messages after the
// restore. Call it after all jobs are checked.
func (r *restore) consumersAhead(ctx context.Context, existing map[key]*backup.Stream) (list []output.ConsumerAhead) {
	behind := slices.Clone(r.behind)
	restored := map[key]bool{}
	for _, job := range r.jobs {
		restored[job.key()] = job.report.Outcome != skipped
		lost := job.report.Outcome == skipped && existing[job.key()] == nil
		incomplete := job.report.Outcome != skipped && job.report.MayLack != ""
		if lost || incomplete {
			behind = append(behind, job.savedAs)
		}
	}
	if len(unfinishedJobs(r.jobs))+len(r.emptyQueues()) == 0 {
		return nil
	}
	for _, job := range r.jobs {
		unaligned := !job.aligned && len(r.saved) > 1
		mayBeAhead := unaligned || slices.ContainsFunc(behind, func(other key) bool { return other != job.savedAs })
		if !mayBeAhead || !restored[job.key()] {
			continue
		}
		for _, name := range job.consumers {
			list = append(list, output.Ahead(job.vhost, job.name, name, r.Terminal.ConnectionFlags))
		}
	}
	// Streams that have survived are newer than all restored ones.
	survivors := map[key]bool{}
	for name, stream := range existing {
		if stream != nil && !restored[name] {
			survivors[name] = true
		}
	}
	if len(survivors) == 0 || r.makesCopies() {
		return list
	}
	return append(list, r.ConsumersAhead(ctx, func(vhost, stream string) bool { return survivors[key{vhost, stream}] })...)
}

// makesCopies reports whether the streams get other names, and so replace nothing.
func (r *restore) makesCopies() bool { return r.chosen.as != "" || r.chosen.intoVHost != "" }

// adviseConsumers says what the operator must do so that no consumer skips a message.
func (r *restore) adviseConsumers() {
	jobs := unfinishedJobs(r.jobs)
	r.noteRewinds(jobs)
	if len(jobs)+len(r.empties) == 0 {
		return
	}
	r.noteOvertaken()
	if r.chosen.as == "" { // a single stream under another name has no program that goes on with it
		r.noteCompactAhead()
		r.report.skipsWork = len(r.report.Overtaken)+len(r.report.CompactAhead) > 0
	}
	if r.makesCopies() {
		return
	}
	r.note("stop running consumers first, unless they use Millrace's Go client or are members of a Kafka group; start consumers before the publishers")
	if !r.ready.WithoutKafka || slices.ContainsFunc(jobs, func(j *importJob) bool { return j.need.compact }) {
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
