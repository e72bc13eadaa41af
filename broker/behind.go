package broker

import (
	"slices"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// SetBehind names the followers that Metadata must not offer. Consumers on this node's own such
// followers get a MetadataUpdate if they have read all that is here. The others go on reading, so
// the caller repeats the call while the list is not empty. The list must not change afterwards.
func (b *Broker) SetBehind(behind replication.Behind) {
	b.behind.Store(&behind)
	for _, stream := range behind.On(b.config.NodeName) {
		for _, uses := range b.users.of(stream) {
			uses.dropWaiting(stream)
		}
	}
}

// Behind returns the last list of SetBehind. The caller must not change it.
func (b *Broker) Behind() replication.Behind {
	if behind := b.behind.Load(); behind != nil {
		return *behind
	}
	return nil
}

// dropWaiting ends the subscriptions of a stream that wait for its replica.
func (us *streamUses) dropWaiting(stream chunk.Incarnation) {
	for _, use := range us.all() {
		if use.stream.Incarnation == stream {
			waiting := us.out.waiting(use)
			us.drop(stream, selection{subscription: func(sub *subscription) bool { return slices.Contains(waiting, sub) }})
		}
	}
}

// waiting returns the subscriptions that have read all of the replica, or start beyond its end.
func (o *outbox) waiting(use *streamUse) (subs []*subscription) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, sub := range use.readers {
		if sub.phase == idle && (sub.caughtUp || sub.start.Ahead) {
			subs = append(subs, sub)
		}
	}
	return subs
}
