package amqp

import (
	"cmp"
	"errors"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// holdMax is how long a batch waits for a leader before it fails. It covers several elections.
	holdMax = 30 * time.Second
	// answersWait is how long a forwarder waits for the answers of a former leader. The wait is short because a
	// former leader that still runs has usually answered before its successor is known.
	answersWait = time.Second
	// probeEvery is how often a forwarder checks whether a silent leader has an alarm (too little memory or disk
	// space), which blocks publishers. Finding the alarm can take two periods, which must be less than the time after
	// which the leader's node gives up a blocked batch.
	probeEvery = 20 * time.Second
	// holdBytes is the stack size of the goroutine that holds batches. It is added to the connection's unconfirmed
	// bytes, so the limit on those also bounds the number of these goroutines.
	holdBytes = 8 << 10
	// The pause between two attempts to reach a leader doubles from the first to the last.
	retryFirst, retryLast = 5 * time.Millisecond, 100 * time.Millisecond
)

// forwarder takes one connection's messages to the leader of one stream.
//
// An AMQP client knows nothing of leaders, and can't be asked to declare a publisher again. So the
// forwarder does that itself, and holds the batches meanwhile. It also holds them while the link to the
// leader is full, or the leader has an alarm. It does so on a goroutine of its own: the connection's
// other streams and its consumers go on. Held batches count as unconfirmed, which bounds them.
//
// The forwarder never resends a batch that may be in a log. That fails, and the client decides. But a
// leader that hands over or stops returns the batches that it has not written, and those go to the next
// leader. They are older than the held ones, so the forwarder waits for the old leader's answers first.
type forwarder struct {
	id       int
	stream   chunk.Incarnation
	client   *broker.Client
	out      *outbox
	holdRuns *sync.WaitGroup
	atRisk   *atomic.Int64 // the connection's counter; see forwarders.atRisk
	made     time.Time

	// Owned by the reader.
	open []span // its messages among those that await the connection's next flush
	name string // of the stream
	sent uint64 // numbers the batches

	published, confirmed, errored atomic.Uint64 // messages, for operators

	mu          sync.Mutex      // guards the fields below, and those of its declarations
	declaration *declaration    // the latest publisher declared with a leader; nil before the first
	held        []*pendingBatch // by number
	holding     bool            // hold runs; the reader passes nothing on meanwhile
	closed      bool
}

// declaration is a publisher that is open with one leader.
type declaration struct {
	route.Publisher
	epoch    chunk.Epoch
	ended    bool          // the leader has gone, even if the catalog does not show that yet
	inFlight int           // batches without an answer
	drained  chan struct{} // gets a token when inFlight falls to 0
	heard    bool          // an answer has come since the probe was set
	probe    *time.Timer   // nil unless the probe is set
	retired  bool          // renew has waited for its answers; owned by hold
	refusing time.Time     // when isUnanswered first found batches in flight; zero after an answer
	closing  sync.Once
}

func (l *declaration) close() { l.closing.Do(l.Close) }

// pendingBatch is a batch on its way to the leader. As the batch's replication.Sink, it gets the
// leader's answer.
type pendingBatch struct {
	forwarder   *forwarder
	number      uint64
	name        string // of the stream
	batch       *replication.Batch
	receipts    []receipt
	untold      int64 // messages for which the client expects no confirm
	declaration *declaration
	until       time.Time // when it stops waiting for a leader; zero until it is first held
}

// send passes a batch on, or holds it.
func (f *forwarder) send(p *pendingBatch) {
	f.sent++
	p.number = f.sent
	stream, _ := f.client.Directory().View().Incarnation(f.stream)
	if f.sent == 1 && stream != nil && string(stream.Leader.Node) == f.client.Config().NodeName {
		// A local leader answers at once, so declaring here avoids starting the goroutine of hold. If the declaration
		// fails, hold tries it again.
		_ = f.renew()
	}
	f.mu.Lock()
	direct := !f.holding && f.assignLocked(p, stream)
	if !direct {
		f.holdLocked(p)
	}
	f.mu.Unlock()
	if direct && !p.declaration.TryPublish(p.batch) {
		f.mu.Lock()
		p.declaration.leaveLocked()
		f.holdLocked(p)
		f.mu.Unlock()
	}
}

