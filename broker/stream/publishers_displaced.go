package stream

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
)

const (
	// displacedCheckEvery is how often a connection asks whether its displaced publishers may come back. A
	// publisher is displaced when a newer one declares the same publisher name.
	displacedCheckEvery = time.Second
	// displacedFreeChecks is how many checks in a row must find a reference free. The delay lets the
	// newer publisher reconnect, so that the two don't keep displacing each other.
	displacedFreeChecks = 5
)

// displacedPublishers are the publishers of a connection whose reference a newer publisher has taken over.
//
// The client gets code 18 for their messages, but the public clients declare a publisher again only
// after a MetadataUpdate. If they got it at once, they would take the reference back from the newer
// publisher. So the broker sends it when the newer publisher has been gone for some seconds. It polls
// for that, which needs no state on the leader's node and survives elections and link failures.
type displacedPublishers struct {
	client client
	uses   *streamUses

	mu       sync.Mutex   // guards the fields below
	waiting  []*publisher // at most one for each id, because declaring an id forgets the old one
	watching bool         // the goroutine of watch is running
}

// sentIDs describes the publishing ids that a publisher has sent, including those after it was displaced.
type sentIDs struct {
	highest atomic.Uint64
	resends atomic.Bool // it has repeated a refused id
}

// canFollow reports whether a displaced publisher may go on after a stored sequence. A client that just counts its
// messages must have passed that, or they would be confirmed and dropped. One that resends an id takes its ids from the
// messages, so these are true duplicates.
func (s *sentIDs) canFollow(sequence uint64) bool {
	return s.highest.Load() >= sequence || s.resends.Load()
}

// noteRefused records the ids of a frame if its publisher is displaced.
func (f *displacedPublishers) noteRefused(frame *wire.Publish, library library) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at := slices.IndexFunc(f.waiting, func(p *publisher) bool { return p.id == frame.PublisherID })
	if at < 0 {
		return
	}
	sent := &f.waiting[at].sent
	entries := frame.Entries()
	for entry, ok := entries.Next(); ok; entry, ok = entries.Next() {
		if entry.PublishingID > sent.highest.Load() {
			sent.highest.Store(entry.PublishingID)
		} else if !library.stampsIDs {
			sent.resends.Store(true)
		}
	}
}

// displace removes a publisher whose reference was taken over.
func (f *displacedPublishers) displace(p *publisher) {
	p.displaced.Store(true)
	f.add(p) // before the id is free, so that the next declaration finds the entry
	if !f.uses.removePublisher(p) {
		f.forget(func(old *publisher) bool { return old == p })
	}
}

func (f *displacedPublishers) add(p *publisher) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = append(f.waiting, p)
	if !f.watching {
		f.watching = true
		f.client.Broker().Go(f.watch)
	}
}

// forget stops waiting for the selected publishers, and reports whether there were any.
func (f *displacedPublishers) forget(selected func(*publisher) bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := len(f.waiting)
	f.waiting = slices.DeleteFunc(f.waiting, selected)
	return len(f.waiting) < before
}

// watch runs until no publisher waits, or the connection ends.
func (f *displacedPublishers) watch(context.Context) {
	streams := f.client.Streams().InBackground()
	var freeChecks map[*publisher]int
	for streams.Waiter.Pause(nil, time.After(displacedCheckEvery)) == nil {
		f.mu.Lock()
		waiting := slices.Clone(f.waiting)
		f.watching = len(waiting) > 0
		f.mu.Unlock()
		if len(waiting) == 0 {
			return
		}
		before := freeChecks
		freeChecks = map[*publisher]int{}
		for _, p := range waiting {
			wouldGiveUp := f.uses.library.givesUp && !f.client.May(catalog.Write, p.use.stream.Name)
			if !wouldGiveUp && isFree(streams, p) {
				freeChecks[p] = before[p] + 1
			}
		}
		// A MetadataUpdate brings back all publishers of a stream, so all their references must be free.
		for _, p := range waiting {
			sameStream := func(other *publisher) bool { return other.use.stream.Name == p.use.stream.Name }
			held := slices.ContainsFunc(waiting, func(other *publisher) bool { return sameStream(other) && freeChecks[other] < displacedFreeChecks })
			if !held && f.forget(sameStream) {
				f.notify(p.use.stream.Name)
			}
		}
	}
}

// isFree reports whether no other publisher holds p's reference or has used its next ids. It is false if the leader can't tell.
func isFree(streams *broker.Locator, p *publisher) bool {
	leader, err := streams.Leader(p.use.stream.Name)
	if err != nil {
		return errors.Is(err, route.ErrStreamMissing)
	}
	if inUse, err := leader.InUse(p.publisherName); err != nil || inUse {
		return false
	}
	sequence, err := leader.Sequence(p.publisherName)
	return err == nil && p.sent.canFollow(sequence)
}

// notify sends one MetadataUpdate for a stream. It also drops the connection's other publishers on that stream,
// because clients take the update to mean that all of them have ended.
func (f *displacedPublishers) notify(name string) {
	if stream, ok := f.client.stream(name); !ok || !f.uses.drop(stream.Incarnation, allPublishers) {
		f.uses.sendUpdate(name)
	}
}
