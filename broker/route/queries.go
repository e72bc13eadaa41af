package route

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file has both ends of each query. A method of Target asks the local replica or calls the
// other node. There, a function of this table asks the replica and replies. These functions must
// not block, so some start a goroutine; the link's limit on requests bounds their number.
var queries = map[Method]func(s *Server, body []byte, reply replyFunc){
	methodSequence: (*Server).sequence,
	methodOffset:   (*Server).offset,
	methodBounds:   (*Server).bounds,
	methodResolve:  (*Server).resolve,
	methodInUse:    (*Server).inUse,

	methodStoreIfAbsent:       (*Server).storeIfAbsent,
	methodClaim:               (*Server).claim,
	methodResume:              (*Server).resume,
	methodResumeFrom:          (*Server).resumeFrom,
	methodPostponeZero:        (*Server).postponeZero,
	methodSubscribed:          (*Server).subscribed,
	methodOffsetCommit:        (*Server).commitOffset,
	methodOffsetCommitInOrder: (*Server).commitOffsetInOrder,
	methodFindTime:            (*Server).findTime,
	methodQueryOffsetCommit:   (*Server).queryOffsetCommit,
	methodEnd:                 (*Server).end,

	methodStreamsWithOffset: (*Server).streamsWithOffset,
}

// Sequence asks the leader for the last publishing id of a publisher name. It is 0 if there is none.
func (t *Target) Sequence(publisherName string) (uint64, error) {
	if t.peer != nil {
		sequence, _, err := t.askLeader(methodSequence, publisherName)
		return sequence, err
	}
	return t.awaitValue(func(answer func(uint64, error)) {
		t.replica.Sequence(publisherName, func(last uint64, known bool, err error) {
			if !known {
				last = 0
			}
			answer(last, err)
		})
	})
}

// Confirm waits until a quorum has confirmed that the leader still leads, and knows all commits.
//
// A deposed leader, or a new one before its first commit, would report an end that is too low, or "no offset" for a
// group that has one. Most clients then reset to the latest offset, and skip records in silence. A query for a
// sequence makes just this check (rule F3 in replication/PROTOCOL.md). A mirror lags by its nature, so it needs the check
// only if it is cleaned (C9).
func (t *Target) Confirm() error {
	name := "kafka" // a leader of release 0.10 wants a name, and no stream is cleaned while one runs
	switch {
	case t.peer == nil && t.replica.ConfirmsAlone():
		return nil
	case t.Stream.Cleaned():
		name = replication.NoPublisher
	case t.Stream.Mirrored():
		return nil
	}
	_, err := t.Sequence(name)
	return err
}

// awaitValue begins a call to the local replica, and waits for its answer.
func (t *Target) awaitValue[T any](begin func(answer func(T, error))) (none T, _ error) {
	var value T
	done := make(chan error, 1)
	begin(func(v T, err error) {
		value = v
		done <- err
	})
	if err := t.router.await(done, t.waiter.Closed); err != nil {
		return none, err // a late answer may still set value
	}
	return value, nil
}

func (r *Router) await(done <-chan error, closed <-chan struct{}) error {
	return r.awaitUntil(time.Now().Add(r.config.RequestTimeout), done, closed)
}

func (r *Router) awaitUntil(deadline time.Time, done <-chan error, closed <-chan struct{}) error {
	if len(done) > 0 {
		return <-done
	}
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()
	select {
	case err := <-done:
		return err
	case <-timeout.C:
		return ErrUnavailable
	case <-r.context.Done():
		return ErrUnavailable
	case <-closed:
		return wait.ErrClosed
	}
}

func (s *Server) sequence(body []byte, reply replyFunc) {
	s.asLeader(body, reply, func(replica Replica, q nameQuery) { replica.Sequence(q.reference, reply.known) })
}

// QueryOffset asks the leader for the offset that is stored under a consumer's name. If this node
// has yet to forward a store for that name, it waits for that first. The value may be
// tracking.AtStart, for a consumer that begins at offset 0.
func (t *Target) QueryOffset(consumerName string) (offset chunk.Offset, known bool, err error) {
	if err := t.awaitOwnStore(consumerName); err != nil {
		return 0, false, err
	}
	if t.peer == nil {
		return t.router.queryHere(t.replica, t.about(consumerName))
	}
	value, known, err := t.askLeader(methodOffset, consumerName)
	return chunk.Offset(value), known, err
}

