package route

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// Bounds is the range of a stream's committed messages. First and Last are the base offsets of its
// first and last chunk, or -1 if it has none. Next is the offset after the last record it ever had.
type Bounds struct{ First, Last, Next int64 }

// boundsOf returns the bounds of a local replica. It fails with ErrUnavailable if no message is
// known to be committed although there may be some.
func boundsOf(replica Replica) (Bounds, error) {
	first, err := startOffset(replica, segstore.Spec{Kind: segstore.First})
	if err != nil {
		return Bounds{}, err
	}
	last, err := startOffset(replica, segstore.Spec{Kind: segstore.Last})
	if err != nil {
		return Bounds{}, err
	}
	commit, next := replica.Committed() // read last, so that it covers the chunks found
	if first < next {
		return Bounds{int64(first), int64(last), int64(next)}, nil
	}
	end, err := replica.Attach(segstore.Spec{Kind: segstore.Next})
	if err != nil {
		return Bounds{}, err
	}
	defer end.Close()
	if commit == 0 || end.LSN() > commit+1 { // a stream begins with a chunk without messages from its leader
		return Bounds{}, ErrUnavailable
	}
	return Bounds{-1, -1, int64(next)}, nil
}

func resolve(replica Replica, spec segstore.Spec) (chunk.Offset, error) {
	offset, err := startOffset(replica, spec)
	switch {
	case errors.Is(err, segstore.ErrHistory):
		err = errors.Join(ErrUnavailable, err)
	case err != nil && !errors.Is(err, ErrUnavailable):
		err = errors.Join(ErrNoOffset, err)
	}
	return offset, err
}

// searchWait bounds the search for a time in the bucket. It stays below the timeout of the node that asks.
const searchWait = 5 * time.Second

// startOffset opens a reader to see where it starts.
func startOffset(replica Replica, spec segstore.Spec) (chunk.Offset, error) {
	reader, err := replica.Attach(spec)
	if errors.Is(err, replication.ErrUnavailable) {
		return 0, errors.Join(ErrUnavailable, err) // it is being opened
	}
	if err != nil {
		return 0, err
	}
	defer reader.Close()
	if !reader.InHistory() {
		return reader.Offset(), nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), searchWait)
	defer cancel()
	reader.Done = ctx.Done()
	commit, _ := replica.Committed()
	return reader.Start(commit)
}

// Start is where a subscription starts.
type Start struct {
	// Trims means that the node drops the messages before Requested, because the client does not know that offset.
	Trims bool
	Spec  segstore.Spec
	Ahead bool         // the source (the replica that consumers read) has not reached Spec or floor yet
	floor chunk.Offset // see consumerlog_floor.go
	// resets is the ConsumerLog's count of recoveries when the floor was set.
	resets uint64
	// Deleted is the stream's start when the subscription began. Spec usually lies at or after it, but the chunk there
	// may begin with deleted messages, which the reader must drop.
	Deleted catalog.Trim
	// Requested is the offset that a stream client has asked for, or 0. Spec may name the start of its chunk.
	Requested chunk.Offset

	// State that Start.Attach keeps between calls.
	search diskSearch[*segstore.Reader]
	tried  sourceEnd // where the last search began
}

// FindStart finds the position that a subscriber asks for. It fails with ErrUnavailable if no node
// can tell at the moment.
//
// The source may lag, and the end of its log then looks like the end of the stream. A reader
// that asks for offset 1950 could start at 1000, and one that asks for "next" would get everything
// that the source still lacks. So unless the local replica holds the position, FindStart asks other
// nodes. The subscription then waits until Start.Attach returns a Reader.
func (r *Router) FindStart(w *wait.Waiter, consumerLog *ConsumerLog, spec segstore.Spec) (Start, error) {
	stream, ok := r.config.Catalog.View().Incarnation(consumerLog.stream)
	if !ok {
		return Start{Spec: spec}, ErrStreamMissing
	}
	floor, err := r.findFloor(w, stream)
	if err != nil {
		return Start{Spec: spec}, err
	}
	start, err := r.findStart(w, consumerLog, stream, r.jumpDeleted(w, consumerLog, stream, spec), floor)
	start.Deleted = stream.Start()
	start.SetFloor(consumerLog, floor)
	if isRelative := start.Spec.Kind == segstore.Last || start.Spec.Kind == segstore.Next; isRelative && start.Ahead {
		return start, ErrUnavailable // the source has just changed, and only an offset or a time can be awaited
	}
	return start, err
}

