package segstore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
)

// This file lets a Reader give out chunks that are not in a log of this node, such as those in
// tiered storage. They are addressed by offset, because they may come from a log with other LSNs.
//
//	Log.Attach:         History's Cursor ─────────┤ log ──────────▶
//	NewReader, Through: a Cursor alone ───────────────────────────▶

// History has the committed chunks that precede a log's start. Only FindTimeSpan and HighestTime may wait.
type History interface {
	// First returns the offset at which the stream begins. A Reader skips what lies below it.
	First() chunk.Offset
	// Spare returns the offsets at which the History may stand in for damaged chunks of the log; see reader_damage.go.
	Spare() (first, next chunk.Offset)
	// Open returns a Cursor for one Reader.
	Open() Cursor
	// FindTimeSpan returns the first span between two offsets that may have a record whose own timestamp reaches a time.
	FindTimeSpan(ctx context.Context, from, below chunk.Offset, t chunk.Timestamp) (_ TimeSpan, found bool, _ error)
	// HighestTime returns the highest time for which FindTimeSpan finds a span between two offsets.
	HighestTime(ctx context.Context, from, below chunk.Offset) (chunk.Timestamp, error)
}

// Cursor supplies one Reader with committed user chunks. One goroutine at a time uses it.
type Cursor interface {
	// Next returns the chunk that holds q.From, or the first one after it. ok is false at the
	// stream's end. If the chunk must be fetched first, Next returns ErrNotReady. It then calls
	// q.Wake once it has the chunk or an error, and that must be within a bounded time. Unless
	// q.Blocking is set, it may call a function that the Reader's owner has given it instead.
	Next(q *Demand) (v View, ok bool, err error)
	// CaughtUp reports whether Next has given out all that is committed.
	CaughtUp() bool
	// Rest releases all memory that the Cursor keeps for itself. Some Readers are never closed, so
	// a resting Cursor must be fit for the garbage collector.
	Rest()
}

// LackError is the cause of an ErrHistory that a retry won't fix. Only the chunks before Next are unavailable.
type LackError struct {
	Next  chunk.Offset
	Cause error
	// Accepted means that the operator has accepted the loss, so a Reader continues at Next.
	Accepted bool
}

func (e *LackError) Error() string { return e.Cause.Error() }
func (e *LackError) Unwrap() error { return e.Cause }

// Demand says what a Reader wants from its Cursor.
type Demand struct {
	From chunk.Offset
	// Below is the offset at which the Reader switches from the History to the local log. It rises
	// when retention moves the log's start.
	Below chunk.Offset
	// Since is set while the Reader looks for its start by time. The Cursor may skip older chunks, but
	// not the last one that it has.
	Since chunk.Timestamp
	// Wake may be called from any goroutine. It does not block.
	Wake func()
	// Blocking means that the Reader's owner has set no wake-up callback. The reading goroutine
	// then sleeps until the Cursor calls the Wake above.
	Blocking bool

	reader *Reader
}

// View returns a verified chunk that lies at the start of b, which is a part of the block's data. The
// View retains the block.
//
// Errors: ErrNotAdmitted, which the Cursor passes on without moving.
func (q *Demand) View(block *Chunk, h *chunk.Header, b []byte) (View, error) {
	if !q.reader.admits(&b[0], int(h.DataLength)) {
		return View{}, ErrNotAdmitted
	}
	block.Retain()
	head := h.HeadLength()
	all := h.Length()
	return View{Header: *h, Head: b[:head:head], Data: b[head:all:all], owner: block}, nil
}

// ReadFrom returns the next chunk of a log's Reader, in the form that the demanding Reader needs.
func (q *Demand) ReadFrom(r *Reader, commit chunk.LSN) (View, bool, error) {
	r.Admit = q.reader.Admit
	r.Wake = q.reader.Wake
	r.verifyAll = q.reader.verifyAll
	r.split.wanted = q.reader.split.wanted
	r.conversion.needs = q.reader.conversion.needs
	return r.nextStored(commit)
}

