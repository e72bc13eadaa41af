package route

import (
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// jumpDeleted moves a position that lies among deleted messages to the stream's start. That only saves reading them,
// because readers drop them by Start.Deleted. So it needs no leader, and keeps the position if no replica answers.
func (r *Router) jumpDeleted(w *wait.Waiter, consumerLog *ConsumerLog, stream *catalog.Stream, spec segstore.Spec) segstore.Spec {
	start := stream.Start()
	byOffset := spec.Kind == segstore.AtOffset && spec.Offset < start.Before
	byTime := spec.Kind == segstore.AtTimestamp && spec.Timestamp <= start.Newest
	if early := spec.Kind == segstore.First || byOffset || byTime; !early || start.Before == 0 {
		return spec
	}
	targets := r.remotes(w, stream)
	if s := consumerLog.source.Load(); s.isLocal() {
		targets = []Target{{Stream: stream, router: r, replica: s.replica, waiter: w}}
	}
	for i := range targets {
		first, err := targets[i].Resolve(segstore.Spec{Kind: segstore.First})
		if err != nil {
			continue
		}
		asked := max(first, spec.Offset)
		if to, err := targets[i].SkipDeleted(asked); err == nil && to > asked {
			return segstore.Spec{Kind: segstore.AtOffset, Offset: to}
		}
		break
	}
	return spec
}

// SkipDeleted asks a replica for the first offset from a given one on that is not deleted. A local replica needs no
// leader for that, and answers at most with its own end.
func (t *Target) SkipDeleted(offset chunk.Offset) (chunk.Offset, error) {
	return t.Stream.SkipDeleted(offset, func(at chunk.Timestamp) (chunk.Offset, error) {
		spec := segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: at}
		if t.peer != nil {
			return t.Resolve(spec)
		}
		found, err := resolve(t.replica, spec)
		_, end := t.replica.Committed()
		return min(found, end), err
	})
}

// Readable is Bounds without the deleted messages. A chunk that begins with some counts from its first other one.
func (t *Target) Readable() (Bounds, error) {
	bounds, err := t.Bounds()
	if err != nil || bounds.First < 0 {
		return bounds, err
	}
	first, err := t.SkipDeleted(chunk.Offset(bounds.First))
	if int64(first) >= bounds.Next {
		return Bounds{First: -1, Last: -1, Next: bounds.Next}, err
	}
	return Bounds{First: int64(first), Last: max(int64(first), bounds.Last), Next: bounds.Next}, err
}

// ResolveReadable is Resolve for a reader, which never starts at a deleted message.
func (t *Target) ResolveReadable(spec segstore.Spec) (chunk.Offset, error) {
	offset, err := t.Resolve(spec)
	if err != nil {
		return 0, err
	}
	return t.SkipDeleted(offset)
}
