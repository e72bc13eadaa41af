package replication

import (
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// CommitOffset stores an offset and its metadata for a client that waits (rule F11 in replication/PROTOCOL.md). It calls
// done once, from any goroutine: with nil when a committed chunk holds this value or a later one. Only the leader of
// the epoch takes it.
//
// After ErrReferenceLength, ErrMetadataLength, ErrMetadataFull and ErrStuck, nothing has changed. After ErrNotLeader,
// ErrUnavailable, ErrClosed or a *RefusedError, the value may or may not persist.
func (r *Replica) CommitOffset(epoch chunk.Epoch, consumerName string, offset chunk.Offset, metadata string, done func(error)) {
	r.CommitOffsetAfter(math.MaxUint64, epoch, consumerName, offset, metadata, done)
}

// StoreClock returns the position of the replica's last change of a stored offset, or a later one. The replicas of a
// node share these positions, until it restarts.
func (r *Replica) StoreClock() uint64 {
	return r.stores.position(r.core.node.position(r.core.node.config.Clock.Now()))
}

// CommitOffsetAfter is CommitOffset for an offset commit that another node has sent after it has learned the StoreClock. It fails
// with ErrOvertaken, and changes nothing, if the name has changed since. Such an offset commit may have been held up on the
// link until its client gave up, and must not replace what was stored afterwards.
func (r *Replica) CommitOffsetAfter(known uint64, epoch chunk.Epoch, consumerName string, offset chunk.Offset, metadata string, done func(error)) {
	change := TrackingChange{Reference: consumerName, Offset: offset, Metadata: metadata}
	if err := change.check(); err != nil {
		done(err)
		return
	}
	if r.assembly.stuck.Load() {
		done(ErrStuck)
		return
	}
	o := &offsetCommit{known: known, epoch: epoch, name: consumerName, changes: []TrackingChange{change}, done: done}
	if !tracking.ReplacesStart(offset) { // any remembered start would overrule this offset, so it becomes the start too
		o.changes = append(o.changes, TrackingChange{Reference: tracking.StartName(consumerName), Offset: offset})
	}
	r.inbox.ask(event{kind: eventOffsetCommit, offsetCommit: o, done: done})
}

// offsetCommit holds the arguments of CommitOffsetAfter on their way through the inbox, receive and take.
type offsetCommit struct {
	known   uint64
	epoch   chunk.Epoch
	name    string
	changes []TrackingChange // the name's own change is the first
	done    func(error)
}

// BeginQueryOffsetCommit is BeginQueryOffset for an offset together with its metadata.
func (r *Replica) BeginQueryOffsetCommit(consumerName string, answer func(stored tracking.StoredOffset, ok bool, err error)) {
	if err := checkReference(consumerName); err != nil {
		answer(tracking.StoredOffset{}, false, err)
		return
	}
	r.inbox.call(func(err error) {
		if err != nil {
			answer(tracking.StoredOffset{}, false, err)
			return
		}
		answer(r.pacing.queryOffsetCommit(consumerName))
	})
}

func (p *pacing) queryOffsetCommit(name string) (tracking.StoredOffset, bool, error) {
	p.takeStores()
	if _, ok, err := p.query(name); ok {
		stored, _ := p.pending.StoredOffset(p.core.run.log.Tracking(), []byte(name))
		return stored, true, nil
	} else if err != nil {
		return tracking.StoredOffset{}, false, err
	}
	offset, waitsForPoll := p.stores.lookup(name)
	return tracking.StoredOffset{Name: name, Offset: offset}, waitsForPoll, nil
}

// offsetCommits writes the offsets whose clients wait, as promptly as messages.
//
// Two cheaper ways fail. The followers' pending offsets (F5) are not safe, because a follower drops them when it restarts
// or begins a session. And waiting for the pacer would allow a client only a few offset commits a second. Nor is the pacer needed to
// bound the offsets on disk. Once a segment has many deltas, the next one begins with a snapshot, and compaction drops them.
type offsetCommits struct {
	core     *core
	pacing   *pacing
	editor   *editor
	requests *requests

	deferred   ring.Queue[*offsetCommit] // those that wait for a poll (F10), or behind work that does
	deferredOf map[string]int            // counts them by name
	lastWrite  chunk.Timestamp           // monotonic

	// These describe the offset commits that are taken and not written.
	waiting  []func(error)
	names    []string // whose pending offsets they need
	needsAll bool     // they need all pending offsets: a new name must come with the deletion that makes room for it (F10)
	// The log's tail when the first one was taken, and when the last one was.
	firstTail, tail chunk.Tail
}

// offsetCommitsSlowlyEvery is the milliseconds between a stream's writes of offset commits on a disk that is almost full. Messages stop
// at the disk's floor. Offset commits go on, because consumers need them, and may take half of the space below it. At their full
// rate they could also take the rest, which the node needs to run.
const offsetCommitsSlowlyEvery = 1000

// receive takes an offset commit after the clients' earlier stores and offset commits of its name, and after a poll if it
// may evict another name. A name that has an offset passes the work that waits for a poll, because that can take seconds.
func (c *offsetCommits) receive(o *offsetCommit) {
	p := c.pacing
	p.takeStores()
	needsPoll := p.mayEvict(o.changes)
	if _, has, _ := p.lookup(o.name); has && !needsPoll && c.deferredOf[o.name] == 0 && !p.stores.waitsForPoll(o.name) {
		c.take(o)
		return
	}
	if c.deferredOf == nil {
		c.deferredOf = map[string]int{}
	}
	c.deferredOf[o.name]++
	c.deferred.Push(o)
	p.usage.inOrder(needsPoll, c.takeDeferred)
}

// takeDeferred takes the oldest deferred offset commit. usage calls it once for each, in the order of their arrival.
func (c *offsetCommits) takeDeferred() {
	o := c.deferred.Pop()
	if c.deferredOf[o.name]--; c.deferredOf[o.name] == 0 {
		delete(c.deferredOf, o.name)
	}
	c.take(o)
}

// check returns why the replica refuses an offset commit, or nil.
func (c *offsetCommits) check(o *offsetCommit) error {
	p := c.pacing
	switch {
	case !c.editor.accepts() || c.core.epoch != o.epoch || !p.stores.open():
		return ErrNotLeader
	case reservedForMirror(o.name):
		return ErrReferenceInUse
	case p.stores.changedAfter(o.name, o.known):
		return ErrOvertaken
	case !p.pending.MetadataFits(c.core.run.log.Tracking(), []byte(o.name), o.changes[0].Metadata):
		return ErrMetadataFull
	}
	return nil
}

// take makes an offset commit pending until the next write, or refuses it.
func (c *offsetCommits) take(o *offsetCommit) {
	if err := c.check(o); err != nil {
		o.done(err)
		return
	}
	p := c.pacing
	state := c.core.run.log.Tracking()
	p.observeStart()
	p.usage.touch(o.name) // the cap must not undo the offset commit at once
	for _, change := range o.changes {
		p.change(&change)
		_, isLogged := state.Offset([]byte(change.Reference))
		c.needsAll = c.needsAll || !isLogged
		c.names = append(c.names, change.Reference)
	}
	p.stores.countOffsetCommit()
	c.tail = c.core.run.protocol.Tail()
	if !c.waits() {
		c.firstTail = c.tail
	}
	c.waiting = append(c.waiting, o.done)
}

// write appends the taken offset commits, and answers them when the log is committed up to there.
//
// If the log has their values already, no new chunk proves that this replica still leads. Its successor may have stored
// a later offset, and the client may be rewinding to just the value that this log holds. So these offset commits wait for a
// round of checks (F3).
func (c *offsetCommits) write() {
	c.lastWrite = c.core.monotonic
	c.forgetStarts()
	if c.needsAll {
		c.pacing.flush()
	} else {
		c.writeNamed()
	}
	answer := c.takeAnswer()
	switch {
	case !c.core.leads():
		answer(ErrUnavailable)
	case c.core.run.protocol.Tail() == c.tail:
		c.pacing.pending.Skip() // the followers must hear that a client has stored (F8)
		c.core.step(protocol.Input{Kind: protocol.InStored, ID: c.pacing.pending.Version()})
		c.requests.awaitTail(answer)
	default:
		c.editor.answerAtTail(nil, func(_ []string, err error) { answer(err) })
	}
}

// waits reports whether commits are taken and not written.
func (c *offsetCommits) waits() bool { return len(c.waiting) > 0 }

// isDue reports whether the offset commits should be written now. If not, a later iteration is certain.
func (c *offsetCommits) isDue(syncIsOvertaken bool) bool {
	if wait := c.lastWrite + offsetCommitsSlowlyEvery - c.core.monotonic; wait > 0 && c.core.node.disk.slowsOffsetCommits() {
		c.core.wakeAt(c.core.now.Add(time.Duration(wait) * time.Millisecond))
		return false
	}
	// Like messages, they collect while a sync is in flight. They need the next one anyway, and one chunk is cheaper than
	// many. But large chunks of messages don't wait, and the followers may commit those without this disk.
	return !c.core.run.syncing || syncIsOvertaken || c.core.run.protocol.Tail() != c.firstTail
}

// forgetStarts deletes the remembered starts that the offset commits replace. It must not come before the write. The followers
// would hold the deletion without an offset that has metadata (F12), and after an election the group would have neither.
func (c *offsetCommits) forgetStarts() {
	for _, name := range c.names {
		offset, has, _ := c.pacing.lookup(name)
		if has && tracking.ReplacesStart(offset) && c.pacing.forgetStart([]byte(name)) {
			c.names = append(c.names, tracking.StartName(name))
		}
	}
}

// writeNamed writes only the offset commits' own names, and does not charge the pacer. Otherwise each offset commit would write the
// offsets of all stream consumers, and its debt would lengthen their window.
func (c *offsetCommits) writeNamed() {
	p := c.pacing
	isPending := func(name string) bool {
		_, ok := p.pending.Lookup([]byte(name))
		return ok
	}
	for names := c.names; slices.ContainsFunc(names, isPending) && p.roll(plan.AppendingDelta); {
		p.updates, names = p.pending.TakeNamed(p.updates[:0], names, chunk.TrailerLengthMax)
		if len(p.updates) == 0 {
			return // the new segment's snapshot has them
		}
		p.trailer = tracking.EncodeDelta(p.trailer[:0], p.updates)
		if _, ok := c.core.appendControl(chunk.Delta, 0, p.trailer); !ok {
			return
		}
	}
}

// takeAnswer ends the list, and returns the function that answers all its offset commits.
func (c *offsetCommits) takeAnswer() func(error) {
	waiting := c.waiting
	c.waiting = nil
	c.names = nil
	c.needsAll = false
	return func(err error) {
		for _, done := range waiting {
			done(err)
		}
	}
}

// stepDown fails the offset commits that are not written yet. The editor and the protocol fail the others.
func (c *offsetCommits) stepDown() { c.takeAnswer()(ErrNotLeader) }

// MetadataFull returns the streams that this node leads, and in which an offset commit's metadata may not fit.
func (n *Node) MetadataFull() []chunk.Incarnation {
	return n.streamsWhere(func(r *Replica) bool {
		return r.ElectionState().Leads != 0 && r.counters.largeMetadataBytes() > tracking.LargeMetadataBytesMax-tracking.MetadataLengthMax
	})
}
