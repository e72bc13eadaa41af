package stream

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// accessedNamesMax bounds the names of one connection. Java's client queries the offsets of all its
	// consumers on one connection, so this is well above the 256 subscriptions that one can have.
	accessedNamesMax = 4096
	// accessedNameBytes is the memory that a name counts as, besides its length.
	accessedNameBytes = 80
	// makeRoomEvery keeps the stores cheap for a client that cycles through more names than that.
	makeRoomEvery = time.Second
	// storesWithin is the number of messages after which a subscription that has stored no offset counts as having
	// none. It is ten times the default interval of RabbitMQ's clients.
	storesWithin = 100_000
)

// accessedNames remembers the consumer names under which a connection has stored or queried an offset.
// Many clients send no name with a subscription, so only this shows that they use one.
type accessedNames struct {
	lastUse  map[accessedName]*uint64 // a reading of accesses
	accesses uint64
	bytes    int
	madeRoom time.Time
}

type accessedName struct {
	stream chunk.Incarnation
	name   string
}

// note records an access, and reports whether the name is new. It keeps no pointer into name.
func (a *accessedNames) note(stream chunk.Incarnation, name string) (added bool) {
	a.accesses++
	if last := a.lastUse[accessedName{stream, name}]; last != nil {
		*last = a.accesses
		return false
	}
	if len(a.lastUse) == accessedNamesMax && !a.makeRoom() {
		return false
	}
	if a.lastUse == nil {
		a.lastUse = map[accessedName]*uint64{}
	}
	a.lastUse[accessedName{stream, strings.Clone(name)}] = new(a.accesses)
	a.bytes += accessedNameBytes + len(name)
	return true
}

// makeRoom drops the least recently used quarter of the names.
func (a *accessedNames) makeRoom() bool {
	if time.Since(a.madeRoom) < makeRoomEvery {
		return false
	}
	a.madeRoom = time.Now()
	oldestFirst := slices.SortedFunc(maps.Keys(a.lastUse), func(x, y accessedName) int { return cmp.Compare(*a.lastUse[x], *a.lastUse[y]) })
	for _, old := range oldestFirst[:accessedNamesMax/4] {
		delete(a.lastUse, old)
		a.bytes -= accessedNameBytes + len(old.name)
	}
	return true
}

// accessed records that the connection has stored or queried the offset of a name.
func (us *streamUses) accessed(stream chunk.Incarnation, name string) {
	us.mu.Lock()
	defer us.mu.Unlock()
	if us.names.note(stream, name) {
		us.chargeLocked()
	}
}

// impliedNamesLocked returns a name for each stream of which the connection has one subscription, and has accessed one name.
func (us *streamUses) impliedNamesLocked() map[chunk.Incarnation]string {
	implied := map[chunk.Incarnation]string{}
	for a := range us.names.lastUse {
		if _, several := implied[a.stream]; several {
			implied[a.stream] = ""
		} else if use := us.byStream[a.stream]; use != nil && use.subscriptions == 1 {
			implied[a.stream] = a.name
		}
	}
	return implied
}

// EachAccessedName serves broker.Broker.NamesInUse.
func (s *session) EachAccessedName(visit func(stream chunk.Incarnation, name string)) {
	s.uses.mu.Lock()
	defer s.uses.mu.Unlock()
	for a := range s.uses.names.lastUse {
		visit(a.stream, a.name)
	}
}

// ResumedWithoutName returns the starts of this node's subscriptions for tracking.UnnamedStartOffsets, in any order.
func (p *Port) ResumedWithoutName() map[chunk.Incarnation][]chunk.Offset {
	starts := map[chunk.Incarnation][]chunk.Offset{}
	for _, s := range p.sessions() {
		s.uses.addResumed(starts)
	}
	return starts
}

// addResumed leaves out the streams in which the connection has accessed a name for each subscription.
func (us *streamUses) addResumed(starts map[chunk.Incarnation][]chunk.Offset) {
	us.mu.Lock()
	defer us.mu.Unlock()
	names := map[chunk.Incarnation]int{}
	for a := range us.names.lastUse {
		names[a.stream]++
	}
	for _, sub := range us.subscriptions {
		stream := sub.use.stream.Incarnation
		if sub.resumedAt > 0 && names[stream] < sub.use.subscriptions && sub.consumed.Load() < storesWithin {
			starts[stream] = append(starts[stream], sub.resumedAt)
		}
	}
}
