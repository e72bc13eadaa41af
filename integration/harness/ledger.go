package harness

import (
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
)

// Ledger records what producers sent and what was confirmed. It checks a reader's view against
// that:
//
//	V1  every confirmed message is there, and only once (V4)
//	V10 offsets are dense and grow by one
//	V6  the same offset gives the same bytes in every reading
//	V12 the end of the stream never steps back
//	V2  nothing is there that was not sent
//	V7  each producer's messages are in order
//
// INVARIANTS.md has the numbers.
type Ledger struct {
	mu        sync.Mutex // guards all below
	producers map[uint32]*account
	seed      maphash.Seed
	// seen is the hash of each record that a complete reading has found, by
	// offset − origin.
	seen   []uint64
	origin uint64
	// The stream skips the offsets from gapFrom up to gapTo. Readings number the records as if it did not.
	gapFrom, gapTo uint64
}

// account is the record of one producer.
type account struct {
	sent      uint64 // counters 1 to sent were sent
	confirmed map[uint64]bool
}

// NewLedger returns an empty ledger.
func NewLedger() *Ledger {
	return &Ledger{producers: map[uint32]*account{}, seed: maphash.MakeSeed()}
}

// Sent records a message. Call it before sending, because the node may store the message and die
// before the send returns.
func (l *Ledger) Sent(producer uint32, counter uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(producer)
	a.sent = max(a.sent, counter)
}

// Confirmed notes a confirm.
func (l *Ledger) Confirmed(producer uint32, counter uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.account(producer).confirmed[counter] = true
}

// Gap notes that the stream skips some offsets. Call it before any reading gets there.
func (l *Ledger) Gap(from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gapFrom = from
	l.gapTo = to
}

// Counts returns how many messages were sent and how many confirmed.
func (l *Ledger) Counts() (sent, confirmed uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.producers {
		sent += a.sent
		confirmed += uint64(len(a.confirmed))
	}
	return sent, confirmed
}

func (l *Ledger) account(producer uint32) *account {
	a, ok := l.producers[producer]
	if !ok {
		a = &account{confirmed: map[uint64]bool{}}
		l.producers[producer] = a
	}
	return a
}

// Reading is one reader's pass over a stream from its first record to its end.
type Reading struct {
	ledger *Ledger
	last   map[uint32]uint64 // by producer: the last counter
	found  map[uint32]map[uint64]bool
	from   uint64
	next   uint64
	begun  bool
	hashes []uint64

	mu       sync.Mutex // guards problems
	problems []error
}

// problemsMax bounds how many violations one reading reports.
const problemsMax = 20

// Read begins a reading.
func (l *Ledger) Read() *Reading {
	return &Reading{ledger: l, last: map[uint32]uint64{}, found: map[uint32]map[uint64]bool{}}
}

// Record takes the next record that the reader got.
func (r *Reading) Record(offset uint64, body []byte) {
	r.ledger.mu.Lock()
	from := r.ledger.gapFrom
	to := r.ledger.gapTo
	r.ledger.mu.Unlock()
	if offset >= to {
		offset -= to - from
	} else if offset >= from {
		r.fail("V10: offset %d lies in the hole", offset)
	}
	if !r.begun {
		r.from = offset
		r.next = offset
		r.begun = true
	}
	if offset != r.next {
		r.fail("V10: offset %d where %d is due", offset, r.next)
	}
	r.next = offset + 1
	r.hashes = append(r.hashes, maphash.Bytes(r.ledger.seed, body))
	producer, counter, err := ParseMessage(body)
	if err != nil {
		r.fail("V2: offset %d: %w", offset, err)
		return
	}
	r.judge(offset, producer, counter)
}

func (r *Reading) judge(offset uint64, producer uint32, counter uint64) {
	r.ledger.mu.Lock()
	a, known := r.ledger.producers[producer]
	never := !known || counter == 0 || counter > a.sent
	r.ledger.mu.Unlock()
	if never {
		r.fail("V2: offset %d holds message %d of producer %d, which was never sent", offset, counter, producer)
		return
	}
	of := r.found[producer]
	if of == nil {
		of = map[uint64]bool{}
		r.found[producer] = of
	}
	switch {
	case of[counter]:
		r.fail("V4: message %d of producer %d stands twice, again at offset %d", counter, producer, offset)
	case counter < r.last[producer]:
		r.fail("V7: message %d of producer %d stands behind %d, at offset %d", counter, producer, r.last[producer], offset)
	}
	of[counter] = true
	r.last[producer] = max(r.last[producer], counter)
}

func (r *Reading) fail(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.problems) < problemsMax {
		r.problems = append(r.problems, fmt.Errorf(format, args...))
	}
}

// Problems returns the violations found so far, or nil. Any goroutine may call it.
func (r *Reading) Problems() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.problems...)
}

// Next is the offset that the next record would have.
func (r *Reading) Next() uint64 { return r.next }

// Count is how many records the reading took.
func (r *Reading) Count() int { return len(r.hashes) }

// End finishes the reading. It must have found every message confirmed before it began (V1), and
// everything that earlier readings saw, unchanged (V6).
func (r *Reading) End() error {
	l := r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	for producer, a := range l.producers {
		missing := []uint64{}
		for counter := range a.confirmed {
			if !r.found[producer][counter] {
				missing = append(missing, counter)
			}
		}
		if len(missing) > 0 {
			slices.Sort(missing)
			r.fail("V1: %d confirmed messages of producer %d are gone, the first is %d", len(missing), producer, missing[0])
		}
	}
	r.compare()
	return r.Problems()
}

// compare checks this reading against the longest earlier one (V6).
func (r *Reading) compare() {
	l := r.ledger
	if l.seen == nil {
		l.seen = r.hashes
		l.origin = r.from
		return
	}
	for i, hash := range r.hashes {
		at := int(r.from) + i - int(l.origin)
		switch {
		case at < 0:
		case at < len(l.seen):
			if l.seen[at] != hash {
				r.fail("V6: offset %d has other bytes than before", r.from+uint64(i))
			}
		default:
			l.seen = append(l.seen, hash)
		}
	}
	if int(r.from)+len(r.hashes) < int(l.origin)+len(l.seen) {
		r.fail("V12: the stream ended at %d and now ends at %d", int(l.origin)+len(l.seen), int(r.from)+len(r.hashes))
	}
}
