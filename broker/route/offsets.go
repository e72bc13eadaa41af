package route

import (
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/broker/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// offsetQueue forwards stored offsets to one other node. While a request is in flight, it keeps
// only the last offset of each reference.
//
// StoreOffset has no answer, so a client can't retry it. If the link breaks before the leader has
// answered, the queue resends the offset to the same leader and epoch when the link is back. The
// client may have stored a newer offset through another node meanwhile. So a resent offset carries
// the position from the last receipt before it was stored. The leader drops it if another node has
// stored the reference since that position (replication.Origin).
type offsetQueue struct {
	peer *peer
	room wait.Broadcast // a request has ended
	// sending keeps requests in order. It is taken before mu, and held while they are sent.
	sending sync.Mutex

	mu         sync.Mutex                         // guards the fields below; never held during a request
	pending    map[referenceKey]*storeValue       // not sent yet
	inFlight   int                                // requests
	unanswered map[referenceKey]*storeValue       // to be resent
	timerSet   bool                               // the timer for resend is running
	receipts   map[chunk.Incarnation]storeReceipt // the newest of each stream
	last       uint64                             // the number of the newest store
	newest     map[referenceKey]uint64            // the same for each reference; cleared when full
}

// storeValue is the last offset of a reference, for the leader of one epoch.
type storeValue struct {
	key    referenceKey // owns its memory
	epoch  chunk.Epoch
	offset chunk.Offset
	number uint64    // from offsetQueue.last
	since  uint64    // the position that a resend carries; 0 if it can't be resent
	until  time.Time // when resending ends
}

const (
	// referencesMax bounds pending; beyond it, connections wait. The same limit applies to newest
	// and unanswered. Beyond it, some offsets are not resent after a link failure.
	referencesMax = 4096
	receiptsMax   = 4096
	// requestBytes is the approximate size of a full request.
	requestBytes = 64 << 10
	resendEvery  = 200 * time.Millisecond
	// resendFor ends the attempts. After a longer link failure the leader has usually changed.
	resendFor = time.Minute
)

func newOffsetQueue(p *peer) *offsetQueue {
	return &offsetQueue{
		peer: p, pending: map[referenceKey]*storeValue{}, unanswered: map[referenceKey]*storeValue{},
		receipts: map[chunk.Incarnation]storeReceipt{}, newest: map[referenceKey]uint64{},
	}
}

// store queues an offset, and sends it at once if no request is in flight. It returns false if the
// queue is full.
func (q *offsetQueue) store(stream chunk.Incarnation, epoch chunk.Epoch, reference string, offset chunk.Offset) bool {
	q.mu.Lock()
	key := referenceKey{stream, reference}
	if queued := q.pending[key]; queued != nil {
		if epoch >= queued.epoch { // else its session has not heard of the election yet
			*queued = q.newValue(queued.key, epoch, offset)
		}
		q.mu.Unlock()
		return true
	}
	if len(q.pending) >= referencesMax {
		q.mu.Unlock()
		return false
	}
	key.reference = strings.Clone(reference) // the caller's bytes are used again
	value := q.newValue(key, epoch, offset)
	q.pending[key] = &value
	idle := q.inFlight == 0
	q.mu.Unlock()
	if idle {
		q.flush(false)
	}
	return true
}

// newValue numbers a store, and cancels the resend of an older one. The key must own its memory:
// a map assignment keeps the new key even if the map has an equal one.
func (q *offsetQueue) newValue(key referenceKey, epoch chunk.Epoch, offset chunk.Offset) storeValue {
	if _, known := q.newest[key]; !known && len(q.newest) >= referencesMax {
		clear(q.newest)
	}
	q.last++
	q.newest[key] = q.last
	delete(q.unanswered, key)
	v := storeValue{key: key, epoch: epoch, offset: offset, number: q.last}
	if at := q.receipts[key.stream]; at.epoch == epoch {
		v.since = at.position + 1
	}
	return v
}

// flush sends the pending offsets, and with resend the unanswered ones too. It returns false if
// the link had no room for some of them, which stay queued.
func (q *offsetQueue) flush(resend bool) (all bool) {
	q.sending.Lock()
	defer q.sending.Unlock()
	var unanswered map[referenceKey]*storeValue
	q.mu.Lock()
	if resend {
		unanswered, q.unanswered = q.unanswered, map[referenceKey]*storeValue{}
	}
	if len(q.pending)+len(unanswered) == 0 {
		q.mu.Unlock()
		return true
	}
	waiting := q.pending // ours alone from here on
	q.pending = map[referenceKey]*storeValue{}
	q.inFlight++
	q.mu.Unlock()
	defer q.requestDone()
	all = q.sendAll(unanswered, true)
	return q.sendAll(waiting, false) && all
}

// sendAll sends offsets in requests of a bounded size.
func (q *offsetQueue) sendAll(values map[referenceKey]*storeValue, resend bool) (all bool) {
	all = true
	r := storeRequest{resend: resend}
	for key, value := range values {
		r.values = append(r.values, value)
		s := stored{stream: key.stream, epoch: value.epoch, offset: value.offset, reference: key.reference}
		if resend {
			s.since = value.since
		}
		if r.body = s.append(r.body); len(r.body) >= requestBytes {
			all = q.send(r) && all
			r = storeRequest{resend: resend}
		}
	}
	if len(r.body) > 0 {
		all = q.send(r) && all
	}
	return all
}

type storeRequest struct {
	resend bool
	body   []byte
	values []*storeValue
}

// send sends one request. It returns false if the link had no room.
func (q *offsetQueue) send(r storeRequest) bool {
	q.mu.Lock()
	q.inFlight++
	q.mu.Unlock()
	err := q.peer.ask(methodStore, r.body, q.peer.router.config.RequestTimeout, func(_ Status, answer []byte, err error) {
		if err != nil {
			q.keepUnanswered(r)
		} else {
			q.takeReceipts(answer)
		}
		q.requestDone()
	})
	switch {
	case err == nil:
		return true
	case errors.Is(err, ErrPeerBusy):
		q.requeue(r)
		time.AfterFunc(busyPause, q.requestDone)
		return false
	}
	q.keepUnanswered(r)
	q.requestDone()
	return true
}

// requeue takes back the offsets of a request that found no room, unless newer ones are pending.
func (q *offsetQueue) requeue(r storeRequest) {
	if r.resend {
		q.keepUnanswered(r)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, v := range r.values {
		if newer := q.pending[v.key]; newer == nil || newer.epoch < v.epoch {
			q.pending[v.key] = v
		}
	}
}

// keepUnanswered schedules the offsets of a failed request for resending. It keeps only the newest
// store of each reference, because an older one would overwrite it.
func (q *offsetQueue) keepUnanswered(r storeRequest) {
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, v := range r.values {
		if v.until.IsZero() {
			v.until = now.Add(resendFor)
		}
		if v.since == 0 || q.newest[v.key] != v.number || !now.Before(v.until) || len(q.unanswered) >= referencesMax {
			continue // the offset is lost, as it would be if the leader died
		}
		q.unanswered[v.key] = v
	}
	if len(q.unanswered) > 0 && !q.timerSet {
		q.timerSet = true
		time.AfterFunc(resendEvery, q.resend)
	}
}

// resend runs on the timer, until the broker closes.
func (q *offsetQueue) resend() {
	q.mu.Lock()
	q.timerSet = false
	q.mu.Unlock()
	if q.peer.router.context.Err() == nil {
		q.flush(true)
	}
}

func (q *offsetQueue) takeReceipts(answer []byte) {
	list, err := decodeReceipts(answer)
	if err != nil {
		return // without a receipt nothing is resent
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range list {
		was, known := q.receipts[p.stream]
		if p.epoch < was.epoch || p.epoch == was.epoch && p.position < was.position {
			continue
		}
		if !known && len(q.receipts) >= receiptsMax {
			clear(q.receipts)
		}
		q.receipts[p.stream] = p
	}
}

// requestDone ends a request. After the last one it sends what has been queued meanwhile.
func (q *offsetQueue) requestDone() {
	q.mu.Lock()
	q.inFlight--
	more := q.inFlight == 0 && len(q.pending) > 0
	q.mu.Unlock()
	q.room.Announce()
	if more {
		go q.flush(false) // the caller is the link's goroutine, or holds q.sending
	}
}
