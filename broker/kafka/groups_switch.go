package kafka

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// followSwitch returns errSendAway if the connection must end after an answer, because its client may belong to
// another site.
//
// A client such as franz-go joins on one connection, and sends heartbeats and commits on another. After a switch, only
// the first would follow the address to the new primary. The client would join there, hear from this site that it is
// unknown, and join again for ever. A heartbeat names no topic, so any mirror in the virtual host counts.
func (h *handlers) followSwitch(a kmsg.Response) error {
	if h.sendsToolAway(a) {
		return errSendAway
	}
	if !refusesMember(a) || h.fenced.isRemembered() { // a new connection would take that member's commits
		return nil
	}
	for stream := range h.client.Directory().View().StreamsOf(h.client.VHost()) {
		if stream.Mirrored() {
			return errSendAway
		}
	}
	return nil
}

// sendAwayAfter ends the connection after its answer, if the change of a topic was refused because it belongs to another
// site. Clients retry at that code, and only a new connection follows their address there.
func (h *handlers) sendAwayAfter(topic string, err error) {
	if codeOf(err, 0) == notController {
		h.refusedForSite = true
		h.client.Warn(err, "vhost", h.client.VHost(), "topic", topic)
	}
}

// switchedReadTime is how long one connection may fetch from a former primary.
const switchedReadTime = 10 * time.Second

// readsSwitched reports whether a Fetch must end its connection, because a switch has moved a partition to another site.
//
// Clients fetch on connections of their own. A member that has joined at the new site would go on fetching here, and
// wait for records that never come. Ending the connection once is not enough, because the operator moves the address
// only after the switch. So even a reader that is meant for this site must reconnect every few seconds.
func (h *fetchHandler) readsSwitched(f *fetch) bool {
	if time.Since(h.connected) < switchedReadTime {
		return false
	}
	view := h.client.Directory().View()
	return slices.ContainsFunc(f.partitions, func(p *fetched) bool {
		if p.reader == nil || !p.reader.stream.Mirrored() {
			return false
		}
		now, exists := view.Incarnation(p.reader.stream.Incarnation)
		return exists && now.Mirror.Switched
	})
}

func refusesMember(a kmsg.Response) bool {
	switch a := a.(type) {
	case *kmsg.HeartbeatResponse:
		return a.ErrorCode == unknownMemberID
	case *kmsg.SyncGroupResponse:
		return a.ErrorCode == unknownMemberID
	case *kmsg.OffsetCommitResponse:
		return slices.ContainsFunc(a.Topics, func(t kmsg.OffsetCommitResponseTopic) bool {
			return slices.ContainsFunc(t.Partitions, func(p kmsg.OffsetCommitResponseTopicPartition) bool { return p.ErrorCode == unknownMemberID })
		})
	}
	return false
}
