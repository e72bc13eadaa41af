package segstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Truncate cuts the log after the chunk n, which may directly precede the log start (C3).
// Tracking returns to its exact state at n (I18). Truncate only records the cut and then
// runs recovery, which carries it out. So the next start finishes an interrupted cut.
// Mutator.
//
// ErrBelowCommit means that n is below the known commit (B6), and nothing has changed. After
// a *DamageError or an I/O error, the log accepts no chunk until it is reopened.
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
		// A chunk before n is damaged. Recovery either finds n anyway, or marks the log as
		// damaged so that the leader fills it again.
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
	// n lies in a gap. The cut went back to the chunk before the gap, so restore the gap.
	lines = slices.DeleteFunc(lines, func(line manifest.EpochLine) bool { return line.LSN <= to || line.LSN > n })
	return r, l.Skip(Gap{Last: n, Lines: lines})
}

// Reset drops the whole log and begins again at a start above the tail, which a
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

// mayRewrite is Err without damage, because a cut or a reset is how a damaged log recovers.
func (l *Log) mayRewrite() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed {
		return ErrClosed
	}
	return l.poison
}

// reload runs recovery again. If that fails, it sets the durable tail to keep. Otherwise
// Close would see an empty durable tail and record a cut of the whole log.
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