// assignLocked gives a batch the declaration, if that is with the stream's present leader. The caller then publishes it.
func (f *forwarder) assignLocked(p *pendingBatch, stream *catalog.Stream) bool {
	l := f.declaration
	if l == nil || stream == nil || stream.Epoch != l.epoch || l.ended || l.Lost() {
		return false
	}
	l.inFlight++
	p.declaration = l
	p.batch.Unstored = false
	f.setProbeLocked(l)
	return true
}

func (l *declaration) leaveLocked() {
	l.inFlight--
	if l.inFlight == 0 {
		wait.Signal(l.drained)
	}
}

func (f *forwarder) setProbeLocked(l *declaration) {
	if l.probe == nil && l.inFlight > 0 && !l.ended && !f.closed {
		l.heard = false
		l.probe = time.AfterFunc(probeEvery, func() { f.probe(l) })
	}
}

// probe checks whether a silent leader's node has an alarm, by declaring a trial publisher there. If it has, probe
// ends the declaration, so that the node returns the waiting batches and the forwarder can hold them. They would otherwise
// time out on that node, with an unknown outcome.
func (f *forwarder) probe(l *declaration) {
	f.mu.Lock()
	silent := !l.heard && l.inFlight > 0 && !l.ended && !f.closed
	l.probe = nil
	f.setProbeLocked(l)
	f.mu.Unlock()
	if !silent {
		return
	}
	switch publisher, _, err := f.client.Declare(f.stream); {
	case err == nil:
		publisher.Close()
	case errors.Is(err, route.ErrAlarm):
		f.mu.Lock()
		l.ended = true
		f.mu.Unlock()
		l.close()
	}
}

func (p *pendingBatch) pass() {
	if err := p.declaration.Publish(p.batch, nil); err != nil {
		p.Failed(p.batch, err)
	}
}

func (f *forwarder) holdLocked(p *pendingBatch) {
	if p.until.IsZero() {
		p.until = time.Now().Add(holdMax)
	}
	at := sort.Search(len(f.held), func(i int) bool { return f.held[i].number > p.number })
	f.held = slices.Insert(f.held, at, p)
	if !f.holding {
		f.holding = true
		release := f.client.Flow().CountUnconfirmed(holdBytes)
		f.holdRuns.Go(func() {
			defer release()
			f.hold()
		})
	}
}

// hold sends the held batches as soon as there is a leader.
func (f *forwarder) hold() {
	defer f.releaseIfClosed()
	for pause := retryFirst; f.passHeld(); pause = min(2*pause, retryLast) {
		err := f.renew()
		if err == nil && !f.passHeld() {
			return
		}
		deadline := time.Now()
		if errors.Is(err, route.ErrAlarm) || errors.Is(err, replication.ErrStarved) {
			f.postpone(deadline.Add(holdMax))
		}
		final := errors.Is(err, route.ErrStreamMissing) || errors.Is(err, replication.ErrMirror) || errors.Is(err, catalog.ErrMoved)
		if final || !f.sleep(pause, nil) {
			deadline = deadline.Add(holdMax)
		}
		f.expire(deadline, cmp.Or(err, route.ErrUnavailable))
	}
}

// sleep returns false if the connection has ended.
func (f *forwarder) sleep(limit time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(limit):
	case <-wake:
	case <-f.client.Waiter().Closed:
		return false
	}
	return true
}

// passHeld passes batches on while the declaration lasts. If none is left it returns false, and hold must end.
func (f *forwarder) passHeld() (more bool) {
	for {
		stream, _ := f.client.Directory().View().Incarnation(f.stream)
		f.mu.Lock()
		more = len(f.held) > 0
		f.holding = more
		if !more || !f.assignLocked(f.held[0], stream) {
			f.mu.Unlock()
			return more
		}
		p := f.held[0]
		f.held[0], f.held = nil, f.held[1:]
		f.mu.Unlock()
		p.pass()
	}
}

// postpone extends the deadline of the held batches. They must not time out during an alarm, because an alarm should
// block publishers and not fail their messages.
func (f *forwarder) postpone(until time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.held {
		p.until = until
	}
}

