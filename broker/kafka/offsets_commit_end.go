package kafka

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
)

// newSkipLog limits a node's lines about skipped records. KafkaJS resets a topic with one request for each partition,
// so a limit for each client would hide all partitions but the first. This one has room for the largest topic.
func newSkipLog() *admission.LogLimiter {
	return &admission.LogLimiter{Window: time.Minute, LinesMax: partitionsMax}
}

// commitEnd handles a commit of -1, which has two meanings. KafkaJS sends it for "the end", in resetOffsets and in a
// seek. But OffsetFetch returns it for "no offset", so a script that copies a group's offsets sends it too.
//
//	the group has    it stores
//	no position      nothing, so a copy to a new group skips no backlog
//	a position       the end
//
// Kafka deletes the offset in the second row. Here that would make the group, and a stream consumer of its name,
// skip the records that arrive before their next start.
func (h *handlers) commitEnd(leader *route.Target, group string) error {
	from, _, err := h.position(leader, group)
	if err != nil || from == noOffset {
		return err
	}
	_, end, err := confirmedRange(leader)
	if err != nil {
		return err
	}
	if err := h.storePosition(leader, group, end, ""); err != nil {
		return err
	}
	if int64(end) <= from {
		return nil
	}
	skipped := fmt.Sprintf("%d..%d", from, end-1)
	if repeated, others, due := h.skipLog.Due(fmt.Sprintln(leader.Stream.Incarnation, skipped, group), time.Now()); due {
		h.client.Log().Warn("a commit of -1 has moved a Kafka group to the end, so it skips records",
			"vhost", h.client.VHost(), "stream", leader.Stream.Name, "group", group, "skipped", skipped, "more", repeated+others)
	}
	return nil
}