func (r *Router) findStart(w *wait.Waiter, consumerLog *ConsumerLog, stream *catalog.Stream, spec segstore.Spec, floor chunk.Offset) (Start, error) {
	here := Start{Spec: spec}
	_, searched := consumerLog.Committed()
	local := consumerLog.source.Load().isLocal() && searched >= floor
	var searchErr error
	switch {
	case r.config.Peers == nil, local && r.leads(stream):
		return here, nil
	case local:
		var held bool
		if held, searchErr = holds(consumerLog, spec); held { // after an error, another node may know the position
			return here, nil
		}
	}
	offset, err := r.remoteStart(w, stream, spec)
	_, next := consumerLog.Committed()
	switch {
	case err == nil:
		return Start{Spec: segstore.Spec{Kind: segstore.AtOffset, Offset: offset}, Ahead: offset > next}, nil
	case spec.Kind == segstore.AtOffset:
		return Start{Spec: spec, Ahead: true}, nil
	case local && spec.Kind == segstore.AtTimestamp:
		if searchErr == nil {
			spec.Offset = searched // all earlier chunks are older, so the reader searches on from here
		}
		return Start{Spec: spec, Ahead: true}, nil
	case local && spec.Kind == segstore.Last:
		return here, nil // without a majority, readers get the last chunk that is known here
	}
	return here, err // "next" is refused, since only the leader knows it
}

// reached reports whether a subscription can stop waiting for its position. It also returns true if the search meets
// a corrupt chunk, or fails while the stream is read from another node. The caller then tries to open the reader,
// which reports any error.
func reached(consumerLog *ConsumerLog, spec segstore.Spec) bool {
	ok, err := holds(consumerLog, spec)
	return ok || errors.Is(err, segstore.ErrDamaged) || err != nil && !consumerLog.source.Load().isLocal()
}

// holds reports whether a position is in the committed part of a log, on which all replicas agree.
func holds(log Log, spec segstore.Spec) (bool, error) {
	commit, next := log.Committed()
	switch spec.Kind {
	case segstore.First:
		return true, nil
	case segstore.AtOffset:
		return spec.Offset < next, nil
	case segstore.AtTimestamp:
		reader, err := log.Attach(spec)
		if err != nil {
			return false, err
		}
		defer reader.Close()
		return !reader.CaughtUp(commit) && reader.Offset() < next, nil
	}
	return false, nil
}

// remoteStart asks other nodes for a position, the leader first. The result is never beyond what
// is committed.
func (r *Router) remoteStart(w *wait.Waiter, stream *catalog.Stream, spec segstore.Spec) (chunk.Offset, error) {
	var last error = ErrUnavailable
	for _, target := range r.remotes(w, stream) {
		bounds, err := target.Bounds()
		offset := chunk.Offset(bounds.Next)
		switch {
		case err != nil, bounds.First < 0:
		case spec.Kind == segstore.First:
			offset = chunk.Offset(bounds.First)
		case spec.Kind == segstore.AtOffset:
			offset = max(min(offset, spec.Offset), chunk.Offset(bounds.First))
		case spec.Kind == segstore.Last:
			offset = chunk.Offset(bounds.Last)
		case spec.Kind == segstore.AtTimestamp:
			var at chunk.Offset
			at, err = target.Resolve(spec)
			offset = min(offset, at)
		}
		if follows := target.peer.node != string(stream.Leader.Node); err == nil && follows && mayLieBeyond(spec, offset, chunk.Offset(bounds.Next)) {
			offset, err = target.Resolve(spec) // it may reach the leader although this node does not
		}
		if err == nil {
			return offset, nil
		}
		last = err
	}
	return 0, errors.Join(ErrUnavailable, last)
}

var errFollowersEnd = fmt.Errorf("%w: only the leader knows where the stream ends", ErrUnavailable)

// resolveHere searches this node's replica. A follower may lag without knowing it, so it asks the
// leader before it answers with its own end.
func (r *Router) resolveHere(w *wait.Waiter, i chunk.Incarnation, replica Replica, spec segstore.Spec) (chunk.Offset, error) {
	_, end := replica.Committed()
	offset, err := resolve(replica, spec)
	stream, ok := r.config.Catalog.View().Incarnation(i)
	if err != nil || !ok || r.config.Peers == nil || r.leads(stream) || !mayLieBeyond(spec, offset, end) {
		return offset, err
	}
	leader, err := r.Leader(w, stream.VHost, stream.Name)
	if err != nil || !r.config.Catalog.Up(string(stream.Leader.Node)) {
		return 0, errFollowersEnd
	}
	bounds, err := leader.Bounds()
	next := chunk.Offset(bounds.Next)
	if known := spec.Kind == segstore.Next || next == end; err != nil || !known {
		return 0, errFollowersEnd
	}
	return next, nil
}

// mayLieBeyond reports whether a search has stopped at found only because the replica ends there.
func mayLieBeyond(spec segstore.Spec, found, end chunk.Offset) bool {
	switch spec.Kind {
	case segstore.First, segstore.Last:
		return false
	case segstore.AtOffset:
		return spec.Offset > end
	}
	return found >= end
}
