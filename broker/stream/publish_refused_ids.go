package stream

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
	// refusedRangesMax bounds a publisher's memory. Consecutive ids need one range.
	refusedRangesMax = 1024
	refusedIDsBytes  = 16 * refusedRangesMax
)

// refusedIDs has the publishing ids that a pause has refused, and that have not passed to the leader since.
type refusedIDs struct {
	ranges []idRange // sorted and disjoint
	next   uint64    // follows the highest id that has passed
	// doubtful covers the ids that may have been refused, but are not in ranges. It never shrinks, because a false
	// error only makes the publisher store a message twice, while a false confirm loses one.
	doubtful *idRange
}

type idRange struct{ first, last uint64 }

func (ids idRange) isSubBatch() bool { return ids.first < ids.last }

// idsOf returns the ids of an entry's messages. A sub-batch carries only its last id, and a resend may pack the messages
// differently. So it stands for the preceding ids too. That is a guess: its ids have gaps in one partition of a super
// stream, or if it mixes resent messages with new ones. The guess may delay an entry, but never justifies a confirm.
func idsOf(e wire.Entry) idRange {
	return idRange{first: e.PublishingID - min(e.PublishingID, uint64(e.Records-1)), last: e.PublishingID}
}

// judge returns CodeOK if an entry may pass to the leader, or else its error. It records the outcome.
func (r *refusedIDs) judge(ids idRange, state pauseState) wire.ResponseCode {
	isDuplicate := ids.last < r.next // the leader would confirm it, and store nothing
	overtakes := ids.first > r.next && r.hasAny(idRange{first: r.next, last: ids.first - 1})
	tooEarly := state == resuming && overtakes
	switch {
	case state == forbidden, tooEarly:
		if !isDuplicate {
			r.add(idRange{first: max(ids.first, r.next), last: ids.last}) // lower ids may be stored already
			if ids.isSubBatch() {
				r.doubt(idRange{first: r.next, last: ids.last})
			}
		}
		return wire.CodeAccessRefused
	case isDuplicate && r.mayHaveRefused(ids):
		return wire.CodePreconditionFailed
	}
	r.next = max(r.next, ids.last+1)
	if ids.isSubBatch() && r.hasAny(ids) {
		r.doubt(ids)
	}
	r.remove(ids)
	return wire.CodeOK
}

// mayHaveRefused reports whether an entry may have a message that was refused and is not stored.
func (r *refusedIDs) mayHaveRefused(ids idRange) bool {
	if ids.isSubBatch() {
		ids.first = 0
	}
	return r.hasAny(ids) || r.doubtful != nil && r.doubtful.first <= ids.last && ids.first <= r.doubtful.last
}

func (r *refusedIDs) doubt(ids idRange) {
	if r.doubtful != nil {
		ids = idRange{first: min(ids.first, r.doubtful.first), last: max(ids.last, r.doubtful.last)}
	}
	r.doubtful = &ids
}

// overlap returns the bounds of the ranges that have any of the ids. If there are none, the ids belong at from.
func (r *refusedIDs) overlap(ids idRange) (from, end int) {
	from = sort.Search(len(r.ranges), func(i int) bool { return r.ranges[i].last >= ids.first })
	end = sort.Search(len(r.ranges), func(i int) bool { return r.ranges[i].first > ids.last })
	return from, end
}

func (r *refusedIDs) hasAny(ids idRange) bool {
	from, end := r.overlap(ids)
	return from < end
}

func (r *refusedIDs) add(ids idRange) {
	from, end := r.overlap(ids)
	if adjoins := from > 0 && r.ranges[from-1].last+1 == ids.first; adjoins {
		from--
	}
	if from < end {
		ids = idRange{first: min(ids.first, r.ranges[from].first), last: max(ids.last, r.ranges[end-1].last)}
	}
	r.replace(from, end, ids)
}

func (r *refusedIDs) remove(ids idRange) {
	from, end := r.overlap(ids)
	if from == end {
		return
	}
	rest := make([]idRange, 0, 2)
	if first := r.ranges[from].first; first < ids.first {
		rest = append(rest, idRange{first: first, last: ids.first - 1})
	}
	if last := r.ranges[end-1].last; last > ids.last {
		rest = append(rest, idRange{first: ids.last + 1, last: last})
	}
	r.replace(from, end, rest...)
}

// replace adds at most one range, and keeps refusedRangesMax.
func (r *refusedIDs) replace(from, end int, with ...idRange) {
	r.ranges = slices.Replace(r.ranges, from, end, with...)
	switch {
	case len(r.ranges) <= refusedRangesMax:
	case r.ranges[0].last < r.next: // the skipped ids of an earlier pause must not crowd out those that are due
		r.doubt(r.ranges[0])
		r.ranges = slices.Delete(r.ranges, 0, 1)
	default:
		r.doubt(r.ranges[refusedRangesMax])
		r.ranges = r.ranges[:refusedRangesMax]
	}
}
