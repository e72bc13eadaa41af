package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/segstore/chunk"
)

// The protocol confirms and drops every publishing id up to the highest stored one, and applications rely on that. So
// a message is lost if a higher id overtakes it, as when a client library resends it after a reconnect. The protocol
// has no answer that says so. This file notices such messages, so that the node can report them.

// idGapsMax bounds the memory of a publisher whose ids are sparse, as in a partition of a super stream.
const idGapsMax = 64

// LateIDs is the notice about a named publisher whose messages were confirmed as duplicates, although they were not stored.
var LateIDs = notices.Kind{Code: "ids_out_of_order", Lasts: time.Hour}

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
	if r.kafka {
		return false // the Kafka port lets no batch overtake another
	}
	if r.last == 0 {
		return true // a query answers 0 for "none" too, so the Java client gives that id to a second message
	}
	return slices.ContainsFunc(r.gaps, func(gap idGap) bool { return gap.first <= id && id < gap.end })
}

// lateMessages is the text of a LateIDs notice.
type lateMessages struct{ count, lowestID, highestID uint64 }

func (m lateMessages) String() string {
	noun := "messages"
	if m.count == 1 {
		noun = "message"
	}
	return fmt.Sprintf("%d %s with ids from %d to %d", m.count, noun, m.lowestID, m.highestID)
}

func (n *Node) noteLate(stream chunk.Incarnation, name string, id uint64) {
	added := n.config.Notices.Report(LateIDs, notices.Subject{Stream: uint64(stream), Name: name}, func(previous fmt.Stringer) fmt.Stringer {
		m, known := previous.(lateMessages)
		if !known {
			m.lowestID = id
		}
		return lateMessages{count: m.count + 1, lowestID: min(m.lowestID, id), highestID: max(m.highestID, id)}
	})
	if added && n.config.LateID != nil {
		n.config.LateID(stream, name, id)
	}
}
