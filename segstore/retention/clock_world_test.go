package retention

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
)

// clockWorld is a cluster of clocks that are set at random, under a stream that is
// written and retained by one node after another.
type clockWorld struct {
	t      *testing.T
	rng    *rand.Rand
	real   int64 // milliseconds since the world began
	nodes  []*clockNode
	leader int
	last   chunk.Timestamp
	stream []stamped
	log    []string
}

type clockNode struct {
	keeper Timekeeper
	up     bool
	cut    bool  // no other node's clock can be read
	set    int64 // how far the machine's clock is off
	began  int64 // by real
	looked int64
}

type stamped struct {
	real int64
	at   chunk.Timestamp
}

func (w *clockWorld) say(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%s: ", span(w.real))+fmt.Sprintf(format, args...))
}

func (n *clockNode) wall(real int64) chunk.Timestamp { return chunk.Timestamp(noon + real + n.set) }

// look has a node look at all clocks, as it read them up to a second ago.
func (w *clockWorld) look(n *clockNode) {
	c := Clocks{Members: len(w.nodes)}
	for _, o := range w.nodes {
		if o != n && o.up && !o.cut && !n.cut {
			ago := min(w.rng.Int64N(1000), o.looked-o.began)
			told := o.keeper.Told(o.wall(w.real-ago), w.real-ago-o.began)
			c.Others = append(c.Others, told.After(ago))
		}
	}
	n.looked = w.real
	n.keeper.Look(n.wall(w.real), w.real-n.began, c)
}

func (w *clockWorld) start(n *clockNode) {
	n.keeper = Timekeeper{}
	n.up = true
	n.began = w.real
	n.looked = w.real
	w.look(n)
}

func (w *clockWorld) ups() (list []int) {
	for i, n := range w.nodes {
		if n.up {
			list = append(list, i)
		}
	}
	return list
}

// linked lists the nodes that run and hear of each other. They are a majority.
func (w *clockWorld) linked() (list []int) {
	for _, i := range w.ups() {
		if !w.nodes[i].cut {
			list = append(list, i)
		}
	}
	return list
}

// canSpare tells whether the others are a majority without n.
func (w *clockWorld) canSpare(n *clockNode) bool {
	left := len(w.linked())
	if n.up && !n.cut {
		left--
	}
	return 2*left > len(w.nodes)
}

// upset lets something happen to the clocks or to a node.
func (w *clockWorld) upset() {
	far := []int64{-2 * hour, 2 * hour, -5 * minute, 5 * minute, 30 * day, -30 * day, 0, 0, 0}
	set := far[w.rng.IntN(len(far))]
	i := w.rng.IntN(len(w.nodes))
	n := w.nodes[i]
	switch w.rng.IntN(4) {
	case 0:
		w.say("n%d is set to %s", i, span(set))
		n.set = set
	case 1:
		w.say("all are set to %s", span(set))
		for _, n := range w.nodes {
			n.set = set
		}
	case 2:
		if n.up && w.canSpare(n) {
			w.say("n%d ends", i)
			n.up = false
			n.cut = false
		} else if !n.up {
			w.say("n%d starts, set to %s", i, span(set))
			n.set = set
			w.start(n)
		}
	case 3:
		if n.cut {
			w.say("n%d is linked again", i)
			n.cut = false
			w.look(n)
		} else if n.up && w.canSpare(n) {
			w.say("n%d is cut off", i)
			n.cut = true
		}
	}
	if leader := w.nodes[w.leader]; !leader.up || leader.cut || w.rng.IntN(4) == 0 {
		linked := w.linked()
		w.leader = linked[w.rng.IntN(len(linked))]
		w.say("n%d leads", w.leader)
	}
}

// retain checks what the leader would make of the stream.
func (w *clockWorld) retain(age, late int64) bool {
	leader := w.nodes[w.leader]
	now, known := leader.keeper.ForAge(age, w.real-leader.began)
	for _, m := range w.stream {
		old := known && int64(now-m.at) > age
		if real := w.real - m.real; old && real < age || !old && real > age+late {
			w.t.Errorf("%s: a message that is %s old is too old: %v; its timestamp is %s", span(w.real), span(real), old, span(int64(m.at)-noon))
			return false
		}
	}
	for len(w.stream) > 0 && w.real-w.stream[0].real > 3*age {
		w.stream = w.stream[1:]
	}
	return true
}

// TestTimekeeper_anyClocks: however clocks are set, of one node or of all, while
// other nodes end, start and are cut off: as long as a majority runs, no message is too old before
// its time, and none stays for long after it.
func TestTimekeeper_anyClocks(t *testing.T) {
	const age, late = 30 * minute, 2 * minute
	for seed := range scaletest.Pick[uint64](6, 40) {
		w := &clockWorld{t: t, rng: rand.New(rand.NewPCG(seed, 1))}
		for range 1 + w.rng.IntN(5) {
			w.nodes = append(w.nodes, &clockNode{})
		}
		for range 20 { // all hear of each other before anything is written
			for _, n := range w.nodes {
				if !n.up {
					w.start(n)
				}
				w.look(n)
			}
			w.real += 1000
		}
		for step := 0; step < 6*3600; step++ {
			w.real += 1000
			for _, i := range w.ups() {
				w.look(w.nodes[i])
			}
			if w.rng.IntN(900) == 0 {
				w.upset()
			}
			if step%10 == 0 {
				leader := w.nodes[w.leader]
				w.last = max(w.last, leader.keeper.Now(w.real-leader.began))
				w.stream = append(w.stream, stamped{w.real, w.last})
			}
			if step%60 == 0 && !w.retain(age, late) {
				for _, line := range w.log {
					t.Log(line)
				}
				t.Fatalf("seed %d, %d nodes", seed, len(w.nodes))
			}
		}
	}
}
