package sim

import (
	"fmt"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// Some seeds have Kafka's clients: groups that commit (groups.go), and idempotent producers (producers.go).
const (
	kafkaEvery = 2
	groupsEach = 3 // for each stream
)

// drawKafka makes a run with Kafka's clients. They take the place of some other clients, so the run costs no more.
func (w *World) drawKafka() {
	o := &w.opts
	o.kafka = true
	o.publishers = (o.publishers + 1) / 3
	o.consumers = (o.consumers + 1) / 2
	if w.chance(300) {
		o.settings.Log.Caps.Offsets = int(w.between(8, 16))
		o.passerbyEvery = w.between(10*millisecond, 60*millisecond)
	}
	if o.faultless || o.nodes == 1 {
		return
	}
	if w.chance(600) {
		o.strandIdleEvery = w.between(500*millisecond, 2*second)
	}
	if w.chance(500) {
		o.flapEvery = w.between(500*millisecond, 2*second)
	}
}

// capsNames reports whether streams keep so few stored offsets that new names evict old ones.
func (o *options) capsNames() bool { return o.settings.Log.Caps.Offsets > 0 }

func (wl *workload) addKafkaClients() {
	w := wl.w
	for _, s := range w.streams {
		for i := range groupsEach {
			g := &group{w: w, name: fmt.Sprint("g", i), stops: i == 0 && w.opts.capsNames()}
			g.join(s)
			wl.clients = append(wl.clients, g)
		}
	}
	for range w.between(1, 2) {
		p := &producer{w: w}
		p.begin(w.anyStream(), false)
		wl.clients = append(wl.clients, p)
	}
}

// passBy stores an offset under a name that never comes again. The leader must then evict another such name,
// or the cap would take a group's offset (F10).
func (wl *workload) passBy() {
	if _, r, _ := wl.leading(wl.w.anyStream()); r != nil {
		wl.visitors++
		// The names sort on both sides of the groups' names, because a barrier lists its offsets by name.
		_ = r.StoreOffset(fmt.Sprint([]string{"a", "z"}[wl.visitors%2], wl.visitors), bookmarkBase)
	}
}

// usagePoller answers a leader's polls for the names in use, which are those of the running groups.
func (n *node) usagePoller(life int) func(chunk.Incarnation, func(replication.Usage)) {
	w := n.w
	if !w.opts.capsNames() {
		return nil
	}
	return func(inc chunk.Incarnation, answer func(replication.Usage)) {
		w.after(w.between(w.opts.delayMin, w.opts.delayMax), func() {
			if !n.lives(life) {
				return
			}
			names := tracking.Uses{}
			for _, g := range w.streamOf(inc).groups {
				if !g.stopped {
					names.Add(g.name, tracking.Subscribed)
				}
			}
			answer(replication.Usage{Names: names, Complete: true})
		})
	}
}

// deposed returns a replica that believes to lead a stream, although a later leader has committed a chunk.
func (wl *workload) deposed(s *stream) (*node, *replication.Replica, chunk.Epoch) {
	for _, n := range wl.w.nodes {
		r, _, p := n.replica(s)
		if p == nil {
			continue
		}
		if l, leads := p.Leading(); leads && l.Epoch() < s.ghost.epoch() {
			return n, r, l.Epoch()
		}
	}
	return nil, nil, 0
}

// strandIdleOne cuts a leader off from its clients, and strands it once all that it has is committed. Otherwise some
// uncommitted chunk would hold back its answers, whether it checks that it still leads or not.
func (fl *faults) strandIdleOne() {
	w := fl.w
	s := w.anyStream()
	n, _, _ := w.load.leading(s)
	if n == nil || s.shunned != nil {
		return
	}
	w.log("shun", "%s s%d", n.id, s.index)
	s.shunned = n
	until := w.now + second
	var look func()
	look = func() {
		r, log, _ := n.replica(s)
		switch {
		case log == nil || w.calm || w.now > until:
			s.shunned = nil
		case log.Tail().LSN == s.ghost.commit && r.Stats().PendingOffsets == 0:
			fl.strand(s)
			w.after(second, func() { s.shunned = nil })
		default:
			w.after(20*millisecond, look)
		}
	}
	w.after(50*millisecond, look)
}

// flapOne breaks all links of a leader several times in a row, and may then strand it. Each new session
// replaces the offsets that a follower holds in memory (F5), so a commit survives only in a chunk.
func (fl *faults) flapOne() {
	w := fl.w
	s := w.anyStream()
	n, _, _ := w.load.leading(s)
	if n == nil {
		return
	}
	w.log("flap", "%s s%d", n.id, s.index)
	w.reach(markFlap)
	var delay int64
	for range w.between(2, 4) {
		w.after(delay, func() {
			for _, other := range w.nodes {
				if l := w.link(n, other); l != nil && l.up && !w.calm {
					l.reset()
				}
			}
		})
		delay += w.between(20*millisecond, 120*millisecond)
	}
	if w.chance(500) {
		w.after(delay, func() {
			if !w.calm {
				fl.strand(s)
			}
		})
	}
}
