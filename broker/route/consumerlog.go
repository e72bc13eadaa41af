package route

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// Log is a stream's committed chunks. Replica and ConsumerLog implement it.
type Log interface {
	// Committed returns the last committed chunk and the offset after its records.
	Committed() (chunk.LSN, chunk.Offset)
	// Attach opens a reader.
	Attach(segstore.Spec) (*segstore.Reader, error)
}

// ConsumerLog is how the consumers of one node read one stream. It has one source at a time: the replica on
// this node, or one on another node. Its Readers go on at their offsets when the source changes.
//
//	Reader → cursor ┬ the local replica's Reader
//	                └ block ← upstream ═ MethodRead ═════▶ Server.Read → Replica
//	   ConsumerLog ←───────────────────═ methodAdvanced ═ subscriber ←─┘
//
// consumerlog_source.go chooses the source, relayed_fetch.go fetches blocks of chunks, relayed_memory.go bounds
// them, and relayed_serve.go is the other node's end. Any goroutine may use a ConsumerLog. None of its
// methods waits for another node.
type ConsumerLog struct {
	all    *consumerLogs
	stream chunk.Incarnation

	source atomic.Pointer[source] // nil while there is none
	// next is the highest committed offset that any source but the present local one has shown. last is the base
	// offset of the chunk before it. Only `stream recover`, which may give up committed messages, lowers them.
	next, last atomic.Uint64
	resets     atomic.Uint64 // counts the recoveries that have ended its Readers
	watchers   atomic.Pointer[[]*func()]

	// Guarded by all.mu.
	users  int
	err    error          // why it has given up, until it has a source again
	found  wait.Broadcast // announces a source, or err
	search search
	blocks blockList
}

// source is the replica that a ConsumerLog follows.
type source struct {
	node    string
	replica Replica // nil on another node
	unwatch func()
}

func (s *source) isLocal() bool { return s != nil && s.replica != nil }

// errRecovered ends the Readers of a stream that an operator has continued from an older state.
var errRecovered = fmt.Errorf("%w: it was recovered, and may have lost messages", ErrUnavailable)

// OpenConsumerLog returns the ConsumerLog of a stream, once that has a source. It waits at most for the timeout. The
// caller must release it.
//
// Errors: ErrStreamMissing, ErrUnavailable, or ErrNoReplica on a node that has neither a replica nor peers.
func (r *Router) OpenConsumerLog(w *wait.Waiter, vhost, name string, timeout time.Duration) (*ConsumerLog, error) {
	stream, ok := r.config.Catalog.View().Stream(vhost, name)
	switch {
	case !ok:
		return nil, r.Missing()
	case stream.Restoring():
		return nil, ErrUnavailable
	}
	consumerLog := r.consumerLogs.open(stream)
	if err := consumerLog.awaitSource(w, timeout); err != nil {
		consumerLog.Release()
		return nil, err
	}
	return consumerLog, nil
}

func (r *ConsumerLog) awaitSource(w *wait.Waiter, timeout time.Duration) error {
	for until := time.Now().Add(timeout); ; {
		found := r.found.Next()
		if r.source.Load() != nil {
			return nil
		}
		if err := r.Err(); err != nil && !errors.Is(err, ErrUnavailable) {
			return err
		}
		if r.all.config.Peers == nil {
			return ErrUnavailable // the local replica is being opened
		}
		if _, err := wait.For(w, found, time.After(time.Until(until))); err != nil {
			return ErrUnavailable
		}
	}
}

// Release ends one use of the ConsumerLog. After the last, its Readers get nothing more from other nodes.
func (r *ConsumerLog) Release() {
	r.all.mu.Lock()
	defer r.all.unlock()
	r.users--
	if r.users == 0 {
		delete(r.all.byStream, r.stream)
		r.stopSearch()
		r.dropSource()
		r.dropBlocks()
	}
}

// Err returns why the ConsumerLog has given up, or nil. Its consumers must then try another node.
func (r *ConsumerLog) Err() error {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	return r.err
}

// Source names the node whose replica the ConsumerLog reads, or is empty while it looks for one.
func (r *ConsumerLog) Source() string {
	if s := r.source.Load(); s != nil {
		return s.node
	}
	return ""
}

// Committed implements Log. The LSN is 0 unless the source is local; the ConsumerLog's Readers don't need it.
func (r *ConsumerLog) Committed() (chunk.LSN, chunk.Offset) {
	if s := r.source.Load(); s.isLocal() {
		return s.replica.Committed()
	}
	return 0, chunk.Offset(r.next.Load())
}

// Count returns the number of records between two offsets. It may read from the disk. Without a
// local source it knows only the offset gaps that the catalog lists.
func (r *ConsumerLog) Count(from, to chunk.Offset) uint64 {
	if s := r.source.Load(); s.isLocal() {
		return s.replica.Count(from, to)
	}
	stream, ok := r.all.config.Catalog.View().Incarnation(r.stream)
	if !ok || from >= to {
		return 0
	}
	return uint64(to-from) - stream.Gaps.Between(from, to)
}

// Watch calls wake whenever a Reader at the end may get more chunks. wake must not block. A caller that sets a
// Reader's own Wake callback must call Watch too: when many Readers wait, the ConsumerLog calls only its watchers, and
// skips the Readers' callbacks.
func (r *ConsumerLog) Watch(wake func()) (cancel func()) {
	change := func(edit func([]*func()) []*func()) {
		r.all.mu.Lock()
		defer r.all.mu.Unlock()
		r.watchers.Store(new(edit(slices.Clone(*r.watchers.Load()))))
	}
	change(func(list []*func()) []*func() { return append(list, &wake) })
	return func() {
		change(func(list []*func()) []*func() {
			return slices.DeleteFunc(list, func(w *func()) bool { return w == &wake })
		})
	}
}

// notify takes no lock, because the local replica's event loop calls it.
func (r *ConsumerLog) notify() {
	for _, wake := range *r.watchers.Load() {
		(*wake)()
	}
}

// Attach opens a Reader at a position. It never waits for another node, so it can't look up a timestamp there.
// Callers therefore first resolve the position to an offset with Router.FindStart. If no node could resolve a
// timestamp, spec.Offset is a lower bound, and the Reader skips older chunks from there on.
func (r *ConsumerLog) Attach(spec segstore.Spec) (*segstore.Reader, error) {
	c := &cursor{consumerLog: r, resets: r.resets.Load()}
	s := r.source.Load()
	if s.isLocal() {
		switch reader, err := c.attach(s, spec); {
		case reader != nil, err != nil && !r.failOver(s, err):
			return reader, err
		case spec.Kind == segstore.AtOffset:
		case errors.Is(err, segstore.ErrDamaged):
			return nil, err
		default:
			return nil, errors.Join(ErrUnavailable, err) // the next source can tell
		}
	}
	_, next := r.Committed()
	next = max(next, chunk.Offset(r.next.Load()))
	switch {
	case spec.Kind == segstore.AtOffset:
		c.moveTo(min(spec.Offset, next))
	case spec.Kind == segstore.AtTimestamp && spec.Offset > 0:
		c.moveTo(spec.Offset)
		reader := segstore.NewReader(c, c.at)
		reader.SkipOlder(spec.Timestamp)
		return reader, nil
	case s == nil, spec.Kind == segstore.AtTimestamp:
		return nil, ErrUnavailable
	case spec.Kind == segstore.Last:
		c.moveTo(chunk.Offset(r.last.Load()))
	case spec.Kind == segstore.Next:
		c.moveTo(next)
	}
	return segstore.NewReader(c, c.at), nil
}
