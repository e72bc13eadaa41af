package route

import (
	"context"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/millrace/millrace/segstore/chunk"
)

// promptPeers answer at once.
type promptPeers struct{}

func (promptPeers) Ask(_ string, _ Method, _ []byte, _ time.Time, done func(Status, []byte, error)) error {
	done(statusDone, nil, nil)
	return nil
}

// TestOffsetQueue_storesBesideQueries: queries send what waits while clients store; each
// request is counted once, so that the next store goes out by itself.
func TestOffsetQueue_storesBesideQueries(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	q := queueOver(t.Context(), promptPeers{})
	var queries sync.WaitGroup
	for range 2 {
		queries.Go(func() {
			for ctx.Err() == nil {
				q.flush(false)
			}
		})
	}
	for i := range chunk.Offset(20_000) {
		q.store(1, 1, "r", i)
	}
	cancel()
	queries.Wait()
	for deadline := time.Now().Add(10 * time.Second); ; runtime.Gosched() {
		q.mu.Lock()
		storing, waiting := q.inFlight, len(q.pending)
		q.mu.Unlock()
		if storing == 0 && waiting == 0 {
			return
		}
		if time.Now().After(deadline) || storing < 0 {
			t.Fatalf("%d requests are under way, %d offsets wait", storing, waiting)
		}
	}
}

// busyPeers keep the first request and take those behind it.
type busyPeers struct {
	first func(Status, []byte, error)
	sent  [][]byte
}

func (p *busyPeers) Ask(_ string, _ Method, body []byte, _ time.Time, done func(Status, []byte, error)) error {
	if p.first == nil {
		p.first = done
		return nil
	}
	p.sent = append(p.sent, body)
	done(statusDone, nil, nil)
	return nil
}

// TestOffsetQueue_storesKeepNoBytes: a session's next frame takes the place of the one that
// a reference came in.
func TestOffsetQueue_storesKeepNoBytes(t *testing.T) {
	q := queueOver(t.Context(), new(busyPeers))
	q.store(1, 5, "other", 1) // the others wait behind it
	for offset := range chunk.Offset(2) {
		frame := []byte("r")
		q.store(1, 5, unsafe.String(&frame[0], len(frame)), offset)
		frame[0] = 'x'
	}
	key := referenceKey{1, "r"}
	if v := q.pending[key]; v == nil || q.newest[key] != v.number {
		t.Errorf("of %+v the last number is known as %d", v, q.newest[key])
	}
	for key := range q.newest {
		if key.reference == "x" {
			t.Error("a later frame's bytes are kept")
		}
	}
}

// TestOffsetQueue_storesOfTwoEpochs: of what waits for one reference the newest epoch's
// goes out, and names its epoch.
func TestOffsetQueue_storesOfTwoEpochs(t *testing.T) {
	peers := new(busyPeers)
	q := queueOver(t.Context(), peers)
	q.store(1, 5, "other", 1)
	q.store(1, 5, "r", 500)
	q.store(1, 7, "r", 50)
	q.store(1, 5, "r", 600) // of a session that has not heard of epoch 7
	q.flush(false)
	list, err := decodeStored(peers.sent[0])
	if want := (stored{stream: 1, epoch: 7, offset: 50, reference: "r"}); err != nil || len(list) != 1 || list[0] != want {
		t.Errorf("%+v went out (%v), want %+v", list, err, want)
	}
}

// gonePeers are never reached.
type gonePeers struct{ asked int }

func (p *gonePeers) Ask(string, Method, []byte, time.Time, func(Status, []byte, error)) error {
	p.asked++
	return ErrPeerGone
}

// TestOffsetQueue_lateIsBounded: while the link is broken as many references are kept as
// may be, and sessions don't wait for those beyond; what the leader's order is not
// known for is not kept at all.
func TestOffsetQueue_lateIsBounded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // nothing is tried again
	q := queueOver(ctx, new(gonePeers))
	late := func() int { q.mu.Lock(); defer q.mu.Unlock(); return len(q.unanswered) }
	q.store(1, 5, "unknown", 1)
	if n := late(); n != 0 {
		t.Fatalf("%d are kept that can't be sent", n)
	}
	p := storeReceipt{1, 5, 7}
	q.takeReceipts(p.append(nil))
	for i := range 3 * referencesMax {
		if !q.store(1, 5, strconv.Itoa(i), 1) {
			t.Fatalf("store %d has to wait", i)
		}
	}
	if n := late(); n == 0 || n > referencesMax {
		t.Errorf("%d are kept, at most %d may be", n, referencesMax)
	}
	q.store(1, 4, "older epoch", 1)
	if q.unanswered[referenceKey{1, "older epoch"}] != nil {
		t.Error("a store of another epoch than is known is kept")
	}
}

// TestOffsetQueue_atItsBounds: what is known already makes nothing else be forgotten.
func TestOffsetQueue_atItsBounds(t *testing.T) {
	q := queueOver(t.Context(), promptPeers{})
	know := func(i int) {
		q.store(1, 5, strconv.Itoa(i), 1)
		p := storeReceipt{chunk.Incarnation(i), 5, 7}
		q.takeReceipts(p.append(nil))
	}
	for i := range max(referencesMax, receiptsMax) {
		know(i)
	}
	know(0)
	if len(q.newest) != referencesMax || len(q.receipts) != receiptsMax {
		t.Errorf("%d references and %d streams are known", len(q.newest), len(q.receipts))
	}
	know(max(referencesMax, receiptsMax))
	if len(q.newest) > referencesMax || len(q.receipts) > receiptsMax {
		t.Errorf("%d references and %d streams are beyond the bounds", len(q.newest), len(q.receipts))
	}
}

// TestOffsetQueue_lateIsTheNewest: of a reference's stores that get no answer, in whatever
// order that is found out, the last alone is kept, and none if one behind it was
// taken.
func TestOffsetQueue_lateIsTheNewest(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	q := queueOver(ctx, promptPeers{})
	p := storeReceipt{1, 5, 7}
	q.takeReceipts(p.append(nil))
	request := func(offset chunk.Offset) storeRequest {
		key := referenceKey{1, "r"}
		q.mu.Lock()
		defer q.mu.Unlock()
		v := q.newValue(key, 5, offset)
		return storeRequest{values: []*storeValue{&v}}
	}
	first, second := request(1), request(2)
	q.keepUnanswered(second)
	q.keepUnanswered(first)
	if v := q.unanswered[referenceKey{1, "r"}]; v == nil || v.offset != 2 || v.since != 8 {
		t.Fatalf("kept is %+v", v)
	}
	request(3) // which is answered
	q.keepUnanswered(second)
	if v := q.unanswered[referenceKey{1, "r"}]; v != nil {
		t.Errorf("kept is %+v behind one that was taken", v)
	}
}

func queueOver(ctx context.Context, peers Peers) *offsetQueue {
	return New(ctx, Config{Peers: peers}).peer("n1").offsets
}
