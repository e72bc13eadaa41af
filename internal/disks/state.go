package disks

import "strings"

// State is the set of a disk's troubles. A sound disk has none. The values travel in gossip, so
// they never change.
type State uint8

const (
	// Full: the disk alarm is on.
	Full State = 1 << iota
	// Slow: every sync has been slow for a while.
	Slow
	// Late: the disk may be about to stall, or has only just ended a stall. Busy disks are often
	// late, so this only makes other nodes wait.
	Late
	// Stalled: a write or sync has taken too long, and none has gone well since.
	Stalled
	// Recovering: the disk answers again after a stall, but not yet for long.
	Recovering
	// Withdrawn: the node has cut its links and sent its clients away.
	Withdrawn
	// Unknown: gossip takes the node for dead. No node says this about itself.
	Unknown
	// Tight: the disk has too little free space for more replicas; see IsTight. It serves as well as a
	// sound one, so this moves no leader and is no problem.
	Tight
)

// Sound is the State of a disk without trouble.
const Sound State = 0

// Is tells whether s has any of the given troubles.
func (s State) Is(any State) bool { return s&any != 0 }

// Stores tells whether other nodes can rely on the disk to store messages now.
func (s State) Stores() bool { return !s.Is(Full | Late | Stalled | Withdrawn | Unknown) }

// Shunned tells whether leaders should go to other nodes if there is a choice.
func (s State) Shunned() bool { return s.Is(Full | Slow | Stalled | Recovering) }

// HasFreeSpace tells whether replicas may be copied to the disk.
func (s State) HasFreeSpace() bool { return !s.Is(Full | Tight) }

// IsTight tells whether a disk is Tight. All arguments are bytes, and low is the free space below which
// the disk counts as low. Replica copies leave that amount again for publishers. On a small disk they
// leave a quarter of the usable space, because an empty disk must take copies.
func IsTight(free, total, low uint64) bool { return free < TightBelow(total, low) }

// TightBelow returns the free space below which IsTight holds.
func TightBelow(total, low uint64) uint64 { return low + min(low, (max(total, low)-low)/4) }

func (s State) String() string {
	var names []string
	for bit, name := range []string{"full", "slow", "late", "stalled", "recovering", "withdrawn", "unknown", "tight"} {
		if s.Is(1 << bit) {
			names = append(names, name)
		}
	}
	if names == nil {
		return "sound"
	}
	return strings.Join(names, ", ")
}
