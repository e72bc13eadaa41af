package route

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// offsetCommitsMax bounds the unanswered offset commits to one node. Each waits for a sync, and with framesMax they must leave
// room on the link for the metadata's requests.
const offsetCommitsMax = 256

// Outcome waits for the end of an operation. Call it once.
type Outcome func() error

// Settled returns the Outcome of an operation that has ended.
func Settled(err error) Outcome { return func() error { return err } }

// IsLocal reports whether the replica is on this node.
func (t *Target) IsLocal() bool { return t.peer == nil }

// BeginOffsetCommit stores an offset with its metadata. Its outcome is nil only when a majority has synced them (rule F11 in
// replication/PROTOCOL.md). It does not wait for a local leader, so one goroutine can let many offset commits share a sync.
//
// After replication.ErrOvertaken nothing is stored. The caller should repeat the offset commit at once if it still wants it.
func (t *Target) BeginOffsetCommit(consumerName string, offset chunk.Offset, metadata string) Outcome {
	if err := t.awaitOwnStore(consumerName); err != nil {
		return Settled(err)
	}
	if !t.IsLocal() {
		return Settled(t.commitOffsetAtPeer(offsetCommitRequest{
			stream: t.Stream.Incarnation, epoch: t.Stream.Epoch, offset: offset, consumerName: consumerName, metadata: metadata,
		}))
	}
	done := make(chan error, 1)
	t.replica.CommitOffset(t.Stream.Epoch, consumerName, offset, metadata, func(err error) { done <- err })
	deadline := time.Now().Add(t.router.config.RequestTimeout)
	return func() error { return t.router.awaitUntil(deadline, done, t.waiter.Closed) }
}

func (t *Target) commitOffsetAtPeer(c offsetCommitRequest) error {
	if err := t.peer.reserveOffsetCommit(t.waiter); err != nil {
		return err
	}
	defer func() { <-t.peer.offsetCommits }()
	if t.router.config.Catalog.View().Agreed() >= catalog.Release011 {
		return t.peer.commitOffsetInOrder(t.waiter, c)
	}
	_, err := t.peer.call(t.waiter, methodOffsetCommit, c.append(nil))
	return err
}

// commitOffsetInOrder sends an offset commit that can't replace a change that is made after this call has ended.
//
// A link can hold a request up for longer than its caller waits. Meanwhile the client may commit through another node,
// or its partition may go to another member. So the request names the last position that this node has heard from the
// leader's node, and the leader refuses it if the name has changed since. Each answer brings a new position.
func (p *peer) commitOffsetInOrder(w *wait.Waiter, c offsetCommitRequest) error {
	known := p.position.ofLink.Load()
	receipt, err := p.query(w, methodOffsetCommitInOrder, c.append(appendU64(nil, known.Load())), decodeOffsetCommitReceipt)
	if err != nil {
		return err
	}
	for old := known.Load(); old < receipt.position && !known.CompareAndSwap(old, receipt.position); {
		old = known.Load()
	}
	if !receipt.stored {
		return replication.ErrOvertaken
	}
	return nil
}

// knownPosition is the highest replication.Replica.StoreClock that a node has sent. Positions begin again when that node
// restarts, so each link has its own, and a late answer can't raise the next link's.
type knownPosition struct{ ofLink atomic.Pointer[atomic.Uint64] }

func (k *knownPosition) forget() { k.ofLink.Store(new(atomic.Uint64)) }

func (s *Server) commitOffsetInOrder(body []byte, reply replyFunc) {
	known, c, err := decodeOrderedOffsetCommit(body)
	s.withLeader(c.stream, c.epoch, err, reply, func(replica Replica) {
		replica.CommitOffsetAfter(known, c.epoch, c.consumerName, c.offset, c.metadata, func(err error) {
			receipt := offsetCommitReceipt{stored: err == nil, position: replica.StoreClock()}
			if errors.Is(err, replication.ErrOvertaken) {
				err = nil
			}
			reply.with(receipt.append(nil), err)
		})
	})
}

func (p *peer) reserveOffsetCommit(w *wait.Waiter) error {
	select {
	case p.offsetCommits <- struct{}{}:
		return nil
	case <-time.After(p.timeout):
		return unreached(ErrPeerBusy)
	case <-w.Closed:
		return wait.ErrClosed
	}
}

// CommitOffsetPaced is an offset commit without metadata, and without waiting for a sync.
func (t *Target) CommitOffsetPaced(consumerName string, offset chunk.Offset) error {
	if !tracking.ReplacesStart(offset) { // any remembered start would overrule this offset, so it becomes the start too
		if err := t.StoreNow(tracking.StartName(consumerName), offset); err != nil {
			return err
		}
	}
	return t.StoreNow(consumerName, offset)
}

func (s *Server) commitOffset(body []byte, reply replyFunc) {
	c, err := decodeOffsetCommitRequest(body)
	s.withLeader(c.stream, c.epoch, err, reply, func(replica Replica) {
		replica.CommitOffset(c.epoch, c.consumerName, c.offset, c.metadata, func(err error) { reply.with(nil, err) })
	})
}

// OffsetCommit is a stored offset with the metadata that came with it.
type OffsetCommit struct {
	Offset   chunk.Offset
	Known    bool
	Metadata string
}

// QueryOffsetCommit is QueryOffset with the metadata. Two queries could return those of different offset commits.
func (t *Target) QueryOffsetCommit(consumerName string) (OffsetCommit, error) {
	if err := t.awaitOwnStore(consumerName); err != nil {
		return OffsetCommit{}, err
	}
	q := t.about(consumerName)
	if t.peer != nil {
		return t.peer.query(t.waiter, methodQueryOffsetCommit, q.append(nil), decodeOffsetCommit)
	}
	return t.awaitValue(func(answer func(OffsetCommit, error)) { t.router.queryOffsetCommitHere(t.replica, q, answer) })
}

func (s *Server) queryOffsetCommit(body []byte, reply replyFunc) {
	s.asLeader(body, reply, func(replica Replica, q nameQuery) {
		s.router.queryOffsetCommitHere(replica, q, func(c OffsetCommit, err error) { reply.with(c.append(nil), err) })
	})
}

func (r *Router) queryOffsetCommitHere(replica Replica, q nameQuery, answer func(OffsetCommit, error)) {
	replica.BeginQueryOffsetCommit(q.reference, func(stored tracking.StoredOffset, known bool, err error) {
		if err == nil && !known {
			r.misses.add(q)
		}
		answer(OffsetCommit{Offset: stored.Offset, Known: known, Metadata: stored.Metadata}, err)
	})
}
