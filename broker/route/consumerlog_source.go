package route

import (
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// A ConsumerLog is how all consumers of this node read one stream. Its source is the replica from which it
// reads, on this node or on another. This file changes the source. Unless they say otherwise, its
// methods need consumerLogs.mu.

// search is what a ConsumerLog knows about its possible sources.
type search struct {
	// attempt is the node that was asked to become the source, or "". The present source serves until it answers.
	attempt         string
	attempted       time.Time
	failures        map[string]time.Time
	stale           map[string]chunk.Offset // how far those have committed whose last failure was to be stale
	floor           chunk.Offset            // the highest of its Readers' floors; see consumerlog_floor.go
	cleared         time.Time               // when clearFailures last emptied failures
	sourcelessSince time.Time               // when the last source went, or the ConsumerLog was opened
	behindSince     time.Time               // since when the source lags behind its leader, or zero
	recovered       chunk.Epoch             // the epoch of the last forced recovery that the catalog showed
	timer           *time.Timer             // of the next review, or nil
}

const (
	// attemptTimeout is how long a node may take to answer the request to announce a stream's commits.
	attemptTimeout = time.Second
	// leaveWithin is how long a ConsumerLog may try to leave a source that is behind, before it counts as stuck.
	leaveWithin = 3 * attemptTimeout
)

// review takes the next step towards the best source: the nearest replica that votes and does not lag
// (see rank). It may be called at any time. It runs every second, and after events such as a failure.
//
// The local replica becomes the source at once. Another node is first asked to announce the stream's
// commits, which is an attempt, and becomes the source with its first answer (heard). The ConsumerLog's
// state follows from its source and its attempt:
//
//	state       source         attempt   review
//	settled     local, sound   ended     does nothing more, because no source is better
//	reading     any other      none      begins an attempt if a replica has a better rank
//	switching   still serves   pending   fails the attempt after attemptTimeout
//	searching   none           maybe     tries one replica after another, and gives up in the end
//
// A ConsumerLog begins by searching, and returns to that when its source fails or is no longer usable. A
// replica that has failed is shunned for a while (shunFor): it is asked only if there is no source,
// and then last. Giving up sends the consumers to other nodes, but does not end the search. While
// the ConsumerLog has users it goes on, and a new source clears the error.
//
// A source that lags behind its leader is kept until a better one answers, because it still serves
// the older messages. If none does, Stuck reports that.
func (r *ConsumerLog) review() {
	stream, ok := r.all.config.Catalog.View().Incarnation(r.stream)
	if !ok {
		r.giveUp(ErrStreamMissing)
		return
	}
	r.followRecovery(stream)
	s := r.source.Load()
	open, _ := r.all.config.Replicas.Replica(r.stream)
	own, _ := stream.Replica(protocol.NodeID(r.all.config.Node))
	if settled := s.isLocal() && s.replica == open && isSound(own, stream, r.all.behind) && r.mayRead(open, stream); settled {
		// Thousands of ConsumerLogs may be in this state, so they skip the list of candidates.
		r.endAttempt()
		r.search.behindSince = time.Time{}
		return
	}
	list := r.candidates(stream)
	now := time.Now()
	_, usable := findCandidate(list, r.Source())
	closed := s.isLocal() && s.replica != open // the node may have opened its replica anew
	if !usable || closed {
		r.dropSource()
	}
	r.tryBetterSource(list, now)
	if fellBehind := r.noteLag(list, now); fellBehind && r.search.clearFailures(now) {
		r.review() // to ask the shunned replicas; clearFailures won't report true again in that call
		return
	}
	searching := r.source.Load() == nil
	if searching {
		r.giveUpIfDue(stream, now)
	}
	if searching || r.search.attempt != "" {
		r.reviewSoon()
	}
}

// tryBetterSource fails an overdue attempt, and turns to a better replica if there is one. Only one
// attempt runs at a time, but the local replica need not wait for it.
func (r *ConsumerLog) tryBetterSource(list []candidate, now time.Time) {
	if node := r.search.attempt; node != "" && now.Sub(r.search.attempted) >= attemptTimeout {
		r.noteFailure(node)
	}
	if node := pick(list, r.search.failures, r.Source(), now); node == r.all.config.Node {
		r.adoptLocal()
	} else if node != "" && r.search.attempt == "" {
		r.search.attempt = node
		r.search.attempted = now
		r.all.upstream(node).watch(r.stream, true)
	}
}

// noteLag records since when the source lags behind its leader. It reports whether that has just begun.
func (r *ConsumerLog) noteLag(list []candidate, now time.Time) (fellBehind bool) {
	if c, _ := findCandidate(list, r.Source()); !c.behind {
		r.search.behindSince = time.Time{}
	} else if r.search.behindSince.IsZero() {
		r.search.behindSince = now
		return true
	}
	return false
}

// giveUpIfDue gives up for a ConsumerLog without a source. It waits for RequestTimeout, because a replica
// may come back, unless this node has no replica and can't get chunks from another node.
func (r *ConsumerLog) giveUpIfDue(stream *catalog.Stream, now time.Time) {
	config := &r.all.config
	switch {
	case config.Peers == nil && !stream.HasReplica(protocol.NodeID(config.Node)):
		r.giveUp(ErrNoReplica)
	case now.Sub(r.search.sourcelessSince) >= config.RequestTimeout:
		r.giveUp(ErrUnavailable)
	}
}

// reviewSoon schedules one more review, because no event marks the timeout of an attempt, or the
// time at which a failed replica may be asked again.
func (r *ConsumerLog) reviewSoon() {
	if r.search.timer != nil {
		return
	}
	r.search.timer = r.all.after(retryPause, func() {
		r.search.timer = nil
		if r.users > 0 {
			r.review()
		}
	})
}

// clearFailures lets a ConsumerLog whose source is behind retry the replicas that have failed recently, because it would
// otherwise count as stuck although they may be back. It does so at most once in shunFor, so that a replica which
// keeps failing can't make the ConsumerLog flap. It reports whether it has cleared any failure.
func (s *search) clearFailures(now time.Time) bool {
	if len(s.failures) == 0 || now.Sub(s.cleared) < shunFor {
		return false
	}
	clear(s.failures)
	s.cleared = now
	return true
}

func (r *ConsumerLog) candidates(stream *catalog.Stream) []candidate {
	config := &r.all.config
	s := r.source.Load()
	return candidatesOf(config.Catalog.View(), stream, config.Node, r.all.behind, func(node string) bool {
		if node != config.Node {
			return config.Peers != nil && config.Catalog.Up(node)
		}
		replica, open := config.Replicas.Replica(r.stream)
		open = open && r.mayRead(replica, stream)
		if !open || s == nil || s.isLocal() {
			return open
		}
		commit, _ := replica.Committed()
		return commit > 0 // a replica that was just opened knows no commit
	})
}

// remoteCandidates returns the other nodes from which chunks may be fetched.
func (r *ConsumerLog) remoteCandidates() []candidate {
	stream, ok := r.all.config.Catalog.View().Incarnation(r.stream)
	if !ok {
		return nil
	}
	return slices.DeleteFunc(r.candidates(stream), func(c candidate) bool { return c.node == r.all.config.Node })
}

// followRecovery reacts to a forced recovery, which continues a stream from one surviving replica and may discard
// committed messages. The fetched blocks and the known commit may include such messages, so it drops both. It also
// ends the ConsumerLog's Readers, which may be past the new end, unless they read the surviving replica on this node.
func (r *ConsumerLog) followRecovery(stream *catalog.Stream) {
	if stream.Recovered == r.search.recovered {
		return
	}
	r.search.recovered = stream.Recovered
	r.search.floor = 0
	if own, _ := stream.Replica(protocol.NodeID(r.all.config.Node)); !own.Voter || !r.source.Load().isLocal() {
		r.endAttempt()
		r.dropSource()
		r.resets.Add(1)
	}
	r.dropBlocks()
	r.next.Store(0)
	r.last.Store(0)
	r.all.later = append(r.all.later, r.notify)
}

func (r *ConsumerLog) adoptLocal() {
	if replica, open := r.all.config.Replicas.Replica(r.stream); open {
		r.endAttempt()
		r.adopt(&source{node: r.all.config.Node, replica: replica, unwatch: replica.Watch(r.notify)})
	}
}

// follows reports whether a node is the source, or was asked to be.
func (r *ConsumerLog) follows(node string) bool {
	return node == r.search.attempt || node == r.Source()
}

// heard takes the progress of a node that the ConsumerLog follows.
func (r *ConsumerLog) heard(node string, p progress) {
	if node == r.search.attempt && r.decline(node, p) {
		return
	}
	r.advance(p.last, p.next) // first, because a new source lets consumers start
	if node == r.search.attempt {
		r.search.attempt = ""
		r.adopt(&source{node: node, unwatch: func() { r.all.upstream(node).watch(r.stream, false) }})
		r.review()
	}
}

func (r *ConsumerLog) adopt(s *source) {
	r.replaceSource(s)
	r.err = nil
	r.found.Announce()
	r.all.later = append(r.all.later, r.notify)
}

func (r *ConsumerLog) dropSource() {
	if r.source.Load() != nil {
		r.replaceSource(nil)
		r.search.sourcelessSince = time.Now()
	}
}

func (r *ConsumerLog) replaceSource(s *source) {
	old := r.source.Load()
	keepCommit := func() {
		if old.isLocal() {
			_, next := old.replica.Committed()
			r.next.Store(max(r.next.Load(), uint64(next)))
		}
	}
	keepCommit() // keeps the ConsumerLog's commit from falling if the new source lags
	r.source.Store(s)
	keepCommit() // again, because Readers may have read further in the old source meanwhile
	if old != nil {
		old.unwatch()
	}
}

func (r *ConsumerLog) endAttempt() {
	if node := r.search.attempt; node != "" {
		r.search.attempt = ""
		r.all.upstream(node).watch(r.stream, false)
	}
}

func (r *ConsumerLog) stopSearch() {
	r.endAttempt()
	if r.search.timer != nil {
		r.search.timer.Stop()
	}
}

// fail leaves a node, if the ConsumerLog follows it.
func (r *ConsumerLog) fail(node string) {
	if r.follows(node) {
		r.noteFailure(node)
		r.review()
	}
}

func (r *ConsumerLog) noteFailure(node string) {
	if r.search.failures == nil {
		r.search.failures = map[string]time.Time{}
	}
	r.search.failures[node] = time.Now()
	delete(r.search.stale, node)
	switch node {
	case r.search.attempt:
		r.endAttempt()
	case r.Source():
		r.dropSource()
	}
}

// failOver reports whether another node may have what the local replica could not give. Corrupt chunks
// and a failing bucket concern only the Readers that meet them, so the replica stays the source.
// failOver takes the lock.
func (r *ConsumerLog) failOver(local *source, cause error) bool {
	r.all.mu.Lock()
	defer r.all.unlock()
	switch {
	case r.users == 0, r.source.Load() != local:
		return true
	case len(r.remoteCandidates()) == 0:
		return false
	case !errors.Is(cause, segstore.ErrDamaged) && !errors.Is(cause, segstore.ErrHistory):
		r.fail(local.node)
	}
	return true
}

// giveUp tells the consumers that the ConsumerLog can't serve them.
func (r *ConsumerLog) giveUp(cause error) {
	if r.err == nil && r.all.config.ConsumerLogFailed != nil {
		go r.all.config.ConsumerLogFailed(r.stream)
	}
	r.err = cause
	r.found.Announce()
}

// Stuck reports whether the source is behind, and the ConsumerLog finds no better one. It takes the lock.
func (r *ConsumerLog) Stuck() bool {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	return !r.search.behindSince.IsZero() && (r.search.attempt == "" || time.Since(r.search.behindSince) >= leaveWithin)
}
