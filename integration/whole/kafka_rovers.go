package whole

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A rover is a client that remembers what it was told, and keeps asking whether that still holds. It makes short
// visits to random nodes, and begins each with a check. So its first request after a leader's move or a switch is one.
type rover interface {
	// check and change tell whether the visit can go on.
	check(ctx context.Context, node kmsg.Requestor) bool
	change(ctx context.Context, node kmsg.Requestor) bool
	// startOver follows a disaster, which may have lost anything.
	startOver()
}

const (
	// roverPace is the mean pause between two changes.
	roverPace = 300 * time.Millisecond
	// roverTimeout lets a rover leave a node that is cut off, and meet the new leader early.
	roverTimeout = time.Second
	// changesInVisitMax keeps a visit shorter than strayTimeMax.
	changesInVisitMax = 3
	// changesBeforeRest fill a producer's five places.
	changesBeforeRest = 7
)

// roving is the state of a rover's goroutine.
type roving struct {
	rover
	app       *kafkaApp
	name      string
	rests     bool // after changesBeforeRest, it only checks
	changes   int
	disasters int32
	checked   atomic.Pointer[time.Time] // the beginning of the last visit whose check was answered
}

func (k *kafkaApp) startRover(name string, of rover, rests bool) {
	r := &roving{rover: of, app: k, name: name, rests: rests}
	r.checked.Store(&time.Time{})
	k.rovers = append(k.rovers, r)
	go func() {
		for ; ; time.Sleep(rand.N(2 * k.idlePace())) {
			r.visit()
		}
	}()
}

func (r *roving) visit() {
	began := time.Now()
	c := r.app.open()
	defer c.Close()
	node := c.SeedBrokers()[0] // it repeats no request
	if !r.try(r.check, node) {
		return
	}
	r.checked.Store(&began)
	for range rand.IntN(changesInVisitMax + 1) {
		time.Sleep(rand.N(2 * roverPace))
		if rests := r.rests && r.changes >= changesBeforeRest; rests || r.app.paused.Load() || !r.try(r.change, node) {
			return
		}
		r.changes++
		if rand.IntN(2) == 0 && !r.try(r.check, node) {
			return
		}
	}
}

// try ends the visit after a disaster. The route is blocked while one is counted, so no answer of the new history comes before.
func (r *roving) try(step func(context.Context, kmsg.Requestor) bool, node kmsg.Requestor) bool {
	if now := r.app.disasters.Load(); now != r.disasters {
		r.disasters = now
		r.changes = 0
		r.startOver()
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), roverTimeout)
	defer cancel()
	return step(ctx, node)
}

// awaitRovers waits until each rover has made a new visit.
func (w *world) awaitRovers() {
	began := time.Now()
	for _, r := range w.kafka.rovers {
		w.demand("K5", func() string { return unless(r.checked.Load().After(began), r.name+" gets no answer") })
	}
}

// ruleOrK8 names the rule that a rover's check stands for.
func (k *kafkaApp) ruleOrK8(rule string) string {
	if k.route != nil {
		return "K8"
	}
	return rule
}
