package replication

import (
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file keeps the leader's tracking.Expiry up to date.

// observeExpiry compares all stored offsets with the stream's start, and returns them.
func (p *pacing) observeExpiry() []tracking.StoredOffset {
	c := p.core
	all := slices.DeleteFunc(p.pending.StoredOffsets(c.run.log.Tracking()), func(r tracking.StoredOffset) bool { return reservedForMirror(r.Name) })
	if p.accepts() && !c.stream.Settings.Restoring { // a restore lists the offset gaps only when it finishes
		p.expiry.Observe(all, c.first(c.run.log), c.stream.Settings.Gaps, c.monotonic)
		if p.expiry.AnyStale() && p.usage.polls() && !c.stream.Settings.Mirror {
			p.usage.watched.Store(true)
		}
	}
	return all
}

// observeStart calls observeExpiry if the stream's start has moved. With tiered storage, that happens outside of iterations.
func (p *pacing) observeStart() {
	if c := p.core; p.accepts() && c.first(c.run.log) != p.expiry.First() {
		p.observeExpiry()
	}
}

// recountExpiry starts the count again if offsets that it took for deleted messages turn out to be an
// offset gap. A mirror gets its gaps through the metadata, so its stored offsets may arrive first.
func (p *pacing) recountExpiry(before, now chunk.Holes) {
	if first := p.expiry.First(); now.Between(0, first) > before.Between(0, first) {
		p.expiry = tracking.Expiry{}
	}
}

// watchUsage polls the names in use while the stream has stale offsets, or too many names.
func (p *pacing) watchUsage() {
	if p.accepts() && p.usage.watched.Swap(false) {
		p.usage.poll()
	}
}

// renewGrace runs after each poll. A grace period counts from the last time that the offset was in use.
func (p *pacing) renewGrace() {
	if p.accepts() && p.expiry.AnyStale() {
		p.expiry.Renew(p.observeExpiry(), p.usage.mayBeUsed, p.core.monotonic)
	}
}

// evictStale returns the unused stale offsets whose grace period is over, and reports them. The caller leaves them out
// of a snapshot. A mirror keeps them, because it follows its source.
func (p *pacing) evictStale() map[string]bool {
	c := p.core
	if c.stream.Settings.Mirror {
		return nil
	}
	asOf, known := p.usage.knownAsOf()
	evicted := map[string]bool{}
	for _, r := range p.observeExpiry() {
		if !known || p.usage.mayBeUsed(r) || !p.expiry.Due(r.Name, asOf, c.stream.Settings.grace()) {
			continue
		}
		evicted[r.Name] = true
		c.counters.staleEvicted.Add(1)
		if report := c.node.config.StaleEvicted; report != nil {
			consumerName, _ := tracking.ConsumerOf(r.Name)
			report(c.stream.Incarnation, consumerName, p.expiry.Progress(r.Name).Expired)
		}
	}
	return evicted
}

// NoteScans tells a leader how far filtered subscriptions have read, and the first offset that each subscription
// has not processed, by reference. It does not wait.
// A later BeginTracked shows the result.
func (r *Replica) NoteScans(scans map[string]tracking.Scan, unprocessed map[string]chunk.Offset) {
	if len(scans) == 0 && r.counters.scans.Load() == 0 {
		return
	}
	r.inbox.do(func() {
		p := &r.pacing
		if !p.accepts() {
			return
		}
		p.takeStores()
		for _, stored := range p.observeExpiry() {
			if at, ok := unprocessed[stored.Name]; ok && p.expiry.Unscan(stored.Name, at) {
				r.counters.scans.Add(1)
			}
			if scan, ok := scans[stored.Name]; ok && p.expiry.Scan(stored, scan) {
				r.counters.scans.Add(1)
			}
		}
		p.storePastDeleted()
	})
}

// storePastDeleted moves stored offsets past the deleted messages that their filters have skipped. A mirror
// takes its offsets from its source.
func (p *pacing) storePastDeleted() {
	c := p.core
	if !p.accepts() || c.counters.scans.Load() == 0 || c.stream.Settings.Mirror || !p.stores.open() {
		return
	}
	before := p.pending.Version()
	for _, r := range p.observeExpiry() {
		if offset, ok := p.expiry.PassDeleted(r.Name); ok {
			p.pacer.Store(c.run.log.Tracking(), []byte(r.Name), offset, c.stamp, c.monotonic)
		}
	}
	if p.pending.Version() != before {
		p.stores.forget()
		c.step(protocol.Input{Kind: protocol.InStored, ID: p.pending.Version()})
	}
}
