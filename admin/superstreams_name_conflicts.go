package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// A stream hides a super stream of the same name: our client and commands publish to the stream, and the
// partitions' consumers get nothing. This API refuses to create such a pair. The ports, imports, restores and
// mirrors allow one, as RabbitMQ does, so status reports it.

var errHidden = errors.New("a stream would hide the super stream of the same name")

// routesElsewhere reports whether a super stream exists, and has a partition with another name than its own. Stream
// clients can use any direct exchange as a super stream, and AMQP applications often name a queue after its exchange.
// So an exchange counts only if it was declared as a super stream, or has a partition named NAME-….
func routesElsewhere(view *catalog.State, vhost, name string) bool {
	super, ok := view.SuperStream(vhost, name)
	return ok && slices.ContainsFunc(super.Partitions, func(p catalog.Partition) bool {
		if super.Traits == (catalog.Traits{}) {
			return p.Stream != name
		}
		return strings.HasPrefix(p.Stream, name+"-")
	})
}

// namesSuperStream reports whether a name stands for a super stream's partitions. A stream of that name wins.
func namesSuperStream(view *catalog.State, vhost, name string) bool {
	_, exists := view.Stream(vhost, name)
	return !exists && routesElsewhere(view, vhost, name)
}

// SuperStreamsByPartition returns, for each partition of a virtual host, the names that pass namesSuperStream.
func SuperStreamsByPartition(view *catalog.State, vhost string) map[string][]string {
	supers := map[string][]string{}
	for super := range view.SuperStreamsOf(vhost) {
		if namesSuperStream(view, vhost, super.Name) {
			for _, p := range super.Partitions {
				supers[p.Stream] = slices.Compact(append(supers[p.Stream], super.Name))
			}
		}
	}
	return supers
}

func isHidden(view *catalog.State, vhost, name string) bool {
	_, exists := view.Stream(vhost, name)
	return exists && routesElsewhere(view, vhost, name)
}

func checkNewStream(view *catalog.State, vhost, name string) error {
	if namesSuperStream(view, vhost, name) {
		return fmt.Errorf("%w: %q is a super stream", errHidden, name)
	}
	return nil
}

func checkNewSuperStream(view *catalog.State, vhost, name string, partitions []catalog.Partition) error {
	if _, exists := view.SuperStream(vhost, name); exists {
		return nil
	}
	if _, taken := view.Stream(vhost, name); taken {
		return fmt.Errorf("%w: %q is a stream", errHidden, name)
	}
	for _, p := range partitions {
		if err := checkNewStream(view, vhost, p.Stream); err != nil {
			return err
		}
	}
	return nil
}

// checkUndeleted refuses an undelete that brings back the second name of a pair.
func checkUndeleted(before, after *catalog.State, vhost string) error {
	for super := range after.SuperStreamsOf(vhost) {
		_, hadStream := before.Stream(vhost, super.Name)
		_, hadSuper := before.SuperStream(vhost, super.Name)
		if hadBoth := hadStream && hadSuper; !hadBoth && isHidden(after, vhost, super.Name) {
			return fmt.Errorf("%w: %q is in use", errHidden, super.Name)
		}
	}
	return nil
}

func findHidden(view *catalog.State) (hidden streamTally) {
	for v := range view.VHosts() {
		for super := range view.SuperStreamsOf(v.Name) {
			if !isHidden(view, v.Name, super.Name) {
				continue
			}
			hidden.count++
			if hidden.count <= tallyNamesMax {
				hidden.names = append(hidden.names, fmt.Sprintf("%q in %q", super.Name, v.Name))
			}
		}
	}
	return hidden
}
