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
	behind, restored := slices.Clone(r.behind), map[key]bool{}
	for _, job := range r.jobs {
		restored[job.key()] = job.report.Outcome != skipped
		lost := job.report.Outcome == skipped && existing[job.key()] == nil
		if lost || job.report.MayLack != "" {
			behind = append(behind, job.savedAs)
		}
	}
	if len(unfinished(r.jobs))+len(r.emptyQueues()) == 0 {
		return nil
	}
	for _, job := range r.jobs {
		unaligned := !job.aligned && len(r.saved) > 1
		mayBeAhead := unaligned || slices.ContainsFunc(behind, func(other key) bool { return other != job.savedAs })
		if !mayBeAhead || !restored[job.key()] {
			continue
		}
		for _, name := range job.consumers {
			list = append(list, output.Ahead(job.vhost, job.name, name))
		}
	}
	// Streams that have survived are newer than all restored ones. A copy under another name replaces nothing.
	survivors := map[key]bool{}
	for _, name := range r.saved {
		if existing[name] != nil && !restored[name] {
			survivors[name] = true
		}
	}
	if len(survivors) == 0 || r.chosen.as != "" || r.chosen.intoVHost != "" {
		return list
	}
	return append(list, r.ConsumersAhead(ctx, func(vhost, stream string) bool { return survivors[key{vhost, stream}] })...)
}
