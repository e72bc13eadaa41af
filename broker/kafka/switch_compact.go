package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// After a planned switch, a former primary disconnects the producers, readers and members of the topics that have moved.
// But Connect, a registry and Kafka Streams have further connections, whose requests name no such topic or get an
// answer from a mirror too. If those stayed:
//
//	the group of Connect or a registry   each site would have a leader
//	an admin client's CreateTopics       a new topic would exist only here, and its producer would wait at the other site
//	an admin client's ListOffsets        a table would be rebuilt only up to this site's end, and lack the newer records
//
// These programs keep their state in compact topics. So they belong where their user can write those.

var (
	errOtherSite    = refuse(unknownMemberID, "%s, and the group goes with them", userHasMoved)
	errCreatesThere = refuse(notController, "%s: create topics there, or here with millrace stream create", userHasMoved)
)

const userHasMoved = "a switch has moved all compact topics that the user may write to another site"

// hasMoved reports whether the user may write compact topics, and a switch has moved them all.
func (h *handlers) hasMoved(view *catalog.State) (moved bool) {
	if !view.HasSwitchedCompact(h.client.VHost()) {
		return false
	}
	for stream := range view.StreamsOf(h.client.VHost()) {
		if !stream.IsCompact() || !h.client.May(catalog.Write, stream.Name) {
			continue
		}
		if !stream.Mirror.Switched {
			return false
		}
		moved = true
	}
	return moved
}

// checkSite refuses a member whose group has moved. A group of consumers goes with its topics instead.
func (h *handlers) checkSite(view *catalog.State, protocolType string) error {
	if protocolType != catalog.ConsumerType && h.hasMoved(view) {
		return errOtherSite
	}
	return nil
}

// hidesEnd reports whether ListOffsets must not give a partition's end, but make its client reconnect.
//
// A user who may write a compact topic never gets its end here. Streams also rebuilds tables from topics that it only
// reads, as a monitoring tool does. Those two look alike, so they get an end only on a new connection, which shows that
// their address still led here a moment ago.
func (h *handlers) hidesEnd(stream *catalog.Stream) bool {
	switch {
	case !stream.Mirror.Switched:
		return false
	case stream.IsCompact() && h.client.May(catalog.Write, stream.Name):
		return true
	}
	return time.Since(h.connected) >= switchedReadTime && h.client.Directory().View().HasSwitchedCompact(stream.VHost)
}

// sendsToolAway reports whether an admin client must reconnect after an answer. It must after one of the refusals
// above. Otherwise it gets as long as a reader, for the reason in readsSwitched.
func (h *handlers) sendsToolAway(a kmsg.Response) bool {
	if h.refusedForSite {
		return true
	}
	switch kmsg.Key(a.Key()) {
	case kmsg.SyncGroup, kmsg.Heartbeat, kmsg.OffsetFetch, kmsg.OffsetCommit: // the member's group may belong here
		return false
	}
	return time.Since(h.connected) >= switchedReadTime && h.hasMoved(h.client.Directory().View())
}
