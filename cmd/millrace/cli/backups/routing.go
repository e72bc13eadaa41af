package backups

import (
	"context"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func (s *session) leaveOutSuper(f *definitions.File, super plan.Key, because string) archive.Skipped {
	plan.RemoveSuper(f, super)
	return s.leaveOut(archive.Skipped{VHost: super.VHost, Name: super.Name, Super: true, Reason: because})
}

// keepAvailable removes all other streams from the definitions. It returns the super streams that go with them.
func (s *session) keepAvailable(ctx context.Context, f *definitions.File, streams map[plan.Key]bool) (supers []archive.Skipped, err error) {
	before := plan.PartitionsOf(f)
	bindings := len(f.Bindings)
	plan.KeepStreams(f, streams)
	if len(f.Bindings) == bindings {
		return nil, nil
	}
	cluster, err := s.catalog(ctx)
	if err != nil {
		return nil, err
	}
	for _, super := range plan.BrokenSupers(before, plan.PartitionsOf(f), plan.PartitionsOf(cluster.Definitions)) {
		supers = append(supers, s.leaveOutSuper(f, super, "some of its partitions are missing"))
	}
	return supers, nil
}

// checkSuperStreams refuses to add partitions to a super stream that has others than the backup's.
func (r *restore) checkSuperStreams(cluster *definitions.File) error {
	for _, super := range plan.ConflictingSupers(plan.PartitionsOf(r.definitions), plan.PartitionsOf(cluster)) {
		if !r.skipExisting {
			return terminal.Fail(terminal.Conflict, "super stream %q exists in %q with other partitions", super.Name, super.VHost).
				Suggest("delete it first, or restore with --into-vhost or --skip-existing")
		}
		r.leaveOutSuper(r.definitions, super, "it exists with other partitions")
	}
	return nil
}

// addInboundBindings binds the streams that return under their own names to the exchanges outside the selection.
func (r *restore) addInboundBindings(cluster *definitions.File) {
	returning := map[plan.Key]bool{}
	for _, job := range r.jobs {
		returning[job.key()] = job.savedAs == job.key()
	}
	for _, b := range r.chosen.InboundBindings(r.routing, cluster, returning) {
		switch {
		case b.NoExchange:
			r.note("the binding of %q to %q is left out, because that exchange does not exist; a further --only restores it", b.Destination, b.Source)
		case b.MovesKeys:
			r.refuse(definitions.Entry{Kind: "binding", Name: b.Source + " → " + b.Destination, VHost: b.VHost, Outcome: definitions.Skipped,
				Reason: "the exchange has other partitions now, and one more would move hashed keys; millrace exchange bind adds it"})
		default:
			r.definitions.Bindings = append(r.definitions.Bindings, b.Binding)
		}
	}
}
