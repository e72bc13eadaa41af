package whole

import (
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
)

// repeatedWorkMax is W2's "about a minute".
const repeatedWorkMax = 80 * time.Second

// progress is what the processes with one consumer name have handled.
type progress struct {
	name string
	flow *flow

	mu      sync.Mutex       // guards all below
	handled map[int]handling // the latest of each message
	expired map[int]bool     // the messages that it has passed when retention may have deleted them
	highest int
	// settled has, for each partition, the time before which no work may be repeated.
	settled map[string]time.Time
}

type handling struct {
	stream string
	at     time.Time
	by     *instance
}

// note records that a message is handled, and returns its previous handling.
func (p *progress) note(in *instance, number int, at location) (previous handling, repeated bool) {
	if err := p.flow.locate(number, at); err != nil {
		in.fail("M3: %v", err)
	}
	expired := p.flow.mayHaveExpired()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.handled == nil {
		p.handled = map[int]handling{}
		p.expired = map[int]bool{}
	}
	for passed := p.highest + 1; passed < number && passed <= expired; passed++ {
		p.expired[passed] = true
	}
	p.highest = max(p.highest, number)
	previous, repeated = p.handled[number]
	p.handled[number] = handling{stream: at.stream, at: time.Now(), by: in}
	if repeated && previous.at.Before(p.settled[at.stream]) {
		in.fail("W2: after a recovery that lost nothing, %s repeats %v, which it has handled %v ago", p.name, at, time.Since(previous.at))
	}
	return previous, repeated
}

// handle is the work of a group's member. A stop or a handover must repeat nothing, so two active members show too.
func (p *progress) handle(in *instance, m client.Message) error {
	number := numberIn(m.Body)
	if number%8 == 0 { // so that stops and handovers meet running handlers
		time.Sleep(100 * time.Millisecond)
	}
	if err := in.life.Err(); err != nil {
		return err
	}
	at := location{m.Stream, m.Offset}
	if previous, repeated := p.note(in, number, at); repeated && !previous.by.killed.Load() && in.calm.since(previous.at) {
		in.fail("M4: without any fault, the group %s handles %v again after %v", p.name, at, time.Since(previous.at))
	}
	return nil
}

// limitRepeats sets or lifts W2's limit on the work that is done again.
func (p *progress) limitRepeats(limited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settled = map[string]time.Time{}
	for _, h := range p.handled {
		if before := h.at.Add(-repeatedWorkMax); limited && before.After(p.settled[h.stream]) {
			p.settled[h.stream] = before
		}
	}
}

// backlog names the first stored message that is not handled, or returns "".
func (p *progress) backlog() string {
	stored := p.flow.stored()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, number := range stored {
		if _, done := p.handled[number]; !done && !p.expired[number] {
			return fmt.Sprintf("%s has not processed message %d of %s; it has come to %d of %d", p.name, number, p.flow.name, p.highest, stored[len(stored)-1])
		}
	}
	return ""
}
