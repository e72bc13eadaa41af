package plan

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// partition is a stream of a super stream, with its binding key.
type partition struct{ stream, key string }

// Supers holds the partitions of super streams.
type Supers map[Key][]partition

func (s Supers) sorted() []Key { return slices.SortedFunc(maps.Keys(s), Key.compare) }

// hasOthers reports whether a super stream has a partition that it lacks in saved.
func (s Supers) hasOthers(super Key, saved Supers) bool {
	return slices.ContainsFunc(s[super], func(p partition) bool { return !slices.Contains(saved[super], p) })
}

// PartitionsOf returns the partitions of each super stream, in order. Clients hash keys over
// that list, so neither a backup nor a restore may make up a list that never existed.
func PartitionsOf(f *definitions.File) Supers {
	supers := Supers{}
	for _, x := range f.Exchanges {
		if x.IsSuperStream() {
			supers[Key{x.VHost, x.Name}] = nil
		}
	}
	for _, b := range f.Bindings {
		super := Key{b.VHost, b.Source}
		if list, ok := supers[super]; ok && !toExchange(b) {
			supers[super] = append(list, partition{b.Destination, b.RoutingKey})
		}
	}
	return supers
}

func toExchange(b definitions.Binding) bool { return b.DestinationType == definitions.ToExchange }

// hasExchanges reports whether the definitions route by more than plain super streams.
func hasExchanges(f *definitions.File) bool {
	supers := PartitionsOf(f)
	return slices.ContainsFunc(f.Exchanges, func(x definitions.Exchange) bool { return x.Declaration().Traits() != catalog.Traits{} }) ||
		slices.ContainsFunc(f.Bindings, func(b definitions.Binding) bool {
			_, fromSuper := supers[Key{b.VHost, b.Source}]
			return !fromSuper || toExchange(b)
		})
}

// RemoveSuper removes a super stream from the definitions. Its partitions stay as plain streams.
func RemoveSuper(f *definitions.File, super Key) {
	f.Exchanges = slices.DeleteFunc(f.Exchanges, func(x definitions.Exchange) bool { return Key{x.VHost, x.Name} == super })
	f.Bindings = slices.DeleteFunc(f.Bindings, func(b definitions.Binding) bool {
		return Key{b.VHost, b.Source} == super || toExchange(b) && Key{b.VHost, b.Destination} == super
	})
}

// PartitionBindings returns the bindings that make up a super stream.
func PartitionBindings(f *definitions.File, super Key) []definitions.Binding {
	return slices.DeleteFunc(slices.Clone(f.Bindings), func(b definitions.Binding) bool { return Key{b.VHost, b.Source} != super || toExchange(b) })
}

// BrokenSupers returns the super streams that have lost a partition, unless the cluster has them with exactly the remaining ones.
func BrokenSupers(before, left, cluster Supers) []Key {
	return slices.DeleteFunc(left.sorted(), func(super Key) bool {
		now, exists := cluster[super]
		isAsInCluster := exists && slices.Equal(left[super], now)
		return len(left[super]) >= len(before[super]) || isAsInCluster
	})
}

// ConflictingSupers returns the saved super streams that the cluster has with other partitions.
func ConflictingSupers(saved, cluster Supers) []Key {
	return slices.DeleteFunc(saved.sorted(), func(super Key) bool { return !cluster.hasOthers(super, saved) })
}

// Inbound is a saved binding from an exchange outside the selection to a stream inside it. A restore adds it, because
// the exchange would otherwise confirm messages for the stream and store none. Each flag prevents that.
type Inbound struct {
	definitions.Binding
	NoExchange bool // the cluster lacks the exchange
	MovesKeys  bool // the exchange has other partitions now
}

// InboundBindings finds those bindings for the streams that return under their own names.
func (c Selection) InboundBindings(saved, cluster *definitions.File, returning map[Key]bool) (list []Inbound) {
	before := PartitionsOf(saved)
	present := PartitionsOf(cluster)
	for _, b := range saved.Bindings {
		if toExchange(b) || !returning[Key{b.VHost, b.Destination}] || c.covers(b.VHost, b.Source) {
			continue
		}
		exchange := Key{b.VHost, b.Source}
		exists := (&catalog.Exchange{Name: b.Source}).BuiltIn() ||
			slices.ContainsFunc(cluster.Exchanges, func(x definitions.Exchange) bool { return Key{x.VHost, x.Name} == exchange })
		list = append(list, Inbound{Binding: b, NoExchange: !exists, MovesKeys: present.hasOthers(exchange, before)})
	}
	return list
}