// NewBlock returns a buffer for whole chunks, whose Data has the length n and the capacity BlockBytes(n).
func NewBlock(n int) *Chunk {
	c := NewChunk(n)
	if size := BlockBytes(n); cap(c.Data) != size {
		c.Data = make([]byte, size)
	}
	c.Head = nil
	c.Data = c.Data[:n]
	return c
}

// BlockBytes returns the memory that NewBlock takes for n bytes.
func BlockBytes(n int) int {
	if class := classFor(n); class >= 0 {
		return dataClasses[class]
	}
	return n
}

// SetHistory lets the log's Readers fetch the chunks before its start from h. nil turns that off.
// The change also affects existing Readers. Readers that replicate to followers (AttachLSN) never
// use a History.
func (l *Log) SetHistory(h History) { l.history.Store(&h) }

// NewReader returns a Reader without a log, which starts at the chunk that holds an offset. It
// ignores the commit that Next is given.
func NewReader(c Cursor, from chunk.Offset) *Reader {
	return &Reader{cursor: c, offset: from, split: split{from: from}}
}

// SkipOlder makes a new Reader without a log start at the first chunk that is not older than a time.
func (r *Reader) SkipOlder(t chunk.Timestamp) {
	r.pending = &pendingStart{spec: Spec{Kind: AtTimestamp, Timestamp: t}}
}

// Through returns a Reader that starts where r does, but takes all chunks from c. r must not have
// read anything yet. If r's start is not committed or not found yet, c may begin earlier, and the
// new Reader skips the chunks before the start.
func (r *Reader) Through(c Cursor) *Reader {
	return &Reader{cursor: c, offset: r.offset, pending: r.pending, split: split{from: r.split.from}}
}

// Pending reports whether the Reader's start is not committed, or not found yet.
func (r *Reader) Pending() bool { return r.pending != nil }

// InHistory reports whether the Reader's next chunk comes from a Cursor. Offset is then only a lower
// bound for a start by time, and may lie inside a chunk.
func (r *Reader) InHistory() bool { return r.cursor != nil }

// Start returns the offset at which a new Reader starts. If the start is a timestamp in the
// History, Start must fetch and consume the first chunk to learn that. So the Reader must be a
// blocking one (its Wake is nil), and the caller must not read from it afterwards.
func (r *Reader) Start(commit chunk.LSN) (chunk.Offset, error) {
	if r.cursor == nil || r.pending == nil || r.pending.spec.Kind != AtTimestamp {
		return r.Offset(), nil
	}
	v, ok, err := r.nextStored(commit)
	if !ok {
		return r.Offset(), err
	}
	defer v.Release()
	return v.Header.BaseOffset, nil
}

// historyBelow returns the log's History if that has chunks before an offset, and otherwise nil.
func (r *Reader) historyBelow(o chunk.Offset) History { return historyBelow(r.history, o) }

func historyBelow(history *atomic.Pointer[History], o chunk.Offset) History {
	if history == nil {
		return nil
	}
	if h := history.Load(); h != nil && *h != nil && (*h).First() < o {
		return *h
	}
	return nil
}

// seekHistory places the Reader in the log's History, if the start lies there.
func (r *Reader) seekHistory(spec Spec, start, next chunk.Offset) (entered bool, err error) {
	h := r.historyBelow(start)
	if h == nil {
		return false, nil
	}
	from := h.First()
	switch {
	case spec.Kind == First:
	case spec.Kind == AtOffset && spec.Offset < start:
		from = max(from, spec.Offset)
		r.split.from = from
	case spec.Kind == Last && start == next:
		from = start - 1
	case spec.Kind == AtTimestamp:
		first, ok, err := r.headAt(start)
		r.forgetPlace()
		if _, spare := r.spareAt(start); spare > start && errors.Is(err, ErrDamaged) {
			err = nil // the History goes on where the log can't tell
		}
		if err != nil || ok && first.Timestamp < spec.Timestamp {
			return false, err
		}
		r.pending = &pendingStart{spec: spec, truncations: r.truncations}
	default:
		return false, nil
	}
	r.offset = from
	r.enter(h)
	return true, nil
}

