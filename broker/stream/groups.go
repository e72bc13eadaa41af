package stream

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// groups keeps this node's single active consumers in step with the catalog. Each is a member of a
// group, in which the catalog lets one member read at a time.
type groups struct {
	directory  broker.Directory
	node       string
	staleAfter time.Duration
	stale      atomic.Bool // see isStale
	created    time.Time
	lastTick   atomic.Int64 // of watch, in nanoseconds since created

	// mu guards the fields below. It is held while a leave is passed to the metadata, so that the
	// changes of one member stay in order.
	mu      sync.Mutex
	members map[catalog.GroupRef][]*member
	leaving map[memberKey]bool // leaves in flight, so that none is sent twice
	left    wait.Broadcast     // leaving has become empty
}

type memberKey struct {
	group catalog.GroupRef
	id    catalog.MemberID
}

const (
	// groupTick is how often watch checks the members' deadlines and the contact to the metadata.
	groupTick = 250 * time.Millisecond
	// catchUpTimeout bounds one attempt to bring a stale catalog up to date.
	catchUpTimeout = 2 * time.Second
)

func newGroups(directory broker.Directory, node string, timeout time.Duration) *groups {
	return &groups{
		directory: directory, node: node, staleAfter: timeout / 2, created: time.Now(),
		members: map[catalog.GroupRef][]*member{}, leaving: map[memberKey]bool{},
	}
}

func (g *groups) add(m *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members[m.group] = append(g.members[m.group], m)
}

// remove forgets a member that the catalog has refused.
func (g *groups) remove(m *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.removeLocked(m)
}

func (g *groups) removeLocked(m *member) {
	g.members[m.group] = without(g.members[m.group], m)
	if len(g.members[m.group]) == 0 {
		delete(g.members, m.group)
	}
}

func (g *groups) all() (members []*member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, group := range g.members {
		members = append(members, group...)
	}
	return members
}

// postponeZero implements route.Config.PostponeZero.
func (g *groups) postponeZero(stream chunk.Incarnation, group string) (postponed bool) {
	for _, m := range g.all() {
		if m.sub.use.stream.Incarnation == stream && m.group.Name == group && m.postponeZero() {
			postponed = true
		}
	}
	return postponed
}

// leave removes closed subscriptions from their groups. They leave in one command, so that the
// catalog does not activate one member of a dead connection in place of another.
func (g *groups) leave(subs []*subscription) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var changes []catalog.GroupChange
	for _, sub := range subs {
		if m := sub.member; m != nil {
			g.removeLocked(m)
			changes = append(changes, m.change(catalog.Leave))
		}
	}
	g.leaveLocked(changes)
}

func (g *groups) leaveLocked(changes []catalog.GroupChange) {
	if len(changes) == 0 {
		return
	}
	for i := range changes {
		g.leaving[memberKey{changes[i].Group, changes[i].Member}] = true
	}
	g.directory.ChangeGroups(changes, func(i int, _ error) {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.leaving, memberKey{changes[i].Group, changes[i].Member})
		if len(g.leaving) == 0 {
			g.left.Announce()
		}
	})
}

// changed reconciles this node's members of a group that has changed in the catalog.
func (g *groups) changed(group *catalog.Group) {
	ref := catalog.GroupRef{VHost: group.VHost, Stream: group.Stream, Name: group.Name}
	current, exists := g.directory.View().Group(ref.VHost, ref.Stream, ref.Name)
	g.mu.Lock()
	if exists {
		g.removeOrphansLocked(ref, current)
	}
	members := slices.Clone(g.members[ref])
	g.mu.Unlock()
	for _, m := range members {
		m.reconcile()
	}
}

// removeOrphansLocked removes this node's members that have no subscription, as after a restart.
func (g *groups) removeOrphansLocked(ref catalog.GroupRef, group *catalog.Group) {
	live := map[catalog.MemberID]bool{}
	for _, m := range g.members[ref] {
		live[m.id] = true
	}
	var changes []catalog.GroupChange
	for _, m := range group.Members {
		if string(m.Node) == g.node && !live[m.MemberID] && !g.leaving[memberKey{ref, m.MemberID}] {
			changes = append(changes, catalog.GroupChange{Do: catalog.Leave, Group: ref, Member: m.MemberID})
		}
	}
	g.leaveLocked(changes)
}

// awaitLeaves waits a moment for the leaves in flight.
func (g *groups) awaitLeaves(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, broker.FlushTimeout)
	defer cancel()
	for {
		left := g.left.Next()
		g.mu.Lock()
		done := len(g.leaving) == 0
		g.mu.Unlock()
		if done {
			return
		}
		select {
		case <-left:
		case <-ctx.Done():
			return
		}
	}
}

// watch closes the connections of members that do not answer, and brings a stale node up to date.
func (g *groups) watch(ctx context.Context) {
	for group := range g.directory.View().Groups() { // may have members from this node's previous run
		g.changed(group)
	}
	tick := time.NewTicker(groupTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			for _, m := range g.all() {
				m.expire(now)
			}
			if g.isStale() {
				g.catchUp(ctx)
			}
			g.ticked()
		}
	}
}

func (g *groups) ticked() { g.lastTick.Store(int64(time.Since(g.created))) }

// isStale reports whether the other nodes may have replaced this node's active members. They do so
// after the failover timeout, GroupPatience, without contact, so this node stops delivering to
// members after half of it. It stays stale until catchUp succeeds.
//
// A suspended process is stale too, although the first thing that it reads may be a heartbeat of the
// metadata's leader. The missed ticks of watch reveal that case.
func (g *groups) isStale() bool {
	if g.stale.Load() {
		return true
	}
	if g.directory.Contact() <= g.staleAfter && time.Since(g.created)-time.Duration(g.lastTick.Load()) <= g.staleAfter {
		return false
	}
	g.stale.Store(true)
	return true
}

// catchUp resumes deliveries if the catalog shows all that was decided while the node was stale.
func (g *groups) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if g.directory.Current(ctx) != nil || g.directory.Contact() > g.staleAfter {
		return
	}
	for _, m := range g.all() {
		m.reconcile()
	}
	g.ticked()
	g.stale.Store(false)
	for _, m := range g.all() { // listed again, since more may have become active meanwhile
		m.out.resume(m.sub)
	}
}
