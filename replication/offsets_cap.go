package replication

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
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

// evict deletes the names that must make room for the pending ones, and reports the established ones among them. Call
// it just before the pending offsets are taken.
func (p *pacing) evict() {
	c := p.core
	now := p.timeOfUseNow()
	victims := p.pending.Evict(c.run.log.Tracking(), p.usage.of, now)
	if len(victims) > 0 {
		p.stores.forget()
	}
	for _, v := range victims {
		if v.Established(now) {
			p.reportEvicted(v)
		}
	}
}

// OffsetEvicted is the notice about a consumer that had run for long, and whose offset the cap has evicted.
var OffsetEvicted = notices.Kind{Code: "offset_evicted", Lasts: time.Hour}

func (p *pacing) reportEvicted(v tracking.Victim) {
	config := &p.core.node.config
	stream := p.core.stream.Incarnation
	consumerName, _ := tracking.ConsumerOf(v.Name)
	config.Notices.Report(OffsetEvicted, notices.Subject{Stream: uint64(stream), Name: consumerName}, func(fmt.Stringer) fmt.Stringer { return nil })
	if config.EstablishedEvicted != nil {
		config.EstablishedEvicted(stream, v)
	}
}

// flushIfOverfull writes the pending offsets if the followers could not hold them all.
func (p *pacing) flushIfOverfull() {
	if p.pending.Overfull() {
		p.flush()
	}
}

// query is lookup for a client, which thereby uses the name.
func (p *pacing) query(name string) (chunk.Offset, bool, error) {
	offset, ok, err := p.lookup(name)
	if ok && p.accepts() {
		p.usage.touch(name)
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
