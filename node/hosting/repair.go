package hosting

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// Repair keeps a replica intact with the help of the other replicas.
//
// A Repairer fetches corrupt segments from other nodes as soon as a log reports damage.
// A Comparer checks from time to time that each follower holds the same messages as its
// leader. ServeRepair answers the requests of both. Finding damage and replacing a segment's
// file are the work of package segstore.
//
// Read first: Repairer.

// RepairConfig is what a Repairer and a Comparer need of their node.
type RepairConfig struct {
	Node     protocol.NodeID
	Replicas *replication.Node
	View     func() *catalog.State
	Ask      func(ctx context.Context, to protocol.NodeID, method uint16, body []byte) ([]byte, error)
	Log      hclog.Logger
}

// ErrNoPeer means that no other replica has the chunks that are damaged here.
var ErrNoPeer = errors.New("there is no other replica to fetch from")

// Repairer repairs damaged logs in the background, and retries until they are whole.
type Repairer struct {
	config RepairConfig
	work   sync.WaitGroup
	// try makes one attempt and reports whether nothing is left to do.
	try  func(ctx context.Context, stream chunk.Incarnation) bool
	wake chan struct{} // capacity 1

	known knownDamage

	mu      sync.Mutex // guards all below
	damaged map[chunk.Incarnation]*repairAttempt
	running map[chunk.Incarnation]bool
}

// repairAttempt holds when a stream is tried next, and how long to wait if that fails.
type repairAttempt struct {
	at   time.Time
	wait time.Duration
}

const (
	// The wait before a retry doubles from repairRetryMin to repairRetryMax.
	repairRetryMin = time.Second
	repairRetryMax = 10 * time.Minute
	// repairsMax bounds the streams that are repaired at a time. One silent peer then does
	// not hold up the others, and repairs leave bandwidth for publishers.
	repairsMax = 4
	// A repair waits this long for a new segment to be committed.
	closeSegmentTimeout = 3 * time.Second
	closeSegmentPause   = 50 * time.Millisecond
)

// NewRepairer returns a Repairer that only collects reports of damage until Start.
func NewRepairer() *Repairer {
	r := &Repairer{damaged: map[chunk.Incarnation]*repairAttempt{}, running: map[chunk.Incarnation]bool{}, wake: make(chan struct{}, 1)}
	r.try = r.tryOnce
	return r
}

// Start repairs in the background until ctx ends.
func (r *Repairer) Start(ctx context.Context, config RepairConfig) {
	r.config = config
	r.work.Go(func() { r.run(ctx) })
	r.work.Go(func() { r.known.run(ctx, config) })
}

// Wait returns when the background work has ended.
func (r *Repairer) Wait() { r.work.Wait() }

// Damaged schedules the repair of a log. It does not block.
func (r *Repairer) Damaged(stream chunk.Incarnation) {
	r.known.report(stream)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.damaged[stream] = &repairAttempt{wait: repairRetryMin}
	wait.Signal(r.wake)
}

func (r *Repairer) run(ctx context.Context) {
	for {
		due, rest := r.due(time.Now())
		for stream, try := range due {
			r.work.Go(func() { r.finish(stream, try, r.try(ctx, stream)) })
		}
		select {
		case <-r.wake:
		case <-time.After(rest):
		case <-ctx.Done():
			return
		}
	}
}

// due marks the streams to try now as running, up to repairsMax. It returns them and the
// time until the next retry.
func (r *Repairer) due(now time.Time) (due map[chunk.Incarnation]*repairAttempt, rest time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	due = map[chunk.Incarnation]*repairAttempt{}
	rest = repairRetryMax
	for stream, p := range r.damaged {
		if r.running[stream] {
			continue // finish wakes the loop
		}
		if wait := p.at.Sub(now); wait > 0 {
			rest = min(rest, wait)
			continue
		}
		if len(r.running) == repairsMax {
			continue // finish wakes the loop
		}
		due[stream] = p
		r.running[stream] = true
	}
	return due, rest
}

