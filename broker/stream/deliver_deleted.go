package stream

import (
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/catalog"
)

// skipDeleted is the turn of a new subscription to a stream that has a start. It sends nothing, and looks at chunks until
// one has a message that is not deleted. If that one begins with deleted messages, sendMatches slices it.
func (d *deliverer) skipDeleted(sub *subscription, f framer) (end turnEnd) {
	f.unshared = false // a part of a chunk can't be put back
	commit, _ := sub.consumerLog.Committed()
	for found := false; !found && end.bytes < socket.TurnBytes && d.read(sub, &f, commit, &end); {
		end.bytes += skippedBytes
		h := &d.view.Header
		first := sub.start.Deleted.SkipIn(h)
		if found = first < h.Next(); found {
			sub.reader.Unread(h)
			end.caughtUp = false
			sub.start.Trims = first > h.BaseOffset
		}
		if first == h.BaseOffset {
			sub.start.Deleted = catalog.Trim{}
		}
		d.view.Release()
	}
	d.pause(sub, false)
	return end
}
