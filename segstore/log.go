package segstore

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// Log is one replica's log.
//
//	            durable          tail
//	start          │               │
//	  │ sealed │ sealed │ active   │
//	  ├────────┼────────┼──────────┤
//	                ▲ commit (told by the owner)
//
// One goroutine at a time, the mutator, calls the methods whose comment says "Mutator". Any
// goroutine may call the others.
type Log struct {
	// The upkeep of the log.
	Retention  Retention
	Compaction CompactionPlanner
	Integrity  Integrity

	store *Store
	dir   string
	inc   chunk.Incarnation

	// Only the mutator uses these.
	config         Config
	records        manifestFile
	state          manifest.State
	writer         writer
	tracking       *tracking.State
	rewriter       *rewriting // the last one that was begun
	recoveryFailed bool       // the fields above are invalid
	// fresh means that Create has just made and synced the files.
	fresh bool

	// layout is what readers see of the files.
	layout atomic.Pointer[layout]
	cached cachedLog
	// commit is what the owner knows to be committed.
	commit atomic.Uint64
	// cuts counts the recoveries, which include all cuts. Each one invalidates the file
	// positions that readers remember.
	cuts atomic.Uint64

	// reloading is held while a cut rereads the files. Tail and segments are inconsistent
	// then, so lookups and statistics wait. Take it before mu.
	reloading sync.RWMutex

	// mu guards the fields below, which syncs and readers touch too.
	mu       sync.Mutex
	summary  manifest.Summary // of the active segment; written by the mutator only
	tail     chunk.Tail
	next     chunk.Offset
	durable  chunk.Tail
	marked   chunk.LSN // the last durable mark that markFirst or recovery wrote to the journal
	run      uint64    // counts recoveries and cuts, which invalidate pending syncs
	poison   error     // a failed sync
	damage   error     // what makes the end of the log unproven
	isClosed bool
}

// Config is what a stream's arguments and the node's settings say about a log.
// Zero fields take the defaults.
type Config struct {
	// SegmentBytes is the user bytes after which a unit rolls: 500,000,000 by
	// default, and no less than 64 KiB.
	SegmentBytes int64
	// MaxAge is the stream's age limit, or 0. A unit rolls after a quarter of it.
	MaxAge time.Duration
	// ControlBytes is the least size of deltas and barriers that rolls the active segment.
	// The default is 1 MiB.
	ControlBytes int64
	// ControlPerMille is the share of the segment's user bytes that they must exceed too.
	// The default is 20.
	ControlPerMille int64
	// CheckpointBytes is the distance between two checkpoints: 64 MiB.
	CheckpointBytes int64
	// Caps bound the tracking state.
	Caps tracking.Caps
	// FirstOffset is the offset at LSN 1. It is 0 unless the stream was restored from a backup.
	// It never changes, and all replicas must have the same.
	FirstOffset chunk.Offset
}

// The defaults of Config.
const (
	SegmentBytesDefault    = 500_000_000
	SegmentBytesMin        = 64 << 10
	ControlBytesDefault    = 1 << 20
	ControlPerMilleDefault = 20
	CheckpointBytesDefault = 64 << 20
)

func (c Config) orDefault() Config {
	set := func(v *int64, fallback int64) {
		if *v <= 0 {
			*v = fallback
		}
	}
	set(&c.SegmentBytes, SegmentBytesDefault)
	c.SegmentBytes = max(c.SegmentBytes, SegmentBytesMin)
	set(&c.ControlBytes, ControlBytesDefault)
	set(&c.ControlPerMille, ControlPerMilleDefault)
	set(&c.CheckpointBytes, CheckpointBytesDefault)
	return c
}

// Incarnation returns the incarnation whose log this is.
func (l *Log) Incarnation() chunk.Incarnation { return l.inc }

// Tail returns the place of the last chunk.
func (l *Log) Tail() chunk.Tail {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tail
}

// Durable returns the place of the last chunk that would survive a power loss.
func (l *Log) Durable() chunk.Tail {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.durable
}

// Next returns the offset that the next record will take.
func (l *Log) Next() chunk.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// First returns the offset of the first record that is still there or, in an
// empty log, of the one to come.
func (l *Log) First() chunk.Offset { return l.layout.Load().start.Offset }

// LogStart returns where the log starts.
func (l *Log) LogStart() manifest.Start { return l.layout.Load().start }

// Commit returns the highest LSN known to be committed.
func (l *Log) Commit() chunk.LSN { return chunk.LSN(l.commit.Load()) }

// SetCommit tells the log what is committed; lower values are ignored. Nothing
// at or below it is ever cut.
func (l *Log) SetCommit(lsn chunk.LSN) {
	for {
		was := l.commit.Load()
		if uint64(lsn) <= was || l.commit.CompareAndSwap(was, uint64(lsn)) {
			return
		}
	}
}

// Digest returns the running digest after the last chunk. Mutator.
func (l *Log) Digest() chunk.Digest { return l.writer.digest }

// LastTimestamp returns the last chunk's timestamp. No later chunk may have a lower one.
// Mutator.
func (l *Log) LastTimestamp() chunk.Timestamp { return l.writer.last }

// Tracking returns the stored offsets and publisher sequences as of the tail. Only appends
// and cuts may change them (I17). Mutator.
func (l *Log) Tracking() *tracking.State { return l.tracking }

