// Package operator is a person who runs random commands during a torture run.
//
// The operator uses the real command line. It heeds every refusal and warning, and accepts the
// deletions that a dry run names. It records each command, and a census of the nodes' files. It
// judges nothing; package check does that.
//
// It changes the limits and replicas of its own streams only, so the checkers keep the fixed limits
// of all others. Package faults starts and stops the nodes, and tells the operator when it may
// remove one.
//
// Read Operator first, and then the table of actions in streams.go.
package operator

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/segstore/chunk"
)

// pauseMax bounds the time between two actions on one stream.
const pauseMax = time.Second

// Operator works on each of its streams, and on the nodes, at the same time.
type Operator struct {
	*shell
	streams []*stream
	members *members
	census  *census

	mayDelete atomic.Bool

	// turn is shared by running actions. Hold takes it exclusively.
	turn    sync.RWMutex
	held    bool // belongs to the goroutine that calls Hold and Release
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// node is a copy of a node's addresses, because a restart writes to the harness.Node.
type node struct{ name, http, dataDir string }

// roster lists the current members.
type roster struct{ atomic.Pointer[[]node] }

func (r *roster) any(random *rand.Rand) node { return pick(random, *r.Load()...) }

// Start starts an operator of the given streams, which must exist. It waits for Release.
func Start(t testing.TB, program string, seed uint64, recorder *history.Recorder, nodes []*harness.Node, streams []string, bucket string) *Operator {
	o := &Operator{shell: newShell(t, program, recorder)}
	o.members = &members{shell: o.shell, random: rand.New(rand.NewPCG(seed, 2))}
	o.census = &census{recorder: recorder, nodes: o.nodes, bucket: bucket, hidden: map[string]bool{}, incarnations: map[string]chunk.Incarnation{}}
	o.SetNodes(nodes)
	o.Hold()
	ctx, cancel := context.WithCancel(context.Background())
	o.cancel = cancel
	for i, name := range streams {
		random := rand.New(rand.NewPCG(seed, uint64(3+i)))
		s := &stream{shell: o.shell, name: name, random: random, mayDelete: &o.mayDelete, policies: map[string]bool{}}
		o.streams = append(o.streams, s)
		o.running.Go(func() { o.work(ctx, s.act) })
		o.running.Go(func() { o.census.watch(ctx, name) })
	}
	o.running.Go(func() { o.work(ctx, o.members.act) })
	return o
}

func (o *Operator) work(ctx context.Context, act func()) {
	for sleep(ctx, rand.N(pauseMax)) {
		o.turn.RLock()
		if ctx.Err() == nil {
			act()
		}
		o.turn.RUnlock()
	}
}

// SetNodes tells the operator which nodes it may ask and use.
func (o *Operator) SetNodes(nodes []*harness.Node) {
	var list []node
	for _, n := range nodes {
		list = append(list, node{n.Name, n.HTTP, n.DataDir})
	}
	o.nodes.Store(&list)
}

// Hold waits for the running commands, and lets no new one begin until Release.
func (o *Operator) Hold() {
	if !o.held {
		o.turn.Lock()
		o.held = true
	}
}

// Release lets the operator work.
func (o *Operator) Release() {
	if o.held {
		o.held = false
		o.turn.Unlock()
	}
}

// Hide keeps the census away from the files of a node that a fault damages, until Reveal.
func (o *Operator) Hide(node string) { o.census.hide(node) }

// Reveal lets the census read the files of all nodes again.
func (o *Operator) Reveal() { o.census.reveal() }

// AllowDeletes says whether the operator may delete its streams.
func (o *Operator) AllowDeletes(allowed bool) { o.mayDelete.Store(allowed) }

// AllowRemoval lets the operator drain nodes, and remove one.
func (o *Operator) AllowRemoval() { o.members.allow() }

// ForbidRemoval ends AllowRemoval. It returns the node that the operator may have removed, or "".
func (o *Operator) ForbidRemoval() string { return o.members.forbid() }

// Stop ends the operator, and waits until it has recorded everything.
func (o *Operator) Stop() {
	o.cancel()
	o.Release()
	o.running.Wait()
	for _, s := range o.streams {
		s.endDeletion()
	}
}

// sleep returns false if ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }
