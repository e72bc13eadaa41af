package retention

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// A clockHistory is a node's cluster time at a reading of this node's monotonic clock, and the clock changes
// that led to it.
type clockHistory struct {
	monotonic int64
	time      chunk.Timestamp
	shifts    []Shift
}

// historyOf returns the clockHistory that another node told, up to the moment at which it did.
func historyOf(o *OtherClock, monotonic int64) clockHistory {
	t := clockHistory{monotonic: monotonic - o.Age, time: o.After(-o.Age).Time}
	for _, s := range o.Shifts {
		t.shifts = append(t.shifts, Shift{monotonic - s.From, monotonic - s.To, s.By})
	}
	return t
}

// at returns what the time was at an earlier reading of the monotonic clock.
func (t clockHistory) at(monotonic int64) chunk.Timestamp {
	time := int64(t.time) - (t.monotonic - monotonic)
	for _, s := range t.shifts {
		switch {
		case monotonic < s.From:
			time -= s.By
		case monotonic < s.To:
			time -= s.By * (s.To - monotonic) / (s.To - s.From)
		}
	}
	return chunk.Timestamp(time)
}

// covers reports whether t lasts as long as o, and is not later than o at its end.
func (t clockHistory) covers(o clockHistory) bool {
	return t.monotonic >= o.monotonic && t.at(o.monotonic) <= o.time+ClockSlack
}

// laggingHistories are the histories of nodes that were seen with an earlier time than this node's.
// Messages that such a node stamped look older than they are.
type laggingHistories []clockHistory

// laggardsMax bounds the histories. Each jump of the clocks adds about one. Losing the oldest does
// little harm: it only keeps the messages from the seconds around its jump from expiring early.
const laggardsMax = shiftsMax

func (l *laggingHistories) add(t clockHistory) {
	if slices.ContainsFunc(*l, func(o clockHistory) bool { return o.covers(t) }) {
		return
	}
	*l = append(slices.DeleteFunc(*l, t.covers), t)
	if len(*l) > laggardsMax {
		*l = slices.Delete(*l, 0, 1)
	}
}

// earliest returns the earliest time that any node kept at a moment, if this node kept own.
func (l laggingHistories) earliest(monotonic int64, own chunk.Timestamp) chunk.Timestamp {
	for _, t := range l {
		if monotonic < t.monotonic {
			own = min(own, t.at(monotonic))
		}
	}
	return own
}
