package segstore

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
)

// progress says how far a log is written, durable and committed, and why it takes no more chunks.
// It also saves the durable mark, the highest LSN known to be synced, in the node's journal.
// Recovery needs the mark to tell lost data from a torn last write. Any goroutine may call its
// methods.
type progress struct {
	inc     chunk.Incarnation
	journal *journal.Journal

	// commit is what the log's owner knows to be committed.
	commit atomic.Uint64

	mu sync.Mutex // guards the fields below
	// Only the mutator, the goroutine that appends, changes these four, so it reads them without
	// mu.
	summary manifest.Summary // of the active segment
	tail    chunk.Tail
	next    chunk.Offset
	damage  error // corrupt or missing bytes at the end of the log

	durable  chunk.Tail
	marked   chunk.LSN // the last durable mark that markFirst or recovery wrote to the journal
	run      uint64    // counts recoveries and truncations, which invalidate pending syncs
	poison   error     // a failed sync
	isClosed bool
}

// status is a consistent copy of the fields of progress with the same names.
type status struct {
	tail, durable  chunk.Tail
	next           chunk.Offset
	run            uint64
	poison, damage error
	err            error // what Err returns
}

func (p *progress) status() status {
	p.mu.Lock()
	defer p.mu.Unlock()
	return status{tail: p.tail, durable: p.durable, next: p.next, run: p.run, poison: p.poison, damage: p.damage, err: p.errLocked()}
}

// end returns the epoch and LSN of the last chunk, and the offset after it.
func (p *progress) end() (chunk.Tail, chunk.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tail, p.next
}

func (p *progress) Durable() chunk.Tail {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.durable
}

func (p *progress) Commit() chunk.LSN { return chunk.LSN(p.commit.Load()) }

func (p *progress) raiseCommit(lsn chunk.LSN) {
	for {
		was := p.commit.Load()
		if uint64(lsn) <= was || p.commit.CompareAndSwap(was, uint64(lsn)) {
			return
		}
	}
}

// lowerCommit allows a truncation after n, which drops damaged chunks.
func (p *progress) lowerCommit(n chunk.LSN) { p.commit.Store(min(p.commit.Load(), uint64(n))) }

// summaryOf returns a segment's summary. That of the active segment covers the chunks so far.
func (p *progress) summaryOf(s *segment) (sum manifest.Summary, sealed bool) {
	if sum := s.summary.Load(); sum != nil {
		return *sum, true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if sum := s.summary.Load(); sum != nil {
		return *sum, true // sealed meanwhile
	}
	return p.summary, false
}

// advance adds the active segment's newest chunk to its summary and moves the tail.
func (p *progress) advance(h *chunk.Header, sequenceBytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.summary.Add(h, p.tail.Epoch)
	p.summary.AddSequences(h, sequenceBytes)
	p.tail = h.Tail()
	p.next = h.Next()
}

// passCompacted moves the tail over chunks that the leader has compacted away. The summary takes the epoch
// table's entries that begin in the compacted range, so that the footer and the checkpoint have them if
// MANIFEST is lost.
func (p *progress) passCompacted(to chunk.Tail, lines []manifest.EpochLine) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, line := range lines {
		if line.Epoch > p.tail.Epoch && line.LSN > p.tail.LSN && line.LSN <= to.LSN {
			p.summary.Lines = append(p.summary.Lines, line)
		}
	}
	p.tail = to
	p.summary.DroppedLSN = max(p.summary.DroppedLSN, to.LSN)
}

func (p *progress) setSummary(s manifest.Summary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.summary = s
}

// synced records the outcome of a sync that covered the chunks up to tail, which end at that
// position of s. It ignores a sync that was requested before the last truncation. Outside recovery,
// nothing else raises the durable tail.
func (p *progress) synced(s *segment, tail chunk.Tail, end int64, run uint64, err error) (chunk.Tail, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if run != p.run {
		return p.durable, p.errLocked()
	}
	if err != nil && p.poison == nil {
		p.poison = fmt.Errorf("%w: log %s, durable up to %s: %w", ErrPoisoned, p.inc, p.durable, err)
	}
	if p.poison != nil {
		return p.durable, p.poison
	}
	if tail.Compare(p.durable) > 0 {
		p.durable = tail
	}
	if end > s.synced.Load() {
		s.synced.Store(end)
	}
	return p.durable, nil
}

// markFirst writes the durable mark to the journal after a segment's first sync, without
// waiting. The chunks carry the mark too, but only the journal can reveal that the whole
// file was lost.
//
// Holding mu keeps this from undoing a truncation. A truncation clears the durable tail under mu
// and then lowers the journal's mark. So a mark written under mu either precedes the lowering, or
// covers only chunks that the truncation has kept.
func (p *progress) markFirst(s *segment, shared bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.marked < s.name.FirstLSN && p.durable.LSN >= s.name.FirstLSN {
		p.marked = p.durable.LSN
		p.journal.NoteProgress(p.inc, p.durable.LSN, p.Commit())
		if !shared { // a replay of the node's write-ahead log raises the mark too
			p.journal.Sync(nil)
		}
	}
}

// save writes the durable mark and the known commit to the journal. done may be nil.
func (p *progress) save(done func(error)) {
	p.journal.Progress(p.inc, p.Durable().LSN, p.Commit(), done)
}

// lowerMark lowers the journal's mark and known commit to n.
func (p *progress) lowerMark(n chunk.LSN, done func(error)) { p.journal.Lower(p.inc, n, done) }

// Err returns why the log takes no chunks, or nil.
func (p *progress) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.errLocked()
}

func (p *progress) errLocked() error {
	switch {
	case p.isClosed:
		return ErrClosed
	case p.poison != nil:
		return p.poison
	}
	return p.damage
}

// mayRewrite is Err without damage, because a truncation or a reset is how a damaged log recovers.
func (p *progress) mayRewrite() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed {
		return ErrClosed
	}
	return p.poison
}

// poisonIf makes the log take no more chunks if fatal is set, and returns err.
func (p *progress) poisonIf(err, fatal error) error {
	if fatal != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.poison == nil {
			p.poison = fmt.Errorf("%w: %w", ErrPoisoned, fatal)
		}
	}
	return err
}

// tailDamage returns the damage at the end of the log, if there is any.
func (p *progress) tailDamage() error { return p.status().damage }

func (p *progress) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isClosed = true
	p.run++
}

// closed reports whether the log's files must not be touched any more.
func (p *progress) closed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isClosed
}

// Only recovery calls the methods below.

// reset forgets all but the commit, before the files are read again.
func (p *progress) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.run++
	p.poison = nil
	p.damage = nil
	p.tail = chunk.Tail{}
	p.durable = chunk.Tail{}
	p.next = 0
	p.summary = manifest.Summary{}
}

func (p *progress) setTail(tail chunk.Tail, next chunk.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tail = tail
	p.next = next
}

func (p *progress) setDamage(d *DamageError) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.damage = d
}

// recovered makes the tail durable. Recovery has synced it, and writes it to the journal next.
func (p *progress) recovered() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.durable = p.tail
	p.marked = p.tail.LSN
}

// setDurable says what is known to be durable after a recovery has failed.
func (p *progress) setDurable(n chunk.LSN) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.durable = chunk.Tail{LSN: n}
}
