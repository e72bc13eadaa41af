package replication

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// The protocol confirms and drops every publishing id up to the highest stored one, and applications rely on that. So
// a message is lost if a higher id overtakes it, as when a client library resends it after a reconnect. The protocol
// has no answer that says so. This file notices such messages, so that the node can report them.

const (
	// idGapsMax bounds the memory of a publisher whose ids are sparse, as in a partition of a super stream.
	idGapsMax = 64
	// latePublishersMax is more than a status names.
	latePublishersMax = 100
	// lateReportedFor gives an alert time to fire, and an operator time to look.
	lateReportedFor = time.Hour
)

// idGap has the publishing ids from first up to end, which a publisher has skipped.
type idGap struct{ first, end uint64 }

// noteGaps records the ids that the rising entries from i up to j skip. Call it before r.last moves.
func (r *sequenceState) noteGaps(b *Batch, i, j int) {
	r.sendsSubBatches = r.sendsSubBatches || b.Records != nil
	var next uint64
	if r.seen {
		next = r.last + 1
	}
	if contiguous := b.IDs[j-1]-next == uint64(j-i-1); contiguous || r.sendsSubBatches {
		return
	}
	for _, id := range b.IDs[i:j] {
		if len(r.gaps) == idGapsMax {
			r.gaps = slices.Delete(r.gaps, idGapsMax/4, idGapsMax/2) // keep the oldest, because a reconnect causes those
		}
		if id > next {
			r.gaps = append(r.gaps, idGap{next, id})
		}
		next = id + 1
	}
}

// isLate reports whether an id that counts as a duplicate belongs to a message that was never stored.
func (r *sequenceState) isLate(id uint64) bool {
	if r.last == 0 {
		return true // a query answers 0 for "none" too, so the Java client gives that id to a second message
	}
	return slices.ContainsFunc(r.gaps, func(gap idGap) bool { return gap.first <= id && id < gap.end })
}

// LatePublisher is a named publisher whose messages were confirmed as duplicates, although they were not stored.
type LatePublisher struct {
	Stream          chunk.Incarnation
	Name            string
	Messages        uint64
	FirstID, LastID uint64 // the lowest and the highest

	at time.Time // of the latest
}

// latePublishers outlasts publishers and leaderships, but not the process.
type latePublishers struct {
	mu   sync.Mutex
	list []LatePublisher
}

// add counts a message, and reports whether its publisher is new to the list.
func (l *latePublishers) add(stream chunk.Incarnation, name string, id uint64) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.expire(now)
	at := slices.IndexFunc(l.list, func(p LatePublisher) bool { return p.Stream == stream && p.Name == name })
	if added = at < 0; added {
		if at = len(l.list); at == latePublishersMax {
			return false
		}
		l.list = append(l.list, LatePublisher{Stream: stream, Name: name, FirstID: id})
	}
	p := &l.list[at]
	p.Messages++
	p.FirstID = min(p.FirstID, id)
	p.LastID = max(p.LastID, id)
	p.at = now
	return added
}

func (l *latePublishers) expire(now time.Time) {
	l.list = slices.DeleteFunc(l.list, func(p LatePublisher) bool { return now.Sub(p.at) > lateReportedFor })
}

func (n *Node) noteLate(stream chunk.Incarnation, name string, id uint64) {
	if n.late.add(stream, name, id) && n.config.LateID != nil {
		n.config.LateID(stream, name, id)
	}
}

// LatePublishers returns the publishers that have lost messages to this node's leaders within the last hour.
func (n *Node) LatePublishers() []LatePublisher {
	n.late.mu.Lock()
	defer n.late.mu.Unlock()
	n.late.expire(time.Now())
	return slices.Clone(n.late.list)
}