func (t *Target) awaitOwnStore(consumerName string) error {
	config := &t.router.config
	if !t.router.offsets.await(t.Stream.Incarnation, consumerName, false, config.RequestTimeout, t.waiter.Closed) {
		return unreached(errPeerTimeout)
	}
	if now, ok := config.Catalog.View().Incarnation(t.Stream.Incarnation); !ok || now.Epoch != t.Stream.Epoch {
		return ErrUnavailable // that store may have gone to the next leader
	}
	return nil
}

func (s *Server) offset(body []byte, reply replyFunc) {
	s.asLeader(body, reply, func(replica Replica, q nameQuery) {
		go func() {
			offset, known, err := s.router.queryHere(replica, q)
			reply.known(uint64(offset), known, err)
		}()
	})
}

// StoreIfAbsent stores an offset under a consumer name unless that name already has one, and waits for the commit.
func (t *Target) StoreIfAbsent(consumerName string, value chunk.Offset) error {
	one := offsetUpdate{stream: t.Stream.Incarnation, epoch: t.Stream.Epoch, offset: value, consumerName: consumerName}
	if t.peer != nil {
		_, err := t.peer.call(t.waiter, methodStoreIfAbsent, one.append(nil))
		return err
	}
	done := make(chan error, 1)
	storeIfAbsent(t.replica, one, func(err error) { done <- err })
	return t.router.await(done, t.waiter.Closed)
}

func (s *Server) storeIfAbsent(body []byte, reply replyFunc) {
	list, err := decodeStored(body)
	if err != nil || len(list) != 1 {
		reply.with(nil, errMalformedRequest)
		return
	}
	s.withLeader(list[0].stream, list[0].epoch, nil, reply, func(replica Replica) {
		storeIfAbsent(replica, list[0], func(err error) { reply.with(nil, err) })
	})
}

func storeIfAbsent(replica Replica, one offsetUpdate, done func(error)) {
	change := replication.TrackingChange{Reference: one.consumerName, Offset: one.offset, New: true}
	replica.BeginChangeTracking([]replication.TrackingChange{change}, func(_ []string, err error) { done(err) })
}

// InUse asks the leader's node whether a publisher holds a reference.
func (t *Target) InUse(reference string) (bool, error) {
	if t.peer == nil {
		return t.router.holders.has(publisherKey{t.Stream.Incarnation, reference}), nil
	}
	_, inUse, err := t.askLeader(methodInUse, reference)
	return inUse, err
}

func (s *Server) inUse(body []byte, reply replyFunc) {
	s.asLeader(body, reply, func(_ Replica, q nameQuery) {
		reply.known(0, s.router.holders.has(publisherKey{q.stream, q.reference}), nil)
	})
}

// Bounds asks a replica for the range of its committed messages.
func (t *Target) Bounds() (Bounds, error) {
	if t.peer == nil {
		return boundsOf(t.replica)
	}
	return t.peer.query(t.waiter, methodBounds, appendU64(nil, uint64(t.Stream.Incarnation)), decodeBounds)
}

// ConfirmedBounds is Bounds after Confirm.
func (t *Target) ConfirmedBounds() (Bounds, error) {
	if err := t.Confirm(); err != nil {
		return Bounds{}, err
	}
	return t.Bounds()
}

// ConfirmedEnd returns the Next of ConfirmedBounds. It searches for no chunk, and takes one round trip in place of two.
func (t *Target) ConfirmedEnd() (chunk.Offset, error) {
	isOldPeer := t.peer != nil && t.router.config.Catalog.View().Agreed() < catalog.Release011
	switch {
	case t.Stream.Mirrored(), isOldPeer: // Confirm may pass a mirror that has not committed yet, which only Bounds notices
		bounds, err := t.ConfirmedBounds()
		return chunk.Offset(bounds.Next), err
	case t.peer != nil:
		q := t.about(replication.NoPublisher)
		return t.peer.query(t.waiter, methodEnd, q.append(nil), decodeU64[chunk.Offset])
	}
	if err := t.Confirm(); err != nil {
		return 0, err
	}
	return endOfLog(t.replica)
}

