package disks

// Voter is a voter of the metadata, as the deciding node sees it.
type Voter struct {
	Self     bool // it is the deciding node
	Linked   bool
	Draining bool
	Disk     State
}

// Withdraws tells whether a node should be withdrawn (G2, G3). own is its disk's State, with
// Withdrawn if it is so now.
//
// A withdrawn node looks dead to the others, so they elect new leaders without asking its disk
// for anything. That helps only while the other voters are a majority that works. Otherwise the
// node stays, or returns at once.
//
// Leaving asks more of the others than staying away does. Disks that stall together do not notice
// it together, but the last one is Late before the first one is Stalled. And a disk that is Late
// under the added load must not call the node back.
func Withdraws(own State, voters []Voter) bool {
	away := own.Is(Withdrawn)
	if !own.Is(Stalled) && (!away || !own.Is(Recovering)) {
		return false
	}
	working := 0
	for _, v := range voters {
		if !v.Self && !v.Disk.Is(Stalled|Withdrawn|Unknown) && (away || v.Linked && !v.Disk.Is(Late)) {
			working++
		}
	}
	return 2*working > len(voters)
}

// Heir returns the index of the voter to which the metadata's leader should hand over, or -1 if it
// stays (G4). own is the State of the leader's disk. The chosen voter's disk is healthy, so it will not
// hand over again.
func Heir(own State, voters []Voter) int {
	if !own.Is(Full | Slow) {
		return -1
	}
	for i, v := range voters {
		if !v.Self && v.Linked && !v.Draining && v.Disk&^Tight == Sound {
			return i
		}
	}
	return -1
}

// Holdings says what depends on a node.
type Holdings struct {
	Streams       int // streams that have a replica on the node
	Stranded      int // those streams that have no quorum without the node
	LeadsMetadata bool
}

// Needed tells whether a node must take part although Withdraws holds (G2, G3). A stalled node stays
// if no other node could take over anything. A recovering node returns at once if a stream waits
// for it.
func Needed(own State, h Holdings) bool {
	return h.Stranded > 0 && (!own.Is(Stalled) || h.Stranded == h.Streams && !h.LeadsMetadata)
}
