package tracking

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// A stream keeps stored offsets for a limited number of consumer names, its cap (Caps.Offsets).
// This file decides which names go when there are more (rule F10 in replication/PROTOCOL.md). It
// counts the offsets in the log (State) and those that wait to be written (Pending).

// Use says how strongly connected clients depend on a consumer name. The values travel between nodes.
type Use uint8

const (
	// Unused means that no open connection has mentioned the name.
	Unused Use = iota
	// Accessed means that an open connection has stored or queried the name. Many clients do that on
	// another connection than their subscription's.
	Accessed
	// Subscribed means that a subscription has the name.
	Subscribed
)

// Uses holds the consumer names of one stream that are in use.
type Uses map[string]Use

// Add records a use, unless a stronger one is known.
func (u Uses) Add(name string, use Use) { u[name] = max(u[name], min(use, Subscribed)) }

// UnnamedStartOffsets has the offsets at which a stream's subscriptions of unknown name have begun, in rising order.
//
// Some clients reconnect at their last offset, and mention their name only with their next store. They
// need not store every offset, so any stored offset up to such a start may be theirs.
type UnnamedStartOffsets []chunk.Offset

// MayUse reports whether a stored offset may belong to one of the subscriptions.
func (r UnnamedStartOffsets) MayUse(stored chunk.Offset) bool {
	return r.distance(stored) != math.MaxUint64
}

// distance returns how far a stored offset lies before the next start.
func (r UnnamedStartOffsets) distance(stored chunk.Offset) chunk.Offset {
	if stored == AtStart {
		stored = 0
	}
	if i, _ := slices.BinarySearch(r, stored); i < len(r) {
		return r[i] - stored
	}
	return math.MaxUint64
}

// Likeliest returns the names that the cap should spare besides the known ones: those nearest to a start. They
// take at most half of the free places, or else departed names would push out every new one. It reorders all.
//
// Example: the cap is 6 names, and 2 are known to be in use. A subscription without a name has begun at 100, and the
// other names hold 20, 95, 99 and 300. The 300 can't be its own, because it would have resumed after that. Half of the
// 4 free places go to the nearest of the rest, 99 and 95. So a new name evicts the 20 or the 300.
func (r UnnamedStartOffsets) Likeliest(all []StoredOffset, known Uses, offsetsMax int) Uses {
	all = slices.DeleteFunc(all, func(o StoredOffset) bool { return known[o.Name] != Unused || !r.MayUse(o.Offset) })
	slices.SortStableFunc(all, func(a, b StoredOffset) int { return cmp.Compare(r.distance(a.Offset), r.distance(b.Offset)) })
	likely := Uses{}
	for i := range min(len(all), (offsetsMax-len(known))/2) {
		likely.Add(all[i].Name, Accessed)
	}
	return likely
}

// Room returns how many new names can surely be stored before the cap evicts one. It may be negative.
func (p *Pending) Room(s *State) int { return p.most - (s.offsets.len() - s.forgotten) - p.Len() }

// Protect runs a leader's stores, and then makes sure that the cap evicts unused names first.
//
// Every replica evicts the least recently written name, because it knows only the log. So Protect
// stores each name in use again, with its present value, if the pending updates would evict it. Those
// stores reach the followers and the log together with the new names, so they also survive an election.
func (p *Pending) Protect(s *State, use func(name string) Use, stores func()) {
	most := p.most
	before := p.Len()
	p.most = math.MaxInt // the set must not drop an update before the victims are chosen
	stores()
	p.most = most
	if p.Len() > before {
		p.RewriteUsed(s, use)
	}
}

// RewriteUsed stores the names in use again that the cap would evict. Call it when a name has come into use.
func (p *Pending) RewriteUsed(s *State, use func(name string) Use) {
	if p.Room(s) >= 0 {
		return
	}
	for _, name := range p.toRewrite(s, use) {
		p.rewrite(s, name)
	}
	p.trim()
}

// toRewrite returns the names that the cap would evict before a name with a weaker use.
//
// The victims should be the names with the weakest use, and among equals the oldest. But replicas
// evict strictly from the oldest on. So each name that should stay, and is older than a victim,
// must be stored again, which makes it the newest. Rewriting every name in use would write far
// more. In this example, two names must go:
//
//	oldest first  a           b         c          d        e
//	use           Subscribed  Accessed  Accessed   Unused   Subscribed
//	outcome       rewritten   evicted   rewritten  evicted  left alone
//
// A single pass could not decide about b, because b goes only if fewer than two unused names exist,
// and those may come later. So the first pass counts how many victims each use must give, and the
// second picks them.
func (p *Pending) toRewrite(s *State, use func(string) Use) (names []string) {
	excess := p.excess(s)
	if excess <= 0 {
		return nil
	}
	victims, left := p.countVictims(s, use, excess)
	for name := range p.evictionOrder(s) {
		if left == 0 {
			break
		}
		if count := &victims[use(name)]; *count > 0 {
			*count--
			left--
		} else {
			names = append(names, name)
		}
	}
	return names
}

// excess returns how many names the cap evicts at most when the pending updates are written.
func (p *Pending) excess(s *State) int {
	names := s.offsets.len() - s.forgotten
	for e := p.updates.front(); e != nil; e = p.updates.after(e) {
		if in := s.offsets.byRef[e.ref]; in == nil || in.value.forgotten {
			names++
		}
	}
	return names - p.most
}

// countVictims divides excess evictions among the uses, the weakest first.
func (p *Pending) countVictims(s *State, use func(string) Use, excess int) (victims [Subscribed + 1]int, total int) {
	var found [Subscribed + 1]int
	for name := range p.evictionOrder(s) {
		found[use(name)]++
		if found[Unused] == excess {
			break // no name in use has to go
		}
	}
	for i := range victims {
		victims[i] = min(found[i], excess-total)
		total += victims[i]
	}
	return victims, total
}

// evictionOrder yields the names of a leader's stored and pending offsets, in the order that they will have in the log.
// A pending one may precede a stored one, because commits are written ahead of older updates.
func (p *Pending) evictionOrder(s *State) iter.Seq[string] {
	return func(yield func(string) bool) {
		for e := range s.storedAndPending(p) {
			if !e.value.forgotten && !yield(e.ref) {
				return
			}
		}
	}
}

// rewrite makes a name's present offset the newest update.
func (p *Pending) rewrite(s *State, name string) {
	now, _ := p.StoredOffset(s, []byte(name))
	e, known := p.find(s, []byte(name))
	u := update{offset: now.Offset, time: now.Updated}
	if e != nil {
		u = e.value // it may set metadata
	}
	p.put(e, known, nil, u)
}
