package plan

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// Clocks are what is known of the members' clocks.
type Clocks struct {
	// Members is how many nodes the cluster has, this one included; 0: not known.
	Members int
	// Others are those whose clocks were read lately.
	Others []OtherClock
}

// OtherClock is what another node says.
type OtherClock struct {
	// Wall is its machine's clock.
	Wall chunk.Timestamp `json:"wall"`
	// Time is the node's kept time, or 0. Slow means that it is ahead of the clocks. Alone
	// means that the node can't read a majority of the clocks. Shifts are dated in
	// milliseconds before now.
	Time   chunk.Timestamp `json:"time,omitempty"`
	Slow   bool            `json:"slow,omitempty"`
	Alone  bool            `json:"alone,omitempty"`
	Shifts []Shift         `json:"shifts,omitempty"`
}

// After returns what the node would say so many milliseconds later.
func (o OtherClock) After(passed int64) OtherClock {
	o.Wall += chunk.Timestamp(passed)
	switch {
	case o.Time == 0:
	case o.Slow:
		o.Time += chunk.Timestamp(passed / slowness)
	default:
		o.Time += chunk.Timestamp(passed)
	}
	o.Shifts = slices.Clone(o.Shifts)
	for i := range o.Shifts {
		o.Shifts[i].From += passed
		o.Shifts[i].To += passed
	}
	return o
}

// most returns what most clocks say: the median. If their number is even, casting decides
// between the two in the middle. Without casting the earlier one counts, since time can be
// set forward later, but not back. If this machine's clock agrees with the median, its exact
// value is returned.
func (c *Clocks) most(wall, casting chunk.Timestamp) chunk.Timestamp {
	all := []chunk.Timestamp{wall}
	for _, o := range c.Others {
		all = append(all, o.Wall)
	}
	if len(all)%2 == 0 && casting != 0 {
		all = append(all, casting)
	}
	slices.Sort(all)
	median := all[(len(all)-1)/2]
	if magnitude(int64(wall-median)) <= ClockSlack {
		return wall
	}
	return median
}

// keeper returns the node to take the time from, nil if none has kept it. It prefers nodes
// that can read the clocks of a majority.
func (c *Clocks) keeper() *OtherClock {
	var linked, alone []*OtherClock
	for i := range c.Others {
		switch o := &c.Others[i]; {
		case o.Time == 0:
		case o.Alone:
			alone = append(alone, o)
		default:
			linked = append(linked, o)
		}
	}
	all := linked
	if len(all) == 0 {
		all = alone
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, func(a, b *OtherClock) int { return cmp.Compare(a.Time, b.Time) })
	return all[(len(all)-1)/2]
}
