package segstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Truncate cuts the log behind the chunk n, which may be the one before the log
// start (C3). Tracking is folded back exactly (I18). The cut is noted before a
// byte is touched, so a crash inside of it is finished at the next start; the
// files are then read again as they are at a start. Mutator.
//
// Errors: ErrBelowCommit if n is below the known commit (B6), then nothing is
// changed; a *DamageError or what the disk says, then the log takes no chunk until it is opened
// again.
func (l *Log) Truncate(n chunk.LSN) (Recovery, error) {
	if err := l.mayRewrite(); err != nil {
		return Recovery{}, err
	}
	if n >= l.Tail().LSN {
		return Recovery{Tail: l.Durable()}, nil
	}
	if n < l.Commit() || n+1 < l.state.Start.LSN {
		return Recovery{}, l.wrap(fmt.Sprintf("cut to %d", n),
			fmt.Errorf("%w: known commit %d, log start %d", ErrBelowCommit, l.Commit(), l.state.Start.LSN))
	}
	to, err := l.lastChunk(n)
	if damage := (*DamageError)(nil); errors.As(err, &damage) {
		// There is rot before n. Recovery finds n in spite of it, or calls the log
		// damaged: then the leader fills it anew.
		to, err = n, nil
	}
	if err != nil {
		return Recovery{}, l.wrap(fmt.Sprintf("cut to %d", n), err)
	}
	lines, keep := l.Epochs(), min(to, l.Durable().LSN)
	if err := l.records.append(&manifest.Record{Kind: manifest.KindCut, LSN: to}); err != nil {
		return Recovery{}, l.poisonIf(l.wrap("note the cut", err), err)
	}
	r, err := l.reload(fmt.Sprintf("cut to %d", n), keep)
	if err == nil {
		err = l.tailDamage()
	}
	if err != nil || to == n {
		return r, err
	}
	// n is missing: what is cut is the chunk behind the gap, and the gap stays.
	lines = slices.DeleteFunc(lines, func(line manifest.EpochLine) bool { return line.LSN <= to || line.LSN > n })
	return r, l.Skip(Gap{Last: n, Lines: lines})
}

// Reset drops the whole log and begins anew at a start above the tail, which a
// leader has proven (C4). Tracking is unknown until a complete snapshot has
// passed. Mutator.
//
// Errors: ErrBelowCommit if the known commit is not below the start, or the
// start is not above the tail.
func (l *Log) Reset(start manifest.Start) (Recovery, error) {
	if err := l.mayRewrite(); err != nil {
		return Recovery{}, err
	}
	if l.Commit() >= start.LSN || l.Tail().LSN >= start.LSN {
		return Recovery{}, l.wrap(fmt.Sprintf("reset to %d", start.LSN),
			fmt.Errorf("%w: known commit %d, tail %s", ErrBelowCommit, l.Commit(), l.Tail()))
	}
	if err := l.records.append(&manifest.Record{Kind: manifest.KindStart, Start: start}); err != nil {
		return Recovery{}, l.poisonIf(l.wrap("note the reset", err), err)
	}
	return l.reload(fmt.Sprintf("reset to %d", start.LSN), start.LSN-1)
}

// mayRewrite lets a damaged log through: cutting and resetting is how one comes
// back.
func (l *Log) mayRewrite() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed {
		return ErrClosed
	}
	return l.poison
}

// reload reads the files anew. Should that fail, the log is known to be durable
// up to keep all the same: Close must not take the failure for a log that never
// had anything, and cut it all away.
func (l *Log) reload(step string, keep chunk.LSN) (Recovery, error) {
	l.reloading.Lock()
	r, err := l.recover()
	l.reloading.Unlock()
	if err != nil {
		l.mu.Lock()
		l.durable = chunk.Tail{LSN: keep}
		l.mu.Unlock()
		return r, l.poisonIf(l.wrap(step, err), err)
	}
	return r, nil
}
