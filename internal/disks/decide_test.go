package disks

import "testing"

var (
	self  = Voter{Self: true}
	well  = Voter{Linked: true}
	unmet = Voter{} // sound, but without a link
)

func with(s State) Voter { return Voter{Linked: true, Disk: s} }

func TestWithdraws(t *testing.T) {
	const away = Withdrawn
	for _, row := range []struct {
		name   string
		own    State
		voters []Voter
		want   bool
	}{
		{"stalled beside a sound majority", Stalled, []Voter{self, well, well}, true},
		{"a node without a vote", Stalled, []Voter{well, well, unmet}, true},
		{"the second of five", Stalled, []Voter{self, {Disk: Stalled | away}, well, well, well}, true},
		{"the others are full, slow or recovering", Stalled, []Voter{self, with(Full), with(Slow | Recovering)}, true},
		{"only late, slow or full", Late | Slow | Full, []Voter{self, well, well}, false},
		{"alone", Stalled, []Voter{self}, false},
		{"one of two", Stalled, []Voter{self, well}, false},
		{"another node is down", Stalled, []Voter{self, well, unmet}, false},
		{"another disk is stalled", Stalled, []Voter{self, well, with(Stalled)}, false},
		{"another disk may be about to stall", Stalled, []Voter{self, well, with(Late)}, false},
		{"it was needed back, and recovers", Recovering, []Voter{self, well, well}, false},

		{"away without links", Stalled | away, []Voter{self, unmet, unmet}, true},
		{"away and recovering", Recovering | away, []Voter{self, unmet, unmet}, true},
		{"away, and the others are busy", Stalled | away, []Voter{self, {Disk: Late}, unmet}, true},
		{"away and recovered", Late | away, []Voter{self, unmet, unmet}, false},
		{"away, and another node dies", Recovering | away, []Voter{self, {Disk: Unknown}, unmet}, false},
		{"away, and another disk stalls", Stalled | away, []Voter{self, {Disk: Stalled}, unmet}, false},
		{"two of three are away", Recovering | away, []Voter{self, {Disk: Recovering | away}, unmet}, false},
	} {
		if got := Withdraws(row.own, row.voters); got != row.want {
			t.Errorf("%s: %v", row.name, got)
		}
	}
}

// While nothing else changes, a node that has withdrawn does not return, and one that has returned
// does not withdraw.
func TestWithdraws_neverFlaps(t *testing.T) {
	const states = Unknown << 1
	for _, own := range []State{Sound, Late, Stalled, Recovering, Stalled | Withdrawn, Recovering | Withdrawn} {
		for a := range states {
			for b := range states {
				first := Withdraws(own, []Voter{self, {Linked: !own.Is(Withdrawn), Disk: a}, {Linked: !own.Is(Withdrawn), Disk: b}})
				next := own&^Withdrawn | when(first, Withdrawn)
				if Withdraws(next, []Voter{self, {Linked: !first, Disk: a}, {Linked: !first, Disk: b}}) != first {
					t.Fatalf("%s beside %s and %s: first %v, then not", own, a, b, first)
				}
			}
		}
	}
}

func TestHeir(t *testing.T) {
	for _, row := range []struct {
		name   string
		own    State
		voters []Voter
		want   int
	}{
		{"full", Full, []Voter{self, well, well}, 1},
		{"slow", Slow, []Voter{self, with(Slow), well}, 2},
		{"busy", Late, []Voter{self, well, well}, -1},
		{"all are full", Full, []Voter{self, with(Full), with(Full)}, -1},
		{"the others are down or drained", Full, []Voter{self, unmet, {Linked: true, Draining: true}}, -1},
	} {
		if got := Heir(row.own, row.voters); got != row.want {
			t.Errorf("%s: %d, want %d", row.name, got, row.want)
		}
	}
}

func TestNeeded(t *testing.T) {
	for _, row := range []struct {
		name string
		own  State
		h    Holdings
		want bool
	}{
		{"it holds nothing", Stalled, Holdings{}, false},
		{"no stream can move", Stalled, Holdings{Streams: 2, Stranded: 2}, true},
		{"one stream can move", Stalled, Holdings{Streams: 2, Stranded: 1}, false},
		{"the metadata can move", Stalled, Holdings{Streams: 2, Stranded: 2, LeadsMetadata: true}, false},
		{"the disk answers, and a stream waits", Recovering | Withdrawn, Holdings{Streams: 2, Stranded: 1}, true},
		{"the disk answers, and none waits", Recovering | Withdrawn, Holdings{Streams: 2}, false},
	} {
		if got := Needed(row.own, row.h); got != row.want {
			t.Errorf("%s: %v", row.name, got)
		}
	}
}
