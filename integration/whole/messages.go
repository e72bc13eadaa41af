package whole

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
)

// This file checks the other half of M3, that no confirmed message is lost, and M4: each consumer processes
// every confirmed message, and its stored offset is never ahead of the log.

// consumeTimeout is how long the application gets in a healthy cluster. It is less than a broker waits for a silent member of a group.
const consumeTimeout = 45 * time.Second

// demand fails with a rule unless the obstacle goes away.
func (w *world) demand(rule string, obstacle func() string) {
	why := w.eventually(consumeTimeout, func() string {
		w.reportWorkload()
		w.attendRelay()
		return obstacle()
	})
	if why != "" {
		w.fail("%s: %s", rule, why)
	}
}

// checkWorkload stops the publishers, lets all others catch up, and compares what they have seen with the streams.
func (w *world) checkWorkload() {
	l := w.workload
	if l == nil || !w.protected() {
		return
	}
	l.held.Store(true)
	l.all().start()
	began := time.Now()
	for _, f := range l.flows {
		for _, stream := range w.partitionsOf(f.name, f.super) {
			w.demand("M5", func() string { return unless(f.movesSince(began, stream), "no new message passes through "+stream) })
		}
	}
	w.pass(l.publishers.stop)
	l.paused = true
	logs := w.readFlows()
	for _, f := range l.flows {
		if err := f.compare(logs[f]); err != nil {
			w.fail("M3: %v", err)
		}
	}
	if len(l.parked) > 0 {
		w.checkParked(logs[l.flows[0]][0])
	}
	for _, b := range l.bookmarks {
		w.demand("M4", b.backlog)
	}
	for _, g := range l.groups {
		w.demand("M4", func() string { return cmp.Or(g.backlog(), g.imbalance(logs[g.flow])) })
		w.demand("M4", func() string { return w.lagOf(g.name, logs[g.flow]) })
	}
	if l.java != nil {
		w.demand("P5", l.java.backlog)
	}
	if l.relay != nil {
		w.checkResults(logs[l.input])
	}
	if l.input != nil {
		w.checkStarts(logs[l.input])
	}
	w.reportWorkload()
}

// lagOf returns "" if a group has stored the last offset of each log.
func (w *world) lagOf(name string, logs []storedLog) (why string) {
	w.inquire("the offsets of "+name, func(ctx context.Context, c *client.Conn) error {
		for _, log := range logs {
			next, _, err := c.QueryPosition(ctx, name, log.stream)
			if err != nil {
				return err
			}
			if end := log.last().offset + 1; next != end {
				why = fmt.Sprintf("%s would resume %s at %d, and the log ends before %d", name, log.stream, next, end)
			}
		}
		return nil
	})
	return why
}

// movesSince tells whether a consumer has read a message of a stream that was confirmed after t.
func (f *flow) movesSince(t time.Time, stream string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.messages, func(m sentMessage) bool { return m.confirmed.After(t) && m.at.stream == stream })
}

// stored returns the messages that were confirmed or read, and that no disaster has taken.
func (f *flow) stored() (numbers []int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, m := range f.messages {
		if known := !m.confirmed.IsZero() || m.at.stream != ""; known && !m.lost {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

// compare fails unless the logs have each stored message once and in order, apart from what retention may delete.
func (f *flow) compare(logs []storedLog) error {
	found := map[int]bool{}
	expired := 0
	for _, log := range logs {
		for i, e := range log.entries {
			if err := f.locate(e.number, location{log.stream, e.offset}); err != nil {
				return err
			}
			if i > 0 && e.number <= log.entries[i-1].number {
				return fmt.Errorf("%s has message %d after %d", log.stream, e.number, log.entries[i-1].number)
			}
			found[e.number] = true
		}
		if f.mayHaveExpired() > 0 && log.bytes > f.limit-deletedBytesMax {
			expired = log.entries[0].number - 1
		}
	}
	for _, number := range f.stored() {
		if !found[number] && number > expired {
			return fmt.Errorf("%s lacks message %d of %d, which was confirmed or delivered; it has %d", f.name, number, f.sent(), len(found))
		}
	}
	return nil
}