// Epochs returns the epoch table (C1), ascending. Mutator.
func (l *Log) Epochs() []manifest.EpochLine {
	lines := append([]manifest.EpochLine(nil), l.state.Lines...)
	// A gap's lines are written before the chunk after it.
	lines = slices.DeleteFunc(lines, func(line manifest.EpochLine) bool { return line.LSN > l.tail.LSN })
	for _, line := range l.summary.Lines {
		// A segment with gaps, or one that was opened again, has lines in both places.
		if n := len(lines); n == 0 || line.Epoch > lines[n-1].Epoch {
			lines = append(lines, line)
		}
	}
	return lines
}

// Configure changes the settings. Caps of tracking take effect when the log is
// opened again. Mutator.
func (l *Log) Configure(c Config) { l.config = c.orDefault() }

// Err returns why the log takes no chunks: ErrClosed, ErrPoisoned, ErrDamaged,
// or nil.
func (l *Log) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err()
}

func (l *Log) err() error {
	switch {
	case l.isClosed:
		return ErrClosed
	case l.poison != nil:
		return l.poison
	}
	return l.damage
}

// poisonIf makes the log take no more chunks if fatal is set, and returns err.
func (l *Log) poisonIf(err, fatal error) error {
	if fatal != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.poison == nil {
			l.poison = fmt.Errorf("%w: %w", ErrPoisoned, fatal)
		}
	}
	return err
}

// closed reports whether the log's files must not be touched any more.
func (l *Log) closed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isClosed
}

// ShouldRoll reports whether the next append should begin a new segment, and why. The leader
// asks before it builds a chunk. It passes the chunk's kind and its bytes of stored offsets.
// A follower rolls when it receives a chunk flagged segment-start. Mutator.
func (l *Log) ShouldRoll(now time.Time, appending plan.Appending, stored int64) plan.RollKind {
	if l.writer.active == nil {
		return plan.RollNone
	}
	s := &l.summary
	// Prefer the real size of this segment's snapshot. The estimate is an upper bound, and
	// would let tracking grow beyond nine snapshots.
	snapshot, next := s.SnapshotBytes, l.tracking.Stats().SnapshotBytesMax
	if s.Snapshot.Last.LSN == 0 {
		snapshot = next
	}
	held, bound := plan.HeldTracking(l.state.Segments, s, next)
	return plan.Roll(&plan.RollInput{
		Holds: s.UserChunks+s.DeltaChunks > 0, Appending: appending,
		UnitUserBytes: l.writer.unit.userBytes, SegmentBytes: l.config.SegmentBytes,
		UnitFirst: l.writer.unit.first, UnitUsed: l.writer.unit.used,
		Now: chunk.Timestamp(now.UnixMilli()), MaxAge: l.config.MaxAge.Milliseconds(),
		ControlBytes: s.ControlBytes(), UserBytes: s.UserBytes,
		SnapshotBytes:   snapshot,
		ControlBytesMin: l.config.ControlBytes, ControlPerMille: l.config.ControlPerMille,
		HeldBytes: held + stored, HeldBound: bound, Damaged: l.writer.active.knownDamage() != nil,
	})
}

// publish shows readers the current files.
func (l *Log) publish(segments []*segment) {
	l.layout.Store(&layout{start: l.state.Start, segments: segments})
}

func (l *Log) wrap(step string, err error) error {
	return fmt.Errorf("log %s: %s: %w", l.inc, step, err)
}

// file returns the path of a file of the log.
func (l *Log) file(name string) string { return path.Join(l.dir, name) }

// Close syncs the log, records its mark and commit, and writes a checkpoint. After a failed
// sync, Close records that the next opening must cut the log back to its durable tail. If it
// can't record that, the log stays open and Close may be called again. Mutator.
func (l *Log) Close() error {
	if l.closed() {
		return nil
	}
	err := l.syncNow()
	l.mu.Lock()
	poison, durable, damage := l.poison, l.durable, l.damage
	l.mu.Unlock()
	switch {
	case l.recoveryFailed:
		err = nil // nothing is known, so nothing may be noted
	case errors.Is(poison, ErrGone):
		// Record how far the vanished file was durable, so that the next opening misses it.
		if err = l.store.syncer.Await(l.SaveProgress); errors.Is(err, ErrGone) {
			err = nil // the journal has vanished too
		}
	case poison != nil:
		if err = l.recordFailedSync(durable.LSN); err != nil {
			if there, looked := vfs.Exists(l.store.fs, l.dir); there || looked != nil {
				return err
			}
			err = nil // the next opening finds nothing to be cut
		}
	case damage != nil:
		err = nil // told by Err; the files stay as they are
	case err == nil:
		l.writer.checkpoints.last(l)
		err = l.store.syncer.Await(l.SaveProgress)
	}
	l.shut()
	return err
}

// recordFailedSync keeps the next opening from trusting anything above n, whatever the page
// cache shows. It replaces MANIFEST, because the failed sync may have been that file's.
func (l *Log) recordFailedSync(n chunk.LSN) error {
	lowered := l.store.syncer.Await(func(done func(error)) { l.store.journal.Lower(l.inc, n, done) })
	records := append(l.state.Records(), manifest.Record{Kind: manifest.KindCut, LSN: n})
	return errors.Join(lowered, l.records.rewrite(records))
}

// shut ends the use of the log's files without a last sync.
func (l *Log) shut() {
	l.mu.Lock()
	l.isClosed = true
	l.run++
	l.mu.Unlock()
	if lay := l.layout.Load(); lay != nil {
		for _, s := range lay.segments {
			s.retire()
		}
	}
	l.store.cache.cut(&l.cached, 0)
	l.store.candidates.drop(l)
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	delete(l.store.logs, l.inc)
}

// tailDamage returns the damage at the end of the log, if there is any.
func (l *Log) tailDamage() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.damage
}
