package replication

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file lets new consumer names into a stream that is near its cap, the limit on names with a
// stored offset. Beyond the cap a new name evicts another, which should be one that no client uses.
// Clients connect to any node, so the leader first polls all nodes for the names in use (type usage).

// takeStores passes the offsets that clients have stored to the pacer, which writes them to the
// log. The first offset of a name that may evict another one waits for a poll, and queries get it
// from the cache meanwhile.
//
// Polls are numbered from 1, and one runs at a time. A store needs a poll that begins after it,
// because a running poll may have asked a node before a consumer connected there:
//
//	polls    ├────── 4 ──────┤├────── 5 ──────┤├────── 6 ──────┤
//	name a          ╰─ waits for 5 ───────────╯
//	name b                           ╰─ waits for 6 ───────────╯
//
// A store gets its number (latestStore.poll) once, and passes when usage.answered has reached it.
// If each call gave it the next number again, it would wait for ever.
func (p *pacing) takeStores() {
	if !p.accepts() || !p.usage.polls() {
		p.takeAllStores()
		return
	}
	state := p.core.run.log.Tracking()
	room := p.pending.Room(state) // how many new names fit without an eviction
	next := p.usage.nextPoll()
	needsPoll := false
	p.takeStoresExcept(func(e *latestStore) (mustWait bool) {
		if e.poll == 0 {
			if _, has := p.pending.Current(state, e.consumerName); has {
				return false // a name that has an offset evicts nothing
			}
			if room <= 0 {
				e.poll = next
				needsPoll = true
			} else {
				p.usage.touch(string(e.consumerName)) // a running poll may have missed it
			}
		}
		room-- // also for a name that waits, because Room does not count it yet
		return e.poll > p.usage.answered
	})
	// Request the poll, and run again when it is answered. One such call serves all stores that
	// wait for the same poll, so storesPoll keeps a burst of names from queueing more.
	if needsPoll && p.storesPoll != next {
		p.storesPoll = next
		p.usage.inOrder(true, p.takeStores)
	}
}

// protect runs stores so that the cap evicts unused names first.
func (p *pacing) protect(stores func()) {
	p.pending.Protect(p.core.run.log.Tracking(), p.usage.of, stores)
}

// query is lookup for a client, which thereby uses the name.
func (p *pacing) query(name string) (chunk.Offset, bool, error) {
	offset, ok, err := p.lookup(name)
	if ok && p.accepts() && p.usage.touch(name) {
		before := p.pending.Version()
		p.pending.RewriteUsed(p.core.run.log.Tracking(), p.usage.of)
		if p.pending.Version() != before {
			p.core.step(protocol.Input{Kind: protocol.InStored, ID: p.pending.Version()})
		}
	}
	return offset, ok, err
}

// mayEvict reports whether changes may remove the offset of a name that they don't choose on purpose. That
// includes a mirror's deletions, because the source does not know the mirror's consumers.
func (p *pacing) mayEvict(changes []TrackingChange) bool {
	if !p.accepts() {
		return false
	}
	state := p.core.run.log.Tracking()
	room := p.pending.Room(state)
	for _, c := range changes {
		_, has := p.pending.Current(state, []byte(c.Reference))
		switch {
		case c.Publisher:
		case c.Forget && has && p.core.stream.Settings.Mirror && !reservedForMirror(c.Reference):
			return true
		case !c.Forget && !has:
			room--
			if room < 0 {
				return true
			}
		}
	}
	return false
}

// callAfterStores is inbox.call for work that must follow the clients' earlier stores, and that will make the given changes.
func (r *Replica) callAfterStores(changes []TrackingChange, run func(error)) {
	r.inbox.call(func(err error) {
		if err != nil {
			run(err)
			return
		}
		r.pacing.takeStores()
		r.usage.inOrder(r.pacing.mayEvict(changes), func() { run(nil) })
	})
}
