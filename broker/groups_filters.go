package broker

import (
	"cmp"
	"maps"
	"slices"
)

// GroupFilter says that members of a consumer group have a certain filter, or none.
type GroupFilter struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"` // or the super stream
	Group  string `json:"group"`
	Digest uint32 `json:"digest,omitempty"` // see cursor.Filter.Digest
}

// groupFiltersMax bounds the list, because it is part of each health report between nodes.
const groupFiltersMax = 1000

// GroupFilters lists the distinct filters of this node's members. It never waits for the disk.
func (b *Broker) GroupFilters() []GroupFilter {
	distinct := map[GroupFilter]bool{}
	for _, m := range b.groups.all() {
		stream := cmp.Or(m.sub.properties[propertySuperStream], m.group.Stream)
		distinct[GroupFilter{VHost: m.group.VHost, Stream: stream, Group: m.group.Name, Digest: m.sub.filter.Digest()}] = true
	}
	filteredFirst := slices.SortedFunc(maps.Keys(distinct), func(x, y GroupFilter) int { return cmp.Compare(y.Digest, x.Digest) })
	return filteredFirst[:min(len(filteredFirst), groupFiltersMax)]
}
