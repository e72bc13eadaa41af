package retention

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// A poller is a node that reads the others' clocks, and looks at its readings, at moments of
// its own.
type poller struct {
	keeper       Timekeeper
	set          int64 // how far the machine's clock is off
	polls, looks int64 // at which tick of each second
	read         map[*poller]reading
}

type reading struct {
	says OtherClock
	at   int64
}

const pollTick = 100

func (p *poller) wall(real int64) chunk.Timestamp { return chunk.Timestamp(noon + real + p.set) }

func (p *poller) tick(real int64, all []*poller) {
	c := Clocks{Members: len(all)}
	for _, o := range all {
		if o != p && real%second == p.polls {
			p.read[o] = reading{o.keeper.Told(o.wall(real), real), real}
		}
		if r, ok := p.read[o]; ok {
			c.Others = append(c.Others, r.says.After(real-r.at))
		}
	}
	if real%second == p.looks {
		p.keeper.Look(p.wall(real), real, c)
	}
}

// Clocks are set and corrected within moments, so each node sees another sequence. Whichever
// node stamps a message, no node takes it for too old early, and the nodes agree again.
func TestTimekeeper_clocksChangeWithinMoments(t *testing.T) {
	const age, begin, calm, end = 20 * second, 15 * second, 25 * second, 60 * second
	// A node stamps by its old time until its next look, and times that are near each other count as the same.
	const unseen, near = second, 2 * apartMax
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 2))
		nodes := make([]*poller, 3+2*rng.IntN(2))
		for i := range nodes {
			nodes[i] = &poller{polls: rng.Int64N(10) * pollTick, looks: rng.Int64N(10) * pollTick, read: map[*poller]reading{}}
		}
		var lowest []chunk.Timestamp // of the stamps that the nodes would give, for each tick
		for real := int64(0); real < end; real += pollTick {
			stamp := chunk.Timestamp(noon + day)
			for _, n := range nodes {
				switch {
				case real >= calm:
					n.set = 0
				case real >= begin && rng.IntN(8) == 0:
					n.set = int64(rng.IntN(3)/2) * 2 * hour
				}
				n.tick(real, nodes)
				stamp = min(stamp, n.keeper.Now(real))
			}
			lowest = append(lowest, stamp)
			for i, n := range nodes {
				now, known := n.keeper.ForAge(age, real)
				if written := real - age + unseen; known && written >= begin && int64(now-lowest[written/pollTick]) > age+near {
					t.Fatalf("seed %d: at %s, n%d deletes a message of %s", seed, span(real), i, span(written))
				}
			}
		}
		for i, n := range nodes {
			_, known := n.keeper.ForAge(age, end)
			if apart := int64(n.keeper.Now(end) - nodes[0].keeper.Now(end)); !known || magnitude(apart) > near {
				t.Fatalf("seed %d: n%d is %s ahead of n0, and judges ages: %v", seed, i, span(apart), known)
			}
		}
	}
}
