package hosting

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// Damage describes a replica with damaged segments.
type Damage struct {
	Stream chunk.Incarnation `json:"stream"`
	Offset chunk.Offset      `json:"offset"` // at which consumers stop
	First  chunk.Offset      `json:"first_offset"`
	// Resume is the first offset that stays if an operator's trim deletes all the damage. It is 0 while the
	// newest retention unit is damaged, because a trim keeps that one.
	Resume chunk.Offset `json:"resume_offset,omitempty"`
	// Last is where the newest known damage begins.
	Last chunk.Offset `json:"last_offset,omitempty"`
	// InBucket means that readers get all the damaged messages from the bucket.
	InBucket bool `json:"in_bucket,omitempty"`
}

const (
	// damageLookEvery is how often known damage is looked at. Most repairs take less.
	damageLookEvery = 500 * time.Millisecond
	// damageListMax bounds a list of Damage, which travels with each health report.
	damageListMax = 1_000
)

// knownDamage follows the replicas that have reported damage until they are whole or gone. Health
// checks read its list, because a look at a log may wait for the disk.
type knownDamage struct {
	mu      sync.Mutex                // guards all below
	reports map[chunk.Incarnation]int // counted, so that a look does not drop a newer report
	list    []Damage
}

func (k *knownDamage) report(stream chunk.Incarnation) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.reports == nil {
		k.reports = map[chunk.Incarnation]int{}
	}
	k.reports[stream]++
}

func (k *knownDamage) run(ctx context.Context, config RepairConfig) {
	for tick := time.Tick(damageLookEvery); ; {
		select {
		case <-tick:
			k.look(config)
		case <-ctx.Done():
			return
		}
	}
}

func (k *knownDamage) look(config RepairConfig) {
	k.mu.Lock()
	ended := maps.Clone(k.reports)
	k.mu.Unlock()
	var list []Damage
	maps.DeleteFunc(ended, func(stream chunk.Incarnation, _ int) (lasts bool) {
		d, damaged, running := damageOf(config.Replicas, stream)
		if damaged {
			list = append(list, d)
		}
		s, placed := config.View().Incarnation(stream)
		if placed {
			_, placed = s.Replica(config.Node)
		}
		return damaged || placed && !running // a log reports damage while it opens
	})
	slices.SortFunc(list, func(a, b Damage) int { return cmp.Compare(a.Stream, b.Stream) })
	k.mu.Lock()
	defer k.mu.Unlock()
	k.list = list[:min(len(list), damageListMax)]
	maps.DeleteFunc(k.reports, func(stream chunk.Incarnation, count int) bool { return ended[stream] == count })
}

func damageOf(replicas *replication.Node, stream chunk.Incarnation) (d Damage, damaged, running bool) {
	replica, ok := replicas.Replica(stream)
	if !ok {
		return d, false, false
	}
	segments, err := replica.Segments()
	if err != nil || len(segments) == 0 {
		return d, false, err == nil
	}
	d = Damage{Stream: stream, First: segments[0].BaseOffset}
	for i := range segments {
		s := &segments[i]
		if damaged && d.Resume == 0 && s.UnitStart {
			d.Resume = s.BaseOffset
		}
		if s.Damage == nil {
			continue
		}
		d.Last = max(s.Damage.Offset, s.BaseOffset)
		if !damaged {
			d.Offset = d.Last
		}
		damaged = true
		d.Resume = 0
	}
	if damaged {
		d.First = min(d.First, replica.First()) // a trim also deletes what only the bucket has
		first, next := replica.Spare()
		d.InBucket = first <= d.Offset && 0 < d.Resume && d.Resume <= next
	}
	return d, damaged, true
}

// Known lists the replicas with damaged segments. It never waits for the disk.
func (r *Repairer) Known() []Damage {
	r.known.mu.Lock()
	defer r.known.mu.Unlock()
	return r.known.list
}
