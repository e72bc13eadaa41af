package identity

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// This file tells which other nodes are up.
//
// A node counts as gone once its link has been down for a grace period. That is only a
// hint. A wrong answer costs time but never data, and it changes nobody's membership.

const (
	// grace is how long a node may be without a link before it counts as gone. The link to
	// a healthy node comes back sooner.
	grace = 300 * time.Millisecond
	// firstGrace replaces grace for a node that has not been linked to this process yet.
	firstGrace = 2 * time.Second
	// CheckEvery is how often the owner of a Presence calls Check.
	CheckEvery = 100 * time.Millisecond
)

// Presence follows the links to the other nodes. It is safe for concurrent use.
type Presence struct {
	changed func(node protocol.NodeID, up bool)

	mu    sync.Mutex // guards links
	links map[protocol.NodeID]*linkState
}

type linkState struct {
	up       bool
	wasUp    bool          // at some time since this process started
	since    time.Time     // when up was last set
	lost     time.Time     // when the link broke, or the tracking began
	gone     bool          // the result of the last Check
	stopping bool          // the node has announced its stop, and has not linked again
	back     chan struct{} // closed to end AwaitLink; nil while nobody waits
}

// NewPresence makes a Presence. It calls changed, without holding a lock, when a node goes or returns.
func NewPresence(changed func(node protocol.NodeID, up bool)) *Presence {
	return &Presence{links: make(map[protocol.NodeID]*linkState), changed: changed}
}

// Expect starts to track a node, which will count as gone unless it gets a link.
func (t *Presence) Expect(node protocol.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.links[node] == nil {
		t.links[node] = &linkState{since: time.Now(), lost: time.Now()}
	}
}

// SetLinked records that the link to a node came up or broke.
func (t *Presence) SetLinked(node protocol.NodeID, up bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.links[node]
	if l == nil {
		if !up {
			return // the node is no longer a member
		}
		l = &linkState{}
		t.links[node] = l
	}
	if up {
		l.stopping = false
		l.release()
	} else if l.up {
		l.lost = time.Now()
	}
	l.up = up
	l.wasUp = l.wasUp || up
	l.since = time.Now()
}

// SetStopping records that a linked node serves no clients any more.
func (t *Presence) SetStopping(node protocol.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.links[node]; l != nil && l.up {
		l.stopping = true
	}
}

// Stopping tells whether a node is stopping, or has stopped cleanly.
func (t *Presence) Stopping(node protocol.NodeID) bool { return t.get(node).stopping }

// Suspect ends the grace period of a node that has no link.
func (t *Presence) Suspect(node protocol.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.links[node]; l != nil && !l.up {
		l.since = time.Time{}
	}
}

// Forget drops a node that is no longer a member. A new node of that name starts as up.
func (t *Presence) Forget(node protocol.NodeID) (wasGone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.links[node]
	if l == nil {
		return false
	}
	delete(t.links, node)
	l.release()
	return l.gone
}

func (l *linkState) release() {
	if l.back != nil {
		close(l.back)
		l.back = nil
	}
}

// AwaitLink waits until a broken link is back, the node is forgotten, the timeout passes or
// quit is closed. It does not wait for a node that has never been linked.
func (t *Presence) AwaitLink(node protocol.NodeID, timeout time.Duration, quit <-chan struct{}) {
	t.mu.Lock()
	l := t.links[node]
	if l == nil || l.up || !l.wasUp {
		t.mu.Unlock()
		return
	}
	if l.back == nil {
		l.back = make(chan struct{})
	}
	back := l.back
	t.mu.Unlock()
	select {
	case <-back:
	case <-time.After(timeout):
	case <-quit:
	}
}

// Check decides which nodes have gone or returned, and reports them.
func (t *Presence) Check(now time.Time) {
	news := map[protocol.NodeID]bool{}
	t.mu.Lock()
	for node, l := range t.links {
		allowed := firstGrace
		if l.wasUp {
			allowed = grace
		}
		switch {
		case l.up && l.gone:
			l.gone = false
			news[node] = true
		case !l.up && !l.gone && now.Sub(l.since) >= allowed:
			l.gone = true
			news[node] = false
		}
	}
	t.mu.Unlock()
	for node, up := range news {
		t.changed(node, up)
	}
}

func (t *Presence) get(node protocol.NodeID) linkState {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.links[node]; l != nil {
		return *l
	}
	return linkState{}
}

// Linked tells whether a node has a link now.
func (t *Presence) Linked(node protocol.NodeID) bool { return t.get(node).up }

// Unlinked returns how long a tracked node has been without a link, or 0.
func (t *Presence) Unlinked(node protocol.NodeID) time.Duration {
	if l := t.get(node); !l.up && !l.lost.IsZero() {
		return time.Since(l.lost)
	}
	return 0
}

// Up tells whether a node does not count as gone. Untracked nodes, such as this one, are up.
func (t *Presence) Up(node protocol.NodeID) bool { return !t.get(node).gone }

// Reachable is stricter than Up: it gives no grace period, neither to a broken link nor to a
// node that has not been linked yet. Removals use it, because a majority that relies on a dead
// node may be lost for good.
func (t *Presence) Reachable(node protocol.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.links[node]
	return l == nil || l.up && !l.gone
}

// Nodes returns the sorted names of the nodes with a link, or of those without one.
func (t *Presence) Nodes(linked bool) []protocol.NodeID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.links)), func(n protocol.NodeID) bool { return t.links[n].up != linked })
}

// Away returns how long each node has been gone. It counts from the first call that found
// the node gone, and keeps these times in since. A node that has never been linked is
// catalog.Unseen during its grace period.
func (t *Presence) Away(since map[protocol.NodeID]time.Time, now time.Time) catalog.Away {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(since, func(n protocol.NodeID, _ time.Time) bool { return t.links[n] == nil || !t.links[n].gone })
	away := catalog.Away{}
	for node, l := range t.links {
		if l.gone {
			since[node] = cmp.Or(since[node], now)
			away[node] = now.Sub(since[node]).Milliseconds()
		} else if !l.wasUp {
			away[node] = catalog.Unseen
		}
	}
	return away
}
