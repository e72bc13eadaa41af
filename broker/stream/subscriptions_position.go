package stream

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// progress follows a subscription's reader, for operators. Any goroutine may use it.
type progress struct {
	mu        sync.Mutex // guards the fields below
	at        broker.Position
	known     bool
	delivered bool // since the reader's start
}

// reset starts over with a new reader. known is false if its start is still open.
func (p *progress) reset(start chunk.Offset, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.at = broker.Position{ReadTo: start, Scan: tracking.Scan{From: start}}
	p.known = known
	p.delivered = false
}

// skip records that the filter has skipped a range of offsets.
func (p *progress) skip(from, to chunk.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.known || from > p.at.ReadTo { // the filter has not seen the messages before it
		p.at.Scan.From = from
	}
	p.known = true
	p.at.ReadTo = to
	p.at.Scan.To = to
}

// deliver records a range of offsets that is about to be delivered. mixed means that the client's library may
// drop some of them. Its application then stores only its last match, so any offset in the range counts as the last.
func (p *progress) deliver(from, to chunk.Offset, mixed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known = true
	p.at.ReadTo = to
	p.at.Scan = tracking.Scan{From: to}
	if mixed {
		p.at.Scan.From = from + 1
	}
	if !p.delivered {
		p.delivered = true
		p.at.Done = from
	}
}

// position returns nil while it is unknown. An untracked consumer is done with all that it was sent.
func (p *progress) position(untracked bool) *broker.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.known {
		return nil
	}
	at := p.at
	if !p.delivered || untracked {
		at.Done = at.ReadTo
	}
	if at.Scan.To == 0 {
		at.Scan.From = 0
	}
	return &at
}

// stuckAfter is how long such a member must be without credit, as a multiple of Config.ConsumerUpdateTimeout.
const stuckAfter = 2

// StuckMembers lists the members that take no messages, by connection and stream. It never waits for the disk.
func (p *Port) StuckMembers() (stuck []broker.StuckMember) {
	for _, m := range p.groups.all() {
		if m.out.withoutCredit(m.sub) < stuckAfter*p.broker.Config().ConsumerUpdateTimeout {
			continue
		}
		_, next := m.sub.consumerLog.Committed()
		if at := m.sub.progress.position(false); at != nil && at.ReadTo < next {
			stuck = append(stuck, broker.StuckMember{VHost: m.group.VHost, Stream: m.group.Stream, Group: m.group.Name, Connection: m.id.Connection})
		}
	}
	slices.SortFunc(stuck, func(x, y broker.StuckMember) int {
		return cmp.Or(cmp.Compare(x.Connection, y.Connection), cmp.Compare(x.Stream, y.Stream))
	})
	return stuck
}

// withoutCredit returns for how long a subscription that gets deliveries has had no credit.
func (o *outbox) withoutCredit(sub *subscription) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !sub.attached || sub.credit > 0 {
		return 0
	}
	return time.Since(sub.creditEnded)
}
