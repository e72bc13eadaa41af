package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// GroupFilter says that consumers of one name, in a group or not, have a certain filter, or none.
type GroupFilter struct {
	VHost      string `json:"vhost"`
	Stream     string `json:"stream"` // or the super stream
	Group      string `json:"group"`
	Digest     uint32 `json:"digest,omitempty"`   // see cursor.Filter.Digest
	Mistaken   bool   `json:"mistaken,omitempty"` // see cursor.Filter.Mistaken
	LacksField bool   `json:"lacks_field,omitempty"`
	Ungrouped  int    `json:"ungrouped,omitempty"` // how many of these consumers are outside a group
}

// groupFiltersMax bounds the list, because it is part of each health report between nodes.
const groupFiltersMax = 1000

// GroupFilters lists the distinct filters of this node's named consumers. It never waits for the disk.
func (b *Broker) GroupFilters() []GroupFilter {
	distinct := map[GroupFilter]int{} // the values become Ungrouped
	for follower, value := range b.filters.Range {
		filter := value.(GroupFilter)
		filter.Mistaken = follower.(*Follower).Filter.Mistaken()
		filter.LacksField = follower.(*Follower).Filter.LacksField()
		distinct[filter]++
	}
	for _, open := range b.openSessions() {
		if s, ok := open.(*session); ok {
			s.uses.addFilters(distinct, !s.handshake.extended)
		}
	}
	filteredFirst := slices.SortedFunc(maps.Keys(distinct), func(x, y GroupFilter) int { return cmp.Compare(y.Digest, x.Digest) })
	for i, filter := range filteredFirst {
		filteredFirst[i].Ungrouped = distinct[filter]
	}
	return filteredFirst[:min(len(filteredFirst), groupFiltersMax)]
}

func (us *streamUses) addFilters(distinct map[GroupFilter]int, inferNames bool) {
	us.mu.Lock()
	defer us.mu.Unlock()
	var implied map[chunk.Incarnation]string
	if inferNames && len(us.subscriptions) > 0 {
		implied = us.impliedNamesLocked()
	}
	for _, sub := range us.subscriptions {
		stream := sub.use.stream
		if name := cmp.Or(sub.properties[propertyName], implied[stream.Incarnation]); name != "" {
			ungrouped := 0
			if sub.member == nil && sub.properties[propertySuperStream] == "" {
				ungrouped = 1
			}
			distinct[GroupFilter{
				VHost: stream.VHost, Stream: cmp.Or(sub.properties[propertySuperStream], stream.Name), Group: name,
				Digest: sub.filter.Digest(), Mistaken: sub.filter.Mistaken(), LacksField: sub.filter.LacksField(),
			}] += ungrouped
		}
	}
}
