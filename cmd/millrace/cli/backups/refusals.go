package backups

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/cluster/catalog"
)

// This file deals with entries that the cluster refuses, for example because of a limit. Such
// an entry costs only itself and what depends on it. The command then exits with 1.

// importDefinitions returns the entries that are new, and those that the cluster refuses.
func (s *session) importDefinitions(ctx context.Context, f *definitions.File, dryRun bool) (created, refused []definitions.Entry, err error) {
	if len(f.LimitedToGroups()) > 0 {
		var cluster admin.Cluster
		if err := s.retry(ctx, "GET", "/api/v1/cluster", nil, &cluster); err != nil {
			return nil, nil, err
		}
		if !cluster.AllKnow(catalog.Release011) {
			f, refused = plan.WithoutWidened(f)
		}
	}
	var report definitions.Report
	err = s.retry(ctx, "POST", fmt.Sprint("/api/v1/definitions?dry_run=", dryRun), f, &report)
	return report.With(definitions.Created), append(refused, report.With(definitions.Skipped)...), err
}

// apply imports definitions, and records the refused ones.
func (r *restore) apply(ctx context.Context, f *definitions.File) error {
	_, refused, err := r.importDefinitions(ctx, f, false)
	r.refuse(refused...)
	return err
}

func (r *restore) refuse(entries ...definitions.Entry) {
	for _, e := range entries {
		if !slices.Contains(r.report.Refused, e) {
			r.note("the cluster refuses %v", e)
			r.report.Refused = append(r.report.Refused, e)
		}
	}
}

// newQueues returns the definitions of the streams that the restore creates, for a dry run. They have no Kafka configs,
// because an import refuses those of a newer release, and a restore keeps them.
func (r *restore) newQueues(existing map[plan.Key]*backup.Stream) []definitions.Queue {
	jobs := plan.IndexBy(unfinishedJobs(r.jobs), (*importJob).key)
	filled := slices.DeleteFunc(slices.Clone(r.definitions.Queues), func(q definitions.Queue) bool {
		return jobs[plan.KeyOf(q.VHost, q.Name)] == nil || existing[plan.KeyOf(q.VHost, q.Name)] != nil
	})
	queues := append(filled, r.emptyQueues()...)
	for i := range queues {
		queues[i].KafkaConfigs = nil
	}
	return queues
}

// emptyQueues returns the definitions of the new streams that get no messages.
func (r *restore) emptyQueues() []definitions.Queue {
	unsaved := plan.IndexBy(r.unsaved, (*streamReport).key)
	return slices.DeleteFunc(slices.Clone(r.definitions.Queues), func(q definitions.Queue) bool {
		stream := unsaved[plan.KeyOf(q.VHost, q.Name)]
		return stream == nil || stream.Outcome != empty
	})
}

// tryStreams skips the streams that the cluster would refuse. Its dry run omits the backup's limits on virtual hosts.
// A virtual host may have had more streams than its limit allowed, and all of them should be restored.
func (r *restore) tryStreams(ctx context.Context, existing map[plan.Key]*backup.Stream) error {
	_, refused, err := r.importDefinitions(ctx, &definitions.File{VHosts: r.definitions.VHosts, Queues: r.newQueues(existing)}, true)
	r.refuse(refused...)
	jobs := plan.IndexBy(r.jobs, (*importJob).key)
	unsaved := plan.IndexBy(r.unsaved, (*streamReport).key)
	for _, e := range refused {
		if job := jobs[plan.KeyOf(e.VHost, e.Name)]; job != nil && e.Kind == "stream" {
			job.skip("")
		}
		if stream := unsaved[plan.KeyOf(e.VHost, e.Name)]; stream != nil && e.Kind == "stream" {
			stream.Outcome = skipped
		}
	}
	return err
}

// tryExchanges returns the exchanges and super streams that are new. It leaves out the super
// streams of which the cluster would refuse a part.
func (r *restore) tryExchanges(ctx context.Context, existing map[plan.Key]*backup.Stream) ([]definitions.Entry, error) {
	f := r.definitions
	queues := r.newQueues(existing)
	try := func(exchanges []definitions.Exchange, bindings []definitions.Binding) (created, refused []definitions.Entry, err error) {
		created, refused, err = r.importDefinitions(ctx, &definitions.File{VHosts: f.VHosts, Queues: queues, Exchanges: exchanges, Bindings: bindings}, true)
		return slices.DeleteFunc(created, func(e definitions.Entry) bool { return e.Kind != "super stream" && e.Kind != "exchange" }),
			slices.DeleteFunc(refused, func(e definitions.Entry) bool { return slices.Contains(r.report.Refused, e) }), err
	}
	if len(f.Exchanges)+len(f.Bindings) == 0 {
		return nil, nil
	}
	created, refused, err := try(f.Exchanges, f.Bindings)
	if err != nil || len(refused) == 0 {
		return created, err
	}
	for _, x := range slices.Clone(f.Exchanges) { // the report does not say to which one a binding belongs
		if !x.IsSuperStream() {
			continue
		}
		super := plan.KeyOf(x.VHost, x.Name)
		if _, refused, err = try([]definitions.Exchange{x}, plan.PartitionBindings(f, super)); err != nil {
			return nil, err
		}
		if len(refused) > 0 {
			r.refuse(refused...)
			r.leaveOutSuper(f, super, "the cluster refuses a part of it")
		}
	}
	created, refused, err = try(f.Exchanges, f.Bindings)
	r.refuse(refused...)
	return created, err
}
