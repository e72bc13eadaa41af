package tracking

import (
	"cmp"
	"math"
	"slices"
	"strings"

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
// take at most half of the free places, or else departed names would push out every new one. They count as Subscribed,
// because accessed names compete by their times of use, and the nearest could then be the first to go. It reorders all.
//
// Example: the cap is 6 names, and 2 are known to be in use. A subscription without a name has begun at 100, and the
// other names hold 20, 95, 99 and 300. The 300 can't be its own, because it would have resumed after that. Half of the
// 4 free places go to the nearest of the rest, 99 and 95. So a new name evicts the 20 or the 300.
func (r UnnamedStartOffsets) Likeliest(all []StoredOffset, known Uses, offsetsMax int) Uses {
	all = slices.DeleteFunc(all, func(o StoredOffset) bool { return known[o.Name] != Unused || !r.MayUse(o.Offset) })
	slices.SortStableFunc(all, func(a, b StoredOffset) int { return cmp.Compare(r.distance(a.Offset), r.distance(b.Offset)) })
	likely := Uses{}
	for i := range min(len(all), (offsetsMax-len(known))/2) {
		likely.Add(all[i].Name, Subscribed)
	}
	return likely
}

// Room returns how many new names can surely be stored before the cap evicts one. It may be negative.
func (p *Pending) Room(s *State) int { return p.most - (s.offsets.len() - s.forgotten) - p.Len() }

// Excess returns how many names must go before the pending updates fit under the cap.
func (p *Pending) Excess(s *State) int {
	added, deleted := p.growth(s)
	return max(s.offsets.len()-s.forgotten+added-deleted-p.most, 0)
}

// growth counts the names that the pending updates add to the log, and those that they delete from it.
func (p *Pending) growth(s *State) (added, deleted int) {
	for e := p.updates.front(); e != nil; e = p.updates.after(e) {
		switch isLogged := s.live(e.ref) != nil; {
		case e.value.forget && isLogged:
			deleted++
		case !e.value.forget && !isLogged:
			added++
		}
	}
	return added, deleted
}

const (
	// abandonedAfter is how long Kafka keeps the offsets of a stopped group: seven days, in milliseconds.
	abandonedAfter = 7 * 24 * hour
	// establishedAfter is the length of use from which an operator must hear of a name's eviction.
	establishedAfter = hour
)

// A Victim is a name that the cap has evicted.
type Victim struct {
	Name   string
	Offset chunk.Offset
	Use    TimeOfUse
}

// Established reports whether the name was in use for over an hour, and within the last seven days.
func (v Victim) Established(now chunk.Timestamp) bool {
	return v.Use.Length() > establishedAfter && !v.Use.abandoned(now)
}

func (t TimeOfUse) abandoned(now chunk.Timestamp) bool {
	return t.Known() && now-t.Last >= abandonedAfter
}

// Evict makes the pending updates fit under the cap, and returns the names that it has deleted for that. A leader
// must call it just before it writes them.
//
// A replica knows only the log, so its cap evicts the least recently written name, which is just that of a stopped
// consumer. Writing the names that should stay again would cost up to the whole cap for each new name. So the leader
// deletes its victims, and puts all deletions first. A replica then never holds more names than the cap.
func (p *Pending) Evict(s *State, use func(name string) Use, now chunk.Timestamp) []Victim {
	if p.Room(s) >= 0 {
		return nil
	}
	added, deleted := p.growth(s)
	overflow := s.offsets.len() - s.forgotten + added - p.most
	if overflow <= 0 {
		return nil
	}
	var victims []Victim
	if overflow > deleted {
		victims = chooseVictims(p.candidates(s, use, now), overflow-deleted, p.most)
	}
	for _, v := range victims {
		p.Forget(s, []byte(v.Name), now)
	}
	s.offsetsEvicted += uint64(len(victims))
	p.putDeletionsFirst()
	return victims
}

// putDeletionsFirst gives all other updates new versions, in their present order.
func (p *Pending) putDeletionsFirst() {
	e := p.updates.front()
	for range p.updates.len() {
		next := p.updates.after(e)
		if !e.value.forget {
			p.put(e, nil, nil, e.value)
		}
		e = next
	}
}

// candidate is a name that the cap may evict. Among equally used names, the one with the lowest rank goes first.
type candidate struct {
	Victim
	use  Use
	rank int64
}

// candidates returns all names by rank: the abandoned ones, the others by the length of their use, and the youngest.
// Among equals the least recently written comes first. The name that is being added comes last, or it could be its own victim.
func (p *Pending) candidates(s *State, use func(string) Use, now chunk.Timestamp) []candidate {
	all := make([]candidate, 0, s.offsets.len()+p.Len())
	newest := -1
	for e := range s.storedAndPending(p) {
		if e.value.forgotten {
			continue
		}
		c := candidate{Victim: Victim{Name: e.ref, Offset: e.value.offset}, use: use(e.ref)}
		if s.keepsTimes {
			c.Use = p.timeOfUse(s, e.ref)
			c.rank = rankOf(c.Use, now)
		}
		if consumerName, isStart := ConsumerOf(e.ref); isStart && s.keepsTimes && s.live(consumerName) != nil {
			c.rank = max(c.rank, rankOf(p.timeOfUse(s, consumerName), now)) // a start is stored only once
		}
		if s.live(e.ref) == nil {
			newest = len(all)
		}
		all = append(all, c)
	}
	spareYoungest(all, p.most, now)
	if newest >= 0 {
		all[newest].rank = math.MaxInt64
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(a.rank, b.rank) })
	return all
}

