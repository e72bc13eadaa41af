package objects

import (
	"context"
	"sync"
	"time"
)

// A directory has no order, so a list of two keys must read all of it. This file keeps the sorted names of
// large directories for callers that know which keys can't change. The directory's modification time would not
// do: it changes with every upload, and a network file system reports it late.

const (
	// indexNamesMin is the size from which a directory's names are kept.
	indexNamesMin = 1000
	// indexNamesMax bounds the kept names of all directories, except that the newest index always stays.
	indexNamesMax = 1_000_000
	// indexLife is how long the names are kept.
	indexLife = 10 * time.Minute
)

// Settled is a caller's promise about the keys in one directory. It lets a folder answer from an earlier
// reading. Such a list shows no deleted object, and lacks only new ones whose names are above Through.
type Settled struct {
	// Through is a name in the directory up to which no object will be added, for as long as Version stays the same.
	Through string
	Version [2]uint64
}

type settledKey struct{}

// WithSettled attaches a promise to the lists that use the returned context. S3 needs none.
func WithSettled(ctx context.Context, s Settled) context.Context {
	return context.WithValue(ctx, settledKey{}, s)
}

// index is one reading of a directory.
type index struct {
	Settled               // the promise at the start of the reading
	done    chan struct{} // closed once names and err are set
	names   []string
	err     error
}

// indexes holds the last index of each directory.
type indexes struct {
	mu    sync.Mutex // guards byDir, and the names of an index until it is done
	byDir map[string]*index
}

// get returns a directory's index of the promise's version, other than outdated. A reading goes on when ctx
// ends, so a caller with a short timeout finds the result at a later attempt.
func (x *indexes) get(ctx context.Context, dir string, s Settled, outdated *index, read func(context.Context) ([]string, error)) (*index, error) {
	x.mu.Lock()
	i := x.byDir[dir]
	if i == nil || i == outdated || i.Version != s.Version {
		i = &index{Settled: s, done: make(chan struct{})}
		x.byDir[dir] = i
		go func() {
			names, err := read(context.WithoutCancel(ctx))
			x.finish(dir, i, names, err)
		}()
	}
	x.mu.Unlock()
	select {
	case <-i.done:
		return i, i.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (x *indexes) finish(dir string, i *index, names []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i.names = names
	i.err = err
	close(i.done)
	if x.byDir[dir] != i {
		return
	}
	if len(names) < indexNamesMin {
		delete(x.byDir, dir)
		return
	}
	room := max(indexNamesMax-len(names), 0)
	for otherDir, other := range x.byDir {
		switch {
		case other == i:
		case len(other.names) > room:
			delete(x.byDir, otherDir)
		default:
			room -= len(other.names)
		}
	}
	done := i.done // the timer must not keep a replaced index in memory
	time.AfterFunc(indexLife, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if kept := x.byDir[dir]; kept != nil && kept.done == done {
			delete(x.byDir, dir)
		}
	})
}