func (r *Reader) enter(h History) {
	r.forgetPlace()
	r.cursor = h.Open()
	r.lsn = 0
	if p := r.pending; p != nil && p.spec.Kind != AtOffset && p.spec.Kind != AtTimestamp {
		r.pending = nil // a History's chunks have no epoch, so only the offset tells the start
	}
}

// leaveHistory returns to the log if the Reader has reached its start, or the History has nothing for it.
func (r *Reader) leaveHistory() (left bool) {
	start := r.segments.layout.Load().start
	if h := r.historyBelow(start.Offset); h != nil && r.offset < start.Offset {
		if first := h.First(); r.offset < first {
			r.jumps++
			r.offset = first
		}
		return false
	}
	if r.offset > start.Offset && r.pending == nil { // the History's last chunk is in the log too
		r.pending = &pendingStart{spec: Spec{Kind: AtOffset, Offset: r.offset}, truncations: r.segments.truncations.Load()}
	}
	r.cursor.Rest()
	r.cursor = nil
	if r.offset < start.Offset {
		r.jumps++
		r.offset = start.Offset
	}
	r.lsn = start.LSN
	r.anchored = false
	return true
}

// fromHistory is Next for a Reader with a Cursor.
func (r *Reader) fromHistory(commit chunk.LSN) (v View, ok bool, err error) {
	for {
		if r.progress != nil && r.progress.closed() {
			return View{}, false, ErrClosed
		}
		if r.detour != nil {
			if err := r.checkDetour(commit); err != nil {
				return View{}, false, err
			}
		}
		beforeLog := r.progress != nil && r.detour == nil
		if r.cursor == nil || beforeLog && r.leaveHistory() {
			return r.nextStored(commit)
		}
		byTime := r.pending != nil && r.pending.spec.Kind == AtTimestamp
		r.demand = Demand{From: r.offset, Wake: r.Wake, reader: r}
		if r.segments != nil {
			r.demand.Below = r.segments.layout.Load().start.Offset
		}
		if r.detour != nil {
			r.demand.Below = r.detour.until
		}
		if byTime {
			r.demand.Since = r.pending.spec.Timestamp
		}
		if r.Wake != nil {
			v, ok, err = r.cursor.Next(&r.demand)
		} else {
			v, ok, err = r.awaitCursor()
		}
		if d := r.detour; d != nil && errors.Is(err, ErrHistory) {
			if r.offset == d.from || r.offset < d.horizon {
				return View{}, false, d.damage
			}
			d.until = r.offset // the log may be intact from here on
			continue
		}
		if lack, is := errors.AsType[*LackError](err); is && lack.Accepted && lack.Next > r.offset {
			r.jumps++
			r.offset = lack.Next
			continue
		}
		if !ok {
			return View{}, false, err
		}
		if v.Header.Start() > r.offset && !byTime {
			r.jumps++
		}
		r.offset = v.Header.Next()
		if r.wants(&v.Header) {
			r.pending = nil
			return v, true, nil
		}
		v.Release()
	}
}

// awaitCursor waits for the Cursor's next chunk.
func (r *Reader) awaitCursor() (View, bool, error) {
	if r.woken == nil {
		woken := make(chan struct{}, 1)
		r.woken = woken
		r.signal = func() {
			select {
			case woken <- struct{}{}:
			default:
			}
		}
	}
	r.demand.Wake = r.signal
	r.demand.Blocking = true
	for {
		if v, ok, err := r.cursor.Next(&r.demand); !errors.Is(err, ErrNotReady) {
			return v, ok, err
		}
		select {
		case <-r.woken:
		case <-r.Done:
			return View{}, false, fmt.Errorf("%w: offset %d does not arrive in time", ErrHistory, r.offset)
		}
	}
}
