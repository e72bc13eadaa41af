package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
)

// Kafka keeps a group's offsets in one place, but here each partition has its own. This file finds the partitions in
// which a group has some, at a cost that depends neither on the other partitions nor on the other groups.

// offsetFinder returns the streams in which a group may have an offset.
type offsetFinder func(group string) []*catalog.Stream

// newOffsetFinder uses the nodes' indexes. If this node can't catch up with the metadata, it names all streams instead.
func (h *handlers) newOffsetFinder() offsetFinder {
	if h.client.CatchUpWithoutWrite() != nil {
		return h.allStreams
	}
	return h.searchOffsetsIn(h.client.Directory().View()).Candidates
}

func (h *handlers) allStreams(string) []*catalog.Stream {
	return slices.Collect(h.client.Directory().View().StreamsOf(h.client.VHost()))
}

// candidates returns the readable streams in which a group may have an offset.
func (h *handlers) candidates(find offsetFinder, group string) []*catalog.Stream {
	if checkGroupID(group) != nil {
		return nil
	}
	return slices.DeleteFunc(find(group), func(s *catalog.Stream) bool {
		return s.VHost != h.client.VHost() || !h.client.May(catalog.Read, s.Name) // the client has not named it, so it is no refusal to log
	})
}

// partitionsToAsk returns what an OffsetFetch for all topics stands for.
func (h *handlers) partitionsToAsk(find offsetFinder, group string) (list []kmsg.OffsetFetchRequestGroupTopic) {
	var places []topicPartition
	for _, stream := range h.candidates(find, group) {
		places = append(places, h.topics.placesOf(stream.Name)...)
	}
	slices.SortFunc(places, topicPartition.compare)
	for _, at := range places {
		if len(list) == 0 || list[len(list)-1].Topic != at.topic {
			list = append(list, kmsg.OffsetFetchRequestGroupTopic{Topic: at.topic})
		}
		last := &list[len(list)-1]
		last.Partitions = append(last.Partitions, at.partition)
	}
	return list
}

// stoppedGroups tells one request which of some groups have an offset in a readable stream.
type stoppedGroups struct {
	h      *handlers
	search *route.OffsetSearch
	all    func() (map[string]bool, error) // storedGroups, once
}

// has lists all groups if a node's index has failed, because each group would then have to ask all its streams.
func (s stoppedGroups) has(group string) (bool, error) {
	if !s.search.Doubts() {
		candidates := s.h.candidates(s.search.Candidates, group)
		if !s.search.Doubts() {
			return s.h.hasOffset(group, candidates)
		}
	}
	all, err := s.all()
	return all[group], err
}

// hasOffset asks one stream first, which nearly always has one.
func (h *handlers) hasOffset(group string, streams []*catalog.Stream) (bool, error) {
	first := min(len(streams), 1)
	for _, part := range [][]*catalog.Stream{streams[:first], streams[first:]} {
		if len(part) == 0 {
			break
		}
		stored, err := h.unconfirmedPositions(&leaders{client: h.client}, part, []string{group})
		if err != nil {
			return false, err
		}
		for _, p := range stored[group] {
			p.Untracked = h.client.Broker().Untracked(group)
			if _, known := p.WithStart(); known {
				return true, nil
			}
		}
	}
	return false, nil
}

// searchOffsetsIn finds the streams in which consumers have positions. The view must be from after a catch-up.
func (h *handlers) searchOffsetsIn(current *catalog.State) *route.OffsetSearch {
	streams := h.client.Streams().InBackground()
	return streams.Router.SearchOffsets(streams.Waiter, current)
}