// finish ends an attempt. A repaired stream stays scheduled if more damage was found
// meanwhile.
func (r *Repairer) finish(stream chunk.Incarnation, try *repairAttempt, repaired bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.running, stream)
	switch {
	case !repaired:
		try.at = time.Now().Add(try.wait)
		try.wait = min(2*try.wait, repairRetryMax)
	case r.damaged[stream] == try:
		delete(r.damaged, stream)
	}
	wait.Signal(r.wake)
}

// tryOnce returns true if the log is whole again, gone, or the stream's only copy.
func (r *Repairer) tryOnce(ctx context.Context, stream chunk.Incarnation) bool {
	replica, runs := r.config.Replicas.Replica(stream)
	if s, ok := r.config.View().Incarnation(stream); !runs || !ok || len(r.config.holdersOf(s).nodes) == 0 {
		return true
	}
	done, err := r.Repair(ctx, replica)
	for _, file := range done.Repaired {
		r.config.Log.Info("a damaged segment was fetched from another replica", "stream", stream.String(), "file", file)
	}
	if err == nil && len(done.Damaged) == 0 {
		return true
	}
	r.config.Log.Warn("a log is damaged still; it will be tried again", "stream", stream.String(), "left", len(done.Damaged), "error", err)
	return false
}

// RepairResult names the files that were replaced and describes the remaining damage. Neither
// list is nil.
type RepairResult struct{ Repaired, Damaged []string }

// Repair fetches a replica's damaged segments now. Call it after Start.
func (r *Repairer) Repair(ctx context.Context, replica *replication.Replica) (RepairResult, error) {
	done := RepairResult{Repaired: []string{}, Damaged: describeDamage(replica.Damage())}
	s, ok := r.config.View().Incarnation(replica.Incarnation())
	if !ok {
		return done, fmt.Errorf("%w: %s", catalog.ErrStreamMissing, replica.Incarnation())
	}
	if len(done.Damaged) == 0 {
		return done, nil
	}
	from := r.config.holdersOf(s)
	if len(from.nodes) == 0 {
		return done, fmt.Errorf("%w: stream %q has its only copy on this node\n%s", ErrNoPeer, s.Name, strings.Join(done.Damaged, "\n"))
	}
	stillOpen := r.closeDamagedSegment(ctx, s, replica)
	files, err := replica.Repair(ctx, from)
	done.Repaired = append(done.Repaired, files...)
	done.Damaged = describeDamage(replica.Damage())
	if stillOpen != nil && len(done.Damaged) > 0 {
		done.Damaged[len(done.Damaged)-1] += "; its repair waits for the leader to close the segment: " + stillOpen.Error()
	}
	if len(files) == 0 && err != nil {
		return done, fmt.Errorf("%w: %w", ErrNoPeer, err)
	}
	return done, nil
}

// closeDamagedSegment has the leader close a replica's open segment if that is damaged, because only
// a closed one can be replaced. A quiet stream might never close it otherwise.
func (r *Repairer) closeDamagedSegment(ctx context.Context, s *catalog.Stream, replica *replication.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, closeSegmentTimeout)
	defer cancel()
	for {
		first, open := replica.DamagedOpenSegment()
		switch {
		case !open:
			return nil
		case !s.Led():
			return errors.New("the stream has no leader")
		case s.Leader.Node == r.config.Node:
			replica.CloseSegment(first)
		default:
			body := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(s.Incarnation)), uint64(first))
			if _, err := r.config.Ask(ctx, s.Leader.Node, methodCloseSegment, body); err != nil {
				return err
			}
		}
		if !wait.Sleep(ctx, closeSegmentPause) {
			return ctx.Err()
		}
	}
}

func describeDamage(damage []*segstore.DamageError) []string {
	lines := []string{}
	for _, d := range damage {
		lines = append(lines, d.Error())
	}
	return lines
}
