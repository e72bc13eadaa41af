package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// followSwitch returns errSendAway if the connection must end after an answer, because its member may belong to
// another site.
//
// A client such as franz-go joins on one connection, and sends heartbeats and commits on another. After a switch, only
// the first would follow the address to the new primary. The client would join there, hear from this site that it is
// unknown, and join again for ever. A heartbeat names no topic, so any mirror in the virtual host counts.
func (h *handlers) followSwitch(a kmsg.Response) error {
	if !refusesMember(a) {
		return nil
	}
	for stream := range h.client.Directory().View().StreamsOf(h.client.VHost()) {
		if stream.Mirrored() {
			return errSendAway
		}
	}
	return nil
}

func refusesMember(a kmsg.Response) bool {
	switch a := a.(type) {
	case *kmsg.HeartbeatResponse:
		return a.ErrorCode == unknownMemberID
	case *kmsg.OffsetCommitResponse:
		return slices.ContainsFunc(a.Topics, func(t kmsg.OffsetCommitResponseTopic) bool {
			return slices.ContainsFunc(t.Partitions, func(p kmsg.OffsetCommitResponseTopicPartition) bool { return p.ErrorCode == unknownMemberID })
		})
	}
	return false
}
