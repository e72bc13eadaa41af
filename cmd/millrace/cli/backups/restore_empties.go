package backups

import (
	"context"
	"net/url"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// A take-over needs a cluster without streams, but definitions.file and applications declare theirs as soon as
// the new cluster runs. So the take-over deletes streams that have no messages. It does that after all
// its other checks, and in the ordinary way, which can be undone.

// emptyStreams returns all streams of the cluster. It fails unless each is known to be unused.
func (t *takeOver) emptyStreams(ctx context.Context) (streams []admin.Stream, _ error) {
	var publishers admin.Across[admin.Publisher]
	if err := t.retry(ctx, "GET", "/api/v1/publishers", nil, &publishers); err != nil {
		return nil, err
	}
	if len(publishers.Items) > 0 {
		return nil, occupiedBy("%q in %q has a publisher", publishers.Items[0].VHost, publishers.Items[0].Stream)
	}
	if len(publishers.Unknown) > 0 {
		return nil, terminal.Fail(terminal.Unsafe, "a take-over needs a cluster without streams, or with only unused ones, and a node does not list its publishers: %s", publishers.Unknown[0])
	}
	if err := t.retry(ctx, "GET", "/api/v1/streams", nil, &streams); err != nil {
		return nil, err
	}
	for _, s := range streams {
		switch {
		case s.Mirror || s.Restoring:
			return nil, occupiedBy("%q in %q is a mirror, or is being restored", s.VHost, s.Name)
		case !s.Leads:
			return nil, occupiedBy("%q in %q has no leader that could tell whether it is empty", s.VHost, s.Name)
		case s.Messages > 0 || s.NextOffset > s.FirstOffset:
			return nil, occupiedBy("%q in %q has messages", s.VHost, s.Name)
		}
	}
	return streams, nil
}

func occupiedBy(format, vhost, stream string) error {
	return terminal.Fail(terminal.Unsafe, "a take-over needs a cluster without streams, or with only empty ones, and "+format, stream, vhost).Suggest(
		"use a new cluster, and keep applications away from it until the take-over has finished",
		"millrace stream delete NAME    for each stream here, if you don't need its messages",
		"a restore without --take-over makes a copy, and keeps the streams that are here")
}

// checkBesideEmpties is the first check of a cluster that has empty streams. Their names are still taken, so it
// can't try the declarations of exchanges, or of all streams.
func (t *takeOver) checkBesideEmpties(ctx context.Context) (*restore, error) {
	r, err := t.checkBucket(ctx)
	if err != nil {
		return nil, err
	}
	cluster, err := t.catalog(ctx)
	if err != nil {
		return nil, err
	}
	r.retention.besideEmpties = true
	if r.report.Definitions, err = r.checkAdmission(ctx, &cluster); err != nil {
		return nil, err
	}
	_, refused, err := r.importDefinitions(ctx, &definitions.File{VHosts: r.definitions.VHosts, Queues: plan.Surplus(r.newQueues(nil), t.empties)}, true)
	if err != nil {
		return nil, err
	}
	r.refuse(refused...)
	if err := needsAll(r); err != nil {
		return nil, err
	}
	t.note("the take-over deletes the cluster's %s", output.Plural(len(t.empties), "empty stream"))
	returning := plan.IndexBy(r.report.Streams, (*streamReport).key)
	for _, s := range t.empties {
		if returning[plan.KeyOf(s.VHost, s.Name)] == nil {
			t.note("the bucket has no stream %q in %q, so declare that again after the take-over", s.Name, s.VHost)
		}
	}
	return r, nil
}

// deleteEmpties deletes the streams that the operator has been told of, if they are still unused.
func (t *takeOver) deleteEmpties(ctx context.Context) error {
	streams, err := t.emptyStreams(ctx)
	if err != nil {
		return err
	}
	told := plan.IndexBy(t.empties, func(s admin.Stream) plan.Key { return plan.KeyOf(s.VHost, s.Name) })
	for _, s := range streams {
		if _, known := told[plan.KeyOf(s.VHost, s.Name)]; !known {
			return occupiedBy("%q in %q has been declared meanwhile", s.VHost, s.Name)
		}
	}
	var supers []admin.SuperStream
	if err := t.retry(ctx, "GET", "/api/v1/super-streams", nil, &supers); err != nil {
		return err
	}
	var paths []string
	for _, s := range supers {
		paths = append(paths, "/api/v1/super-streams/"+url.PathEscape(s.VHost)+"/"+url.PathEscape(s.Name))
	}
	for _, s := range streams {
		paths = append(paths, remote.StreamPath(s.VHost, s.Name))
	}
	for _, path := range paths {
		if err := t.Call(ctx, "DELETE", path, nil, nil); err != nil && !hasCode(err, terminal.NotFound) { // a partition goes with its super stream
			return err
		}
	}
	return nil
}