// ConfirmedEndAtOnce is ConfirmedEnd for a leader on this node that needs no other replica. It never waits.
func (r *Router) ConfirmedEndAtOnce(stream *catalog.Stream) (_ chunk.Offset, ok bool) {
	replica, ok := r.config.Replicas.Replica(stream.Incarnation)
	if !ok || !r.leads(stream) || stream.Restoring() || !replica.ConfirmsAlone() {
		return 0, false
	}
	end, err := endOfLog(replica)
	return end, err == nil
}

func endOfLog(replica Replica) (chunk.Offset, error) {
	if replica.Readiness() == replication.Incomplete {
		return 0, ErrUnavailable
	}
	_, end := replica.Committed()
	return end, nil
}

func (s *Server) end(body []byte, reply replyFunc) {
	s.asLeader(body, reply, func(replica Replica, _ nameQuery) {
		replica.Sequence(replication.NoPublisher, func(_ uint64, _ bool, unconfirmed error) {
			end, err := endOfLog(replica)
			reply.with(appendU64(nil, uint64(end)), cmp.Or(unconfirmed, err))
		})
	})
}

func (s *Server) bounds(body []byte, reply replyFunc) {
	stream, err := decodeU64[chunk.Incarnation](body)
	s.asReplica(stream, err, reply, func(replica Replica) {
		bounds, err := boundsOf(replica)
		reply.with(bounds.append(nil), err)
	})
}

// Resolve asks a replica at which offset a reader would start. It fails with ErrNoOffset if the
// replica can't find out, and with ErrUnavailable if a follower has not reached the position.
func (t *Target) Resolve(spec segstore.Spec) (chunk.Offset, error) {
	if t.peer == nil {
		return t.router.resolveHere(t.waiter, t.Stream.Incarnation, t.replica, spec)
	}
	q := resolution{t.Stream.Incarnation, spec}
	return t.peer.query(t.waiter, methodResolve, q.append(nil), decodeU64[chunk.Offset])
}

func (s *Server) resolve(body []byte, reply replyFunc) {
	q, err := decodeResolution(body)
	s.asReplica(q.stream, err, reply, func(replica Replica) {
		offset, err := s.router.resolveHere(&wait.Waiter{Gauge: new(atomic.Int64)}, q.stream, replica, q.spec)
		reply.with(appendU64(nil, uint64(offset)), err)
	})
}

// about returns the question to this leader about a reference.
func (t *Target) about(reference string) nameQuery {
	return nameQuery{stream: t.Stream.Incarnation, epoch: t.Stream.Epoch, reference: reference}
}

// askLeader sends a question about a reference to the leader's node, where asLeader receives it.
func (t *Target) askLeader(method Method, reference string) (value uint64, known bool, err error) {
	q := t.about(reference)
	body, err := t.peer.call(t.waiter, method, q.append(nil))
	if err != nil {
		return 0, false, err
	}
	return decodeKnown(body)
}

// asLeader is withLeader for a body that is a nameQuery.
func (s *Server) asLeader(body []byte, reply replyFunc, answer func(Replica, nameQuery)) {
	q, err := decodeQuestion(body)
	s.withLeader(q.stream, q.epoch, err, reply, func(replica Replica) { answer(replica, q) })
}

// withLeader calls answer if this node leads a stream in an epoch, and the request is not refused already. Otherwise it
// replies with an error.
func (s *Server) withLeader(stream chunk.Incarnation, epoch chunk.Epoch, refused error, reply replyFunc, answer func(Replica)) {
	replica, err := s.leader(stream, epoch)
	if err = cmp.Or(refused, err); err != nil {
		reply.with(nil, err)
		return
	}
	answer(replica)
}

// asReplica calls answer in a new goroutine, where it may read the disk. It replies with an error
// if the request was malformed or this node has no replica.
func (s *Server) asReplica(stream chunk.Incarnation, malformed error, reply replyFunc, answer func(Replica)) {
	replica, ok := s.router.config.Replicas.Replica(stream)
	if malformed != nil || !ok {
		reply.with(nil, cmp.Or(malformed, replication.ErrMissing))
		return
	}
	go answer(replica)
}
