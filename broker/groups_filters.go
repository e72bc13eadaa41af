package broker

import (
	"cmp"
	"maps"
	"slices"
)

// GroupFilter says that consumers of one name, in a group or not, have a certain filter, or none.
type GroupFilter struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"` // or the super stream
	Group  string `json:"group"`
	Digest uint32 `json:"digest,omitempty"` // see cursor.Filter.Digest
}

// groupFiltersMax bounds the list, because it is part of each health report between nodes.
const groupFiltersMax = 1000

// GroupFilters lists the distinct filters of this node's named consumers. It never waits for the disk.
func (b *Broker) GroupFilters() []GroupFilter {
	distinct := map[GroupFilter]bool{}
	for _, filter := range b.filters.Range {
		distinct[filter.(GroupFilter)] = true
	}
	for _, open := range b.openSessions() {
		if s, ok := open.(*session); ok {
			s.uses.addFilters(distinct)
		}
	}
	filteredFirst := slices.SortedFunc(maps.Keys(distinct), func(x, y GroupFilter) int { return cmp.Compare(y.Digest, x.Digest) })
	return filteredFirst[:min(len(filteredFirst), groupFiltersMax)]
}

func (us *streamUses) addFilters(distinct map[GroupFilter]bool) {
	for _, sub := range us.allSubscriptions() {
		if name := sub.properties[propertyName]; name != "" {
			stream := cmp.Or(sub.properties[propertySuperStream], sub.use.stream.Name)
			distinct[GroupFilter{VHost: sub.use.stream.VHost, Stream: stream, Group: name, Digest: sub.filter.Digest()}] = true
		}
	}
}
