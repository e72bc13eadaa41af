package replication

import (
	"context"
	"errors"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

// Damage lists the known damage in the replica's segments, and at the end of its log if that has
// marked the replica as non-voting.
func (r *Replica) Damage() []*segstore.DamageError {
	log := r.log.Load()
	if log == nil {
		return nil
	}
	var all []*segstore.DamageError
	for _, s := range log.Segments() {
		if s.Damage != nil {
			all = append(all, s.Damage)
		}
	}
	var end *segstore.DamageError
	if errors.As(log.Err(), &end) {
		all = append(all, end)
	}
	return all
}

// Check reads one whole file of the log and returns any damage in it. The log remembers the
// damage. Errors: segstore.ErrMissing, ErrUnavailable, disk errors.
func (r *Replica) Check(file string) (*segstore.DamageError, error) {
	log := r.log.Load()
	if log == nil {
		return nil, ErrUnavailable
	}
	return log.Integrity.Check(file)
}

// ReadRange returns committed chunks for another replica's repair; it is the serving side
// of segstore.Source. Errors: those of segstore.Log.ReadRange, ErrUnavailable.
func (r *Replica) ReadRange(from, last chunk.LSN, max int) (chunks []byte, next chunk.LSN, err error) {
	log := r.log.Load()
	if log == nil {
		return nil, 0, ErrUnavailable
	}
	return log.ReadRange(from, last, max)
}

// Repair fetches each damaged sealed segment from another replica while the log stays in
// use, and returns the files that it replaced. A segment that it cannot repair stays
// unchanged and appears in the error and in Damage.
//
// Errors: those of segstore.Integrity.Repair and Repair.Run;
// ErrUnavailable, ErrClosed; the context's.
func (r *Replica) Repair(ctx context.Context, source segstore.Source) (files []string, err error) {
	log := r.log.Load()
	if log == nil {
		return nil, ErrUnavailable
	}
	var problems []error
	for _, name := range log.Integrity.Damaged() {
		var job *segstore.Repair
		err := r.operateOn(ctx, log, func() (err error) {
			job, err = log.Integrity.Repair(name)
			return err
		})
		if err == nil {
			err = job.Run(ctx, source, func(install func() error) error { return r.operateOn(ctx, log, install) })
		}
		if err != nil {
			problems = append(problems, err)
			continue
		}
		files = append(files, name.String()+".seg")
	}
	return files, errors.Join(problems...)
}

// DamagedOpenSegment returns the first LSN of a damaged segment that Repair can't take yet, because no committed
// chunk follows it.
func (r *Replica) DamagedOpenSegment() (first chunk.LSN, found bool) {
	if log := r.log.Load(); log != nil && log.Err() == nil {
		for _, s := range log.Segments() {
			if s.Damage != nil && (!s.Sealed || log.Commit() <= s.LastLSN) {
				return s.FirstLSN, true
			}
		}
	}
	return 0, false
}

// CloseSegment makes a leader start a new segment, unless the one with an LSN is closed already. It does not wait.
func (r *Replica) CloseSegment(holding chunk.LSN) {
	r.inbox.do(func() {
		if !r.editor.accepts() || !r.stores.open() {
			return
		}
		if all := r.core.run.log.Segments(); len(all) > 0 && all[len(all)-1].FirstLSN <= holding {
			r.pacing.startSegment(plan.RollControl, nil)
		}
	})
}

// operateOn runs f in the replica's event loop, provided that log is still the replica's
// log. It waits even after the context ends, because f may be running.
func (r *Replica) operateOn(ctx context.Context, log *segstore.Log, f func() error) error {
	answered := make(chan error, 1)
	r.inbox.call(func(err error) {
		switch {
		case err != nil:
		case r.log.Load() != log:
			err = ErrUnavailable
		case ctx.Err() != nil:
			err = ctx.Err()
		default:
			err = f()
		}
		answered <- err
	})
	return <-answered
}

// Boundary is the position before a segment. Replicas with the same messages have the same
// running digest there, however differently they are compacted.
type Boundary struct {
	LSN    chunk.LSN // of the segment's first chunk
	Offset chunk.Offset
	Digest chunk.Digest
}

// Boundaries returns the log's committed boundaries in ascending order, or nil while the log
// is not open.
func (r *Replica) Boundaries() []Boundary {
	log := r.log.Load()
	if log == nil {
		return nil
	}
	var list []Boundary
	for _, s := range log.Segments() {
		if s.FirstLSN <= log.Commit()+1 {
			list = append(list, Boundary{s.FirstLSN, s.BaseOffset, s.DigestBefore})
		}
	}
	return list
}
