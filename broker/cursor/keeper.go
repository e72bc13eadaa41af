package cursor

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/compress"
)

const (
	// Cursors may keep 1/keptPart of the node's connection memory between turns.
	keptPart = 4
	// keepFor is the least time for which an idle Cursor keeps its partly delivered chunk in memory. It
	// drops the chunk within twice that.
	keepFor = time.Second
	// pooledBytes is the unpacked size up to which an unpacker returns to the pool.
	pooledBytes = 1 << 20
)

// Memory is what the Cursors of a node share. The zero value is ready.
type Memory struct {
	kept      atomic.Int64 // bytes that they keep between turns
	unpackers sync.Pool
}

func (m *Memory) takeUnpacker() *compress.Unpacker {
	if u, ok := m.unpackers.Get().(*compress.Unpacker); ok {
		return u
	}
	return new(compress.Unpacker)
}

// Counts is what a turn adds to the node's stats.
type Counts struct {
	Messages                  uint64
	FilterSent, FilterSkipped uint64 // chunks
	Overtaken                 uint64
}

// Turn holds a Cursor's resources and results for one consumer's share of a round of deliveries.
type Turn struct {
	Counts     Counts       // the caller counts the messages
	Bytes      int          // the work so far; the caller adds what it sends
	Skipped    uint64       // messages that the filter has skipped
	SkippedEnd chunk.Offset // the offset after the last message that the filter has skipped, or 0
	JumpedTo   chunk.Offset // the offset after the last messages that the filter never saw, or 0
	AtEnd      bool         // no chunk is available
	CaughtUp   bool         // and none is committed either

	memory   *Memory
	account  *admission.Account
	admit    func(shared any, bytes int) bool // replaces the turn's reservation
	closed   <-chan struct{}
	bytesMax int
	now      int64 // in Unix milliseconds
	unpacker *compress.Unpacker
	unpacked int  // the size of the largest sub-batch that it has unpacked
	starved  bool // it has ended for lack of memory
}

// Over reports whether the turn must end.
func (t *Turn) Over() bool { return t.Bytes >= t.bytesMax || t.AtEnd || t.starved }

func (t *Turn) isClosed() bool {
	select {
	case <-t.closed:
		return true
	default:
		return false
	}
}

// Keeper gives the Cursors of one connection their turns, and bounds what they keep in between.
type Keeper struct {
	Budget  *admission.Budget
	Memory  *Memory
	Account *admission.Account
	Admit   func(shared any, bytes int) bool // reserves the memory for a large delivery
	Closed  <-chan struct{}                  // closed with the connection

	turn  Turn
	kept  map[*Cursor]keptState
	sweep <-chan time.Time // nil while nothing is kept
}

// keptState is what a Cursor keeps between turns.
type keptState struct {
	bytes int64
	used  bool // it has had a turn since the last sweep
}

// Begin starts a turn of about so much work. The Turn is valid until the next call.
func (k *Keeper) Begin(bytesMax int) *Turn {
	k.turn = Turn{memory: k.Memory, account: k.Account, admit: k.Admit, closed: k.Closed, bytesMax: bytesMax, now: time.Now().UnixMilli()}
	return &k.turn
}

// End ends a Cursor's turn.
func (k *Keeper) End(c *Cursor) {
	t := &k.turn
	k.pause(c, t)
	if t.unpacker != nil && t.unpacked <= pooledBytes {
		k.Memory.unpackers.Put(t.unpacker)
	}
	t.unpacker = nil
}

// pause lets a Cursor keep its chunk until its next turn, if the node has enough free memory.
func (k *Keeper) pause(c *Cursor, t *Turn) {
	before := k.kept[c].bytes
	size := c.size(t)
	full := size > before && k.Memory.kept.Load()+size-before > k.Budget.Max()/keptPart
	if t.starved || full {
		size = 0
	}
	k.count(size - before)
	if size == 0 {
		c.Drop()
		delete(k.kept, c)
		return
	}
	c.keep()
	if k.sweep == nil {
		k.kept = map[*Cursor]keptState{}
		k.sweep = time.After(keepFor)
	}
	k.kept[c] = keptState{bytes: size, used: true}
}

// Preload lets a Cursor that is kept read so many bytes for its next turn now. It leaves half of the
// memory for kept Cursors to those that keep a chunk.
func (k *Keeper) Preload(c *Cursor, bytes int) {
	const buffers = 2 // the Cursor's present chunk may keep the last one
	held, isKept := k.kept[c]
	most := buffers*segstore.PreloadBytesMax - c.preloaded
	if !isKept || k.Memory.kept.Load()+most > k.Budget.Max()/keptPart/2 {
		return
	}
	if more := int64(buffers*c.reader.Preload(bytes)) - c.preloaded; more > 0 {
		c.preloaded += more
		held.bytes += more
		k.kept[c] = held
		k.count(more)
	}
}

func (k *Keeper) count(bytes int64) {
	if bytes != 0 {
		k.Memory.kept.Add(bytes)
		k.Budget.Add(bytes)
	}
}

// SweepDue fires when the writer must call Sweep.
func (k *Keeper) SweepDue() <-chan time.Time { return k.sweep }

// Sweep frees the Cursors that have had no turn since the last call.
func (k *Keeper) Sweep() {
	for c, held := range k.kept {
		if held.used {
			k.kept[c] = keptState{bytes: held.bytes}
		} else {
			k.free(c)
		}
	}
	k.sweep = nil
	if len(k.kept) > 0 {
		k.sweep = time.After(keepFor)
	}
}

// Close frees all Cursors.
func (k *Keeper) Close() {
	for c := range k.kept {
		k.free(c)
	}
}

// Disown ends the use of a Cursor, and leaves its adopted reader to the caller again.
func (k *Keeper) Disown(c *Cursor) {
	k.free(c)
	c.reader.VerifyAsNeeded()
}

func (k *Keeper) free(c *Cursor) {
	c.Drop()
	k.count(-k.kept[c].bytes)
	delete(k.kept, c)
}
