package kafka

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
)

// commitEnd handles a commit of -1, which has two meanings. KafkaJS sends it for "the end", in resetOffsets and in a
// seek. But OffsetFetch returns it for "no offset", so a script that copies a group's offsets sends it too.
//
//	the group has    it stores
//	no position      nothing, so a copy to a new group skips no backlog
//	a position       the end
//
// Kafka deletes the offset in the second row. Here that would make the group, and a stream consumer of its name,
// skip the records that arrive before their next start.
func (h *handlers) commitEnd(leader *route.Target, group string, skips *skips) error {
	from, err := h.position(leader, group)
	if err != nil || from == noOffset {
		return err
	}
	_, end, err := confirmedRange(leader)
	if err != nil {
		return err
	}
	if err := h.storePosition(leader, group, end); err != nil {
		return err
	}
	if int64(end) > from {
		skips.add(fmt.Sprintf("%s %d..%d", leader.Stream.Name, from, end-1))
	}
	return nil
}

// skips gathers the offsets that one request has skipped, because the rate limit would drop all lines but the first.
// add is safe for concurrent use.
type skips struct {
	mu     sync.Mutex
	ranges []string
}

// skipsLoggedMax keeps the line short enough for a log, and is above the partitions of most topics.
const skipsLoggedMax = 100

func (s *skips) add(skipped string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ranges = append(s.ranges, skipped)
}

func (s *skips) log(c *broker.Client, group string) {
	if len(s.ranges) == 0 {
		return
	}
	slices.Sort(s.ranges)
	c.Lost("a commit of -1 has moved a Kafka group to the end, so it skips records", "vhost", c.VHost(), "group", group,
		"partitions", len(s.ranges), "skipped", strings.Join(s.ranges[:min(len(s.ranges), skipsLoggedMax)], ", "))
}
