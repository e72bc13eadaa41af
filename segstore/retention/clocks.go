package retention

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

// OtherClock is another node's report of its clock and its cluster time.
type OtherClock struct {
	// Wall is its machine's clock.
	Wall chunk.Timestamp `json:"wall"`
	// Time is the node's cluster time, as its Timekeeper keeps it, or 0. Slow means that it is
	// ahead of the clocks. Alone means that the node can't read a majority of the clocks. Shifts
	// are dated in milliseconds before now.
	Time   chunk.Timestamp `json:"time,omitempty"`
	Slow   bool            `json:"slow,omitempty"`
	Alone  bool            `json:"alone,omitempty"`
	Shifts []Shift         `json:"shifts,omitempty"`
	// Corrections are dated by Wall if the node keeps a time. Otherwise it can't tell how long
	// ago they were, and they are dated by most clocks.
	Corrections Corrections `json:"corrections,omitempty"`

	// Unanswered means that the node runs and Wall is known from gossip, but the rest is not.
	Unanswered bool `json:"-"`
	// Dispute is how far the only two known clocks are apart, if that keeps the node from knowing
	// the time. It is not sent to other nodes, and serves this node's health check.
	Dispute int64 `json:"-"`
	// Outvoted means that a majority keeps another time. It is for the node's own health.
	Outvoted bool `json:"-"`
	// Age is how many milliseconds ago the node said all this.
	Age int64 `json:"-"`
}

// After returns what the node would say so many milliseconds later.
func (o OtherClock) After(passed int64) OtherClock {
	o.Wall += chunk.Timestamp(passed)
	o.Age += passed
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

// majority reports whether the clocks of a majority are known, with this node's own.
func (c *Clocks) majority() bool { return c.Members > 0 && 2*(len(c.Others)+1) > c.Members }

// within returns the readings that are at most so many milliseconds old.
func (c *Clocks) within(age int64) Clocks {
	return Clocks{c.Members, slices.DeleteFunc(slices.Clone(c.Others), func(o OtherClock) bool { return o.Age > age })}
}

// answered returns the readings of the nodes that have said all they know.
func (c *Clocks) answered() Clocks {
	return Clocks{c.Members, slices.DeleteFunc(slices.Clone(c.Others), func(o OtherClock) bool { return o.Unanswered })}
}

// latest returns the latest of all clocks.
func (c *Clocks) latest(wall chunk.Timestamp) chunk.Timestamp {
	for _, o := range c.Others {
		wall = max(wall, o.Wall)
	}
	return wall
}

// keepers returns the nodes that know the cluster time and can read the clocks of a
// majority.
func (c *Clocks) keepers() []OtherClock {
	return slices.DeleteFunc(slices.Clone(c.Others), func(o OtherClock) bool { return o.Time == 0 || o.Alone })
}

// outvote reports whether a majority of all members keeps another time than now.
func (c *Clocks) outvote(now chunk.Timestamp) bool {
	against := 0
	for _, o := range c.keepers() {
		if magnitude(int64(o.Time-now)) > apartMax {
			against++
		}
	}
	return 2*against > c.Members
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
	all := c.keepers()
	if len(all) == 0 {
		all = slices.DeleteFunc(slices.Clone(c.Others), func(o OtherClock) bool { return o.Time == 0 })
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, func(a, b OtherClock) int { return cmp.Compare(a.Time, b.Time) })
	return &all[(len(all)-1)/2]
}
