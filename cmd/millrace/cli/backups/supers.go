package backups

import (
	"context"
	"slices"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// partition is a stream of a super stream, with its binding key.
type partition struct{ stream, key string }

// partitionsOf returns the partitions of each super stream, in order. Clients hash keys over
// that list, so neither a backup nor a restore may make up a list that never existed.
func partitionsOf(f *definitions.File) map[key][]partition {
	supers := map[key][]partition{}
	for _, x := range f.Exchanges {
		if x.IsSuperStream() {
			supers[key{x.VHost, x.Name}] = nil
		}
	}
	for _, b := range f.Bindings {
		super := key{b.VHost, b.Source}
		if list, ok := supers[super]; ok && !toExchange(b) {
			supers[super] = append(list, partition{b.Destination, b.RoutingKey})
		}
	}
	return supers
}

func toExchange(b definitions.Binding) bool { return b.DestinationType == definitions.ToExchange }

// hasExchanges reports whether the definitions route by more than plain super streams.
func hasExchanges(f *definitions.File) bool {
	supers := partitionsOf(f)
	return slices.ContainsFunc(f.Exchanges, func(x definitions.Exchange) bool { return x.Declaration().Traits() != catalog.Traits{} }) ||
		slices.ContainsFunc(f.Bindings, func(b definitions.Binding) bool {
			_, fromSuper := supers[key{b.VHost, b.Source}]
			return !fromSuper || toExchange(b)
		})
}

// leaveOutSuper removes a super stream from the definitions. Its partitions stay as plain streams.
func (s *session) leaveOutSuper(f *definitions.File, super key, because string) archive.Skipped {
	f.Exchanges = slices.DeleteFunc(f.Exchanges, func(x definitions.Exchange) bool { return key{x.VHost, x.Name} == super })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool {
		return key{b.VHost, b.Source} == super || toExchange(b) && key{b.VHost, b.Destination} == super
	})
	return s.leaveOut(archive.Skipped{VHost: super.vhost, Name: super.name, Super: true, Reason: because})
}

// keepAvailable removes all other streams from the definitions. A super stream that loses a
// partition goes too, unless the cluster now has it with exactly the remaining ones. It returns
// those super streams.
func (s *session) keepAvailable(ctx context.Context, f *definitions.File, streams map[key]bool) (supers []archive.Skipped, err error) {
	before := partitionsOf(f)
	bindings := len(f.Bindings)
	keepStreams(f, streams)
	if len(f.Bindings) == bindings {
		return nil, nil
	}
	cluster, err := s.catalog(ctx)
	if err != nil {
		return nil, err
	}
	existing := partitionsOf(cluster.Definitions)
	for super, left := range partitionsOf(f) {
		now, exists := existing[super]
		if len(left) < len(before[super]) && (!exists || !slices.Equal(left, now)) {
			supers = append(supers, s.leaveOutSuper(f, super, "some of its partitions are missing"))
		}
	}
	return supers, nil
}

// checkSuperStreams refuses to add partitions to a super stream that has others than the backup's.
func (r *restore) checkSuperStreams(cluster *definitions.File) error {
	existing := partitionsOf(cluster)
	for super, saved := range partitionsOf(r.definitions) {
		if !slices.ContainsFunc(existing[super], func(p partition) bool { return !slices.Contains(saved, p) }) {
			continue
		}
		if !r.skipExisting {
			return terminal.Fail(terminal.Conflict, "super stream %q exists in %q with other partitions", super.name, super.vhost).
				Suggest("delete it first, or restore with --into-vhost or --skip-existing")
		}
		r.leaveOutSuper(r.definitions, super, "it exists with other partitions")
	}
	return nil
}