// youngPart is the part of the places without a subscription in which new names can prove themselves. Open connections may
// take half of those places, so stopped consumers keep at least a quarter too.
const youngPart = 4

// spareYoungest ranks the names with the latest first use behind all others. Every name begins with a short use.
// So in a full stream, a job that runs for seconds each hour would lose its offset to the next new name, and begin
// again without any time of use.
func spareYoungest(all []candidate, offsetsMax int, now chunk.Timestamp) {
	byAge := make([]*candidate, 0, len(all))
	places := offsetsMax
	for i := range all {
		switch c := &all[i]; {
		case c.use == Subscribed:
			places--
		case c.Use.Known() && !c.Use.abandoned(now):
			byAge = append(byAge, c)
		}
	}
	count := min(max(places, 0)/youngPart, len(byAge))
	slices.SortStableFunc(byAge, func(a, b *candidate) int { return cmp.Compare(a.Use.First, b.Use.First) })
	for _, c := range byAge[len(byAge)-count:] {
		c.rank = math.MaxInt64 - 1
	}
}

func rankOf(use TimeOfUse, now chunk.Timestamp) int64 {
	if use.abandoned(now) {
		return int64(use.Last - now)
	}
	return use.Length()
}

// chooseVictims picks count of the ranked candidates, those with the weakest use first.
//
// A throwaway name stays Accessed for as long as its connection is open. So such names are spared in only half of the
// places that subscriptions leave, and those of the lowest ranks count as unused. Otherwise a few connections could
// push out every stopped consumer.
func chooseVictims(ranked []candidate, count, offsetsMax int) (victims []Victim) {
	var found [Subscribed + 1]int
	for i := range ranked {
		found[ranked[i].use]++
	}
	unspared := found[Accessed] - (offsetsMax-found[Subscribed]+1)/2
	for i := 0; i < len(ranked) && unspared > 0; i++ {
		if ranked[i].use == Accessed {
			ranked[i].use = Unused
			unspared--
		}
	}
	for use := Unused; use <= Subscribed; use++ {
		for i := 0; i < len(ranked) && len(victims) < count; i++ {
			if ranked[i].use == use {
				victims = append(victims, ranked[i].Victim)
			}
		}
	}
	return victims
}

// Fitting divides the updates that a new leader has inherited. Those that fit can go into its barrier without an
// eviction. The others are new names, which must wait until the leader knows the names in use. It sorts updates.
func (s *State) Fitting(updates []Update) (fit, others []Update) {
	slices.SortFunc(updates, func(a, b Update) int { return strings.Compare(a.Ref, b.Ref) }) // the barrier's order
	room := s.caps.Offsets - (s.offsets.len() - s.forgotten)
	fit = updates[:0]
	for _, u := range updates {
		switch isLogged := s.live(u.Ref) != nil; {
		case u.Forget && isLogged:
			room++
		case u.Forget || isLogged:
		case room > 0:
			room--
		default:
			others = append(others, u)
			continue
		}
		fit = append(fit, u)
	}
	return fit, others
}
