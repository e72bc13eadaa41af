package broker

import (
	"slices"
	"sort"

	"github.com/millrace/millrace/wire"
)

// A named publisher can't just go on when its permission is back (permissions_pause.go). Suppose that id 5 was refused,
// and 6 is already on its way. If 6 were stored, the leader would confirm the resent 5 as a duplicate, and it would be lost.
//
// So later ids are refused until the publisher has resent 5. But one that lets its library number the messages never
// resends an id, so that wait ends with the pause. If 5 comes after that and 6 has passed, it gets an error instead of a confirm.

const (
	// refusedRangesMax bounds a publisher's memory. Consecutive ids need one range. An id that finds no room is left
	// to the leader, which can only report it (replication.LateIDs).
	refusedRangesMax = 1024
	refusedIDsBytes  = 16 * refusedRangesMax
)

// refusedIDs has the publishing ids that a pause has refused, and that have not passed to the leader since.
type refusedIDs struct {
	ranges []idRange // sorted and disjoint
	next   uint64    // follows the highest id that has passed
}

type idRange struct{ first, last uint64 }

// judge returns CodeOK if an id may pass to the leader, or else its error. It records the outcome.
func (r *refusedIDs) judge(id uint64, state pauseState) wire.ResponseCode {
	due, _ := r.find(r.next)
	overtakes := due < len(r.ranges) && r.ranges[due].first < id
	tooEarly := state == resuming && overtakes
	at, refused := r.find(id)
	switch {
	case state == forbidden, tooEarly:
		if !refused && id >= r.next { // a lower one may be stored already
			r.insert(at, idRange{first: id, last: id})
		}
		return wire.CodeAccessRefused
	case refused && id < r.next:
		return wire.CodePreconditionFailed
	}
	r.next = max(r.next, id+1)
	if refused {
		r.remove(at, id)
	}
	return wire.CodeOK
}

// find returns the index of the first range that does not end before an id, and whether it has that id.
func (r *refusedIDs) find(id uint64) (at int, found bool) {
	at = sort.Search(len(r.ranges), func(i int) bool { return r.ranges[i].last >= id })
	return at, at < len(r.ranges) && r.ranges[at].first <= id
}

func (r *refusedIDs) insert(at int, ids idRange) {
	if at > 0 && r.ranges[at-1].last+1 == ids.first {
		r.ranges[at-1].last = ids.last
		return
	}
	r.ranges = slices.Insert(r.ranges, at, ids)
	switch {
	case len(r.ranges) <= refusedRangesMax:
	case r.ranges[0].last < r.next: // the skipped ids of an earlier pause must not crowd out those that are due
		r.ranges = slices.Delete(r.ranges, 0, 1)
	default:
		r.ranges = r.ranges[:refusedRangesMax]
	}
}

// remove takes an id out of the range that has it.
func (r *refusedIDs) remove(at int, id uint64) {
	switch ids := r.ranges[at]; {
	case ids.first == ids.last:
		r.ranges = slices.Delete(r.ranges, at, at+1)
	case id == ids.first:
		r.ranges[at].first++
	case id == ids.last:
		r.ranges[at].last--
	default:
		r.ranges[at].last = id - 1
		r.insert(at+1, idRange{first: id + 1, last: ids.last})
	}
}