// expire fails the held batches whose time is up at the deadline.
func (f *forwarder) expire(deadline time.Time, cause error) {
	var late []*pendingBatch
	f.mu.Lock()
	f.held = slices.DeleteFunc(f.held, func(p *pendingBatch) bool {
		if deadline.Before(p.until) {
			return false
		}
		late = append(late, p)
		return true
	})
	f.mu.Unlock()
	for _, p := range late {
		p.finish(cause)
	}
}

// renew ends the declaration, and gets one with the present leader. While hold runs, nothing else changes the declaration.
func (f *forwarder) renew() error {
	if old := f.declaration; old != nil && !old.retired {
		old.retired = true
		old.close() // first, because the leader's node then returns what an alarm holds there
		for until := time.Now().Add(answersWait); !f.retire(old) && time.Now().Before(until); {
			if !f.sleep(time.Until(until), old.drained) {
				until = time.Now()
			}
		}
	}
	publisher, epoch, err := f.client.Declare(f.stream)
	if err == nil {
		f.mu.Lock()
		f.declaration = &declaration{Publisher: publisher, epoch: epoch, drained: make(chan struct{}, 1)}
		f.mu.Unlock()
	}
	return err
}

// retire ends a declaration, and reports whether all its batches are answered. If the old leader returns an unwritten batch
// later, the forwarder still holds it for resending, unless a new declaration has begun by then.
func (f *forwarder) retire(old *declaration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	old.ended = true
	return old.inFlight == 0
}

// isUnanswered reports whether a leader that refuses messages has kept batches for answersWait. Such a leader
// normally returns its batches at once, so a delay suggests that its disk hangs. Call it repeatedly while the leader
// refuses.
func (f *forwarder) isUnanswered() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.declaration
	if l == nil || l.inFlight == 0 {
		return false
	}
	if l.refusing.IsZero() {
		l.refusing = time.Now()
	}
	return time.Since(l.refusing) >= answersWait
}

// close lets no batch be held again, and ends the declaration once nothing is held.
func (f *forwarder) close() {
	f.mu.Lock()
	f.closed = true
	if l := f.declaration; l != nil && l.probe != nil {
		l.probe.Stop() // it would keep the forwarder in memory
	}
	f.mu.Unlock()
	f.releaseIfClosed()
}

func (f *forwarder) releaseIfClosed() {
	f.mu.Lock()
	l := f.declaration
	release := f.closed && !f.holding && l != nil
	if release {
		f.declaration = nil
	}
	f.mu.Unlock()
	if release {
		l.close()
	}
}

// Confirmed implements replication.Sink.
func (p *pendingBatch) Confirmed(*replication.Batch) {
	p.answered(false)
	p.finish(nil)
}

// Failed receives the leader's error for the batch, and fails the batch unless it can be resent.
// replication.ErrDisplaced here means that the forwarder has just closed the declaration itself, so it is treated like the
// loss of the leader.
func (p *pendingBatch) Failed(_ *replication.Batch, err error) {
	if held := p.answered(route.OutcomeUnknown(err) || errors.Is(err, replication.ErrDisplaced)); !held {
		p.finish(err)
	}
}

// answered records a leader's answer, and reports whether the batch is held for resending. That needs a leader that
// has gone without writing the batch, so that nothing is stored twice. There must also be no newer declaration, whose
// batches would have overtaken this one.
func (p *pendingBatch) answered(leaderGone bool) (held bool) {
	f := p.forwarder
	l := p.declaration
	f.mu.Lock()
	defer f.mu.Unlock()
	l.ended = l.ended || leaderGone
	l.heard = true
	l.refusing = time.Time{}
	l.leaveLocked()
	held = leaderGone && p.batch.Unstored && f.declaration == l && !f.closed
	if held {
		f.holdLocked(p)
	}
	return held
}

// finish confirms a batch, or fails it with an error.
func (p *pendingBatch) finish(err error) {
	f := p.forwarder
	confirmed := err == nil
	count := &f.errored
	if confirmed {
		count = &f.confirmed
		f.atRisk.Add(-p.untold)
	} else if p.untold > 0 {
		f.client.Lost("messages without confirms may be lost", "stream", p.name, "messages", p.untold, "error", err)
	}
	count.Add(uint64(len(p.batch.IDs)))
	f.out.finished(p.receipts, confirmed) // first, so that the confirms are queued when the last batch is gone
	f.client.Flow().Finish(p.batch, confirmed)
}
