package route

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file sends the ConsumerLogs' requests to other nodes. A ConsumerLog fetches a stream in blocks of
// chunks for this node's consumers. Unless they say otherwise, the methods here need consumerLogs.mu.

// upstream holds what all ConsumerLogs have under way to one other node.
type upstream struct {
	all  *consumerLogs
	node string

	watches  map[chunk.Incarnation]bool // the changes that are not sent yet
	watching bool                       // a request that subscribes to commits, or unsubscribes, is under way

	tails, others ring.Queue[*block] // wait to be asked for; they may have been dropped
	tailsInRow    int
	askedBytes    int
	window        readWindow
	listed        bool // it is in consumerLogs.turns
}

const (
	// askedBytesMax bounds the answers that are under way from one node; one always fits. Forwarded
	// publishes share their connection, and their confirms wait behind them. readWindow adds to it.
	askedBytesMax = 1 << 20
	// tailsInRowMax is how many reads at the tail may overtake another read.
	tailsInRowMax = 16
	// A node has 1/readPart of RequestTimeout to answer a read, which leaves time to try other nodes.
	readPart = 3
	// fetchingMax is how long one node may wait for the bucket before another is asked.
	fetchingMax = 2 * time.Second
	// historicMax replaces RequestTimeout for a block from tiered storage. It equals the timeout of a local
	// reader on the node that fetches the block.
	historicMax = 20 * time.Second
)

func (rs *consumerLogs) upstream(node string) *upstream {
	s := rs.upstreams[node]
	if s == nil {
		s = &upstream{all: rs, node: node, watches: map[chunk.Incarnation]bool{}}
		rs.upstreams[node] = s
	}
	return s
}

// watch begins or ends the node's announcements of a stream's commits.
func (u *upstream) watch(stream chunk.Incarnation, on bool) {
	u.watches[stream] = on
	u.sendWatches()
}

// sendWatches sends the pending watch changes, one request at a time. So thousands of streams need only
// two requests to change their source.
func (u *upstream) sendWatches() {
	if u.watching || len(u.watches) == 0 {
		return
	}
	rs := u.all
	sent := u.watches
	u.watches = map[chunk.Incarnation]bool{}
	u.watching = true
	var body []byte
	for stream, on := range sent {
		body = watchChange{stream, on}.append(body)
	}
	done := func(status Status, _ []byte, err error) {
		rs.mu.Lock()
		defer rs.unlock()
		for stream, on := range sent {
			if r := rs.byStream[stream]; on && r != nil && failureOf(status, err) != nil {
				r.fail(u.node)
			}
		}
		u.watching = false
		u.sendWatches()
	}
	if err := rs.config.Peers.Ask(u.node, methodWatch, body, time.Now().Add(attemptTimeout), done); err != nil {
		go done(0, nil, err)
	}
}

// assign queues a block for the node that the ConsumerLog reads (its source), or else for the best-ranked node on which a
// read of this block has not failed yet.
func (b *block) assign() {
	r := b.consumerLog
	b.state = queued
	b.node = r.Source()
	if b.node == "" || b.node == r.all.config.Node || slices.Contains(b.tried, b.node) {
		untried := slices.DeleteFunc(r.remoteCandidates(), func(c candidate) bool { return slices.Contains(b.tried, c.node) })
		b.node = pick(untried, r.search.failures, "", time.Now())
	}
	if b.node == "" {
		b.pause(ErrUnavailable)
		return
	}
	b.enqueue()
}

func (b *block) enqueue() {
	s := b.consumerLog.all.upstream(b.node)
	if b.atTail {
		s.tails.Push(b)
	} else {
		s.others.Push(b)
	}
	s.list()
}

// pause tries all nodes again after a moment, or gives the block up if that has gone on for too long.
func (b *block) pause(cause error) {
	r := b.consumerLog
	now := time.Now()
	b.tried = nil
	if b.failing.IsZero() {
		b.failing = now
	}
	timeout := r.all.config.RequestTimeout
	if b.waitedForBucket {
		timeout = max(timeout, historicMax)
	}
	r.all.after(retryPause, func() {
		switch {
		case b.state == dropped:
		case time.Since(b.failing) >= timeout:
			b.err = fmt.Errorf("no replica supplies offset %d: %w", b.from, unreached(cause))
			b.used = time.Now()
			b.drop()
		default:
			b.assign()
		}
	})
}

func (u *upstream) list() {
	if !u.listed {
		u.listed = true
		u.all.turns.Push(u)
	}
}

// front returns the queue whose first block is to be asked for now, or nil.
func (u *upstream) front() *ring.Queue[*block] {
	for _, q := range [...]*ring.Queue[*block]{&u.tails, &u.others} {
		for q.Len() > 0 && (*q.At(0)).state == dropped {
			q.Pop()
		}
	}
	q := &u.others
	if u.tails.Len() > 0 && (q.Len() == 0 || u.tailsInRow < tailsInRowMax) {
		q = &u.tails
	}
	if q.Len() == 0 || u.askedBytes > 0 && u.askedBytes+(*q.At(0)).bytes > askedBytesMax+u.window.extra {
		return nil
	}
	return q
}

// dispatch lets the upstreams take turns to ask for a block. All wait while one waits for memory.
func (rs *consumerLogs) dispatch() {
	for rs.turns.Len() > 0 {
		s := *rs.turns.At(0)
		q := s.front()
		if q != nil && !rs.memory.reserve(*q.At(0), segstore.BlockBytes((*q.At(0)).bytes), time.Now()) {
			if !rs.starved {
				rs.starved = true
				rs.after(holdFor/5, func() { rs.starved = false })
			}
			return
		}
		rs.turns.Pop()
		s.listed = false
		if q == nil {
			continue
		}
		s.tailsInRow++
		if q == &s.others {
			s.tailsInRow = 0
		}
		s.ask(q.Pop())
	}
}

func (u *upstream) ask(b *block) {
	f := &fetch{
		upstream: u, block: b, stream: b.consumerLog.stream, from: b.from, inParts: b.inParts, bytes: b.bytes,
		floor: b.consumerLog.search.floor, id: b.id, after: b.after, began: time.Now(), behind: u.askedBytes,
	}
	b.state = asked
	u.askedBytes += b.bytes
	u.list()
	if f.id != 0 {
		f.start() // the lock keeps the reads of a pipeline in order
	} else {
		u.all.later = append(u.all.later, f.start)
	}
}

// fetch is one attempt to get a block from one node. Only settle needs the lock.
type fetch struct {
	upstream *upstream
	block    *block
	stream   chunk.Incarnation
	from     chunk.Offset
	floor    chunk.Offset
	bytes    int
	inParts  bool

	id, after uint64 // see pipelining
	began     time.Time
	behind    int // the bytes of the reads that were in flight to the node by then

	data *segstore.Chunk
	got  int // bytes of data
}

func (f *fetch) start() {
	f.data = segstore.NewBlock(f.bytes)
	f.ask()
}

func (f *fetch) ask() {
	config := &f.upstream.all.config
	q := readRequest{stream: f.stream, offset: f.from, bytes: f.bytes, id: f.id, after: f.after, floor: f.floor}
	if f.inParts {
		q.bytes = min(f.bytes-f.got, askedBytesMax)
		q.wantsPart = true
		q.position = f.got
	}
	buffer := f.data.Data[f.got:][:q.bytes]
	done := func(status Status, answer []byte, err error) {
		if err = failureOf(status, err); err == nil && (len(answer) > len(buffer) || f.inParts && len(answer) < len(buffer)) {
			err = errBadAnswer
		}
		if err != nil {
			f.finish(nil, answerContents{}, err)
			return
		}
		f.upstream.all.count(f.upstream.node, len(answer))
		f.got += len(answer)
		f.answered()
	}
	deadline := time.Now().Add(config.RequestTimeout / readPart)
	if err := config.Peers.AskInto(f.upstream.node, MethodRead, q.append(nil), buffer, deadline, done); err != nil {
		go done(0, nil, err)
	}
}

// answered verifies the chunks, or asks for the next part of one.
func (f *fetch) answered() {
	switch {
	case f.inParts && f.got < f.bytes:
		f.ask()
	case f.inParts:
		found, err := verifyChunks(f.stream, f.from, f.data.Data)
		f.finish(f.data.Data, found, err)
	default:
		if segstore.BlockBytes(f.got) < cap(f.data.Data) {
			smaller := segstore.NewBlock(f.got)
			copy(smaller.Data, f.data.Data)
			f.data.Release()
			f.data = smaller
		}
		chunks, found, err := decodeAnswer(f.stream, f.from, f.data.Data[:f.got])
		if err == nil && found.tooLarge > 0 && answerHead+found.tooLarge <= f.bytes {
			err = errBadAnswer
		}
		f.finish(chunks, found, err)
	}
}

// errLagging says that a replica has not committed the offset that it was asked for.
var errLagging = errors.New("the replica lags")

// finish ends the attempt. After an error it leaves the buffer to the garbage collector, because the
// link may still be filling it.
func (f *fetch) finish(chunks []byte, found answerContents, err error) {
	s := f.upstream
	b := f.block
	s.all.mu.Lock()
	defer s.all.unlock()
	s.askedBytes -= f.bytes
	s.list()
	if err == nil && !f.inParts {
		s.window.observe(f, time.Now(), s.all.memory.max)
	}
	if b.after != 0 && b.state != dropped {
		b.early = func() { f.settle(chunks, found, err) }
		return
	}
	f.settle(chunks, found, err)
}

// settle gives the outcome to a block that is placed or dropped.
func (f *fetch) settle(chunks []byte, found answerContents, err error) {
	b := f.block
	joins := f.after == 0 || found.start == b.from
	if err == nil && joins && found.next > b.from && b.state != dropped {
		b.arrive(f.data, chunks, found)
		return
	}
	b.endPipeline()
	b.consumerLog.all.memory.free(b)
	if err == nil {
		f.data.Release()
	}
	switch {
	case b.state == dropped:
	case f.after != 0: // it may only have waited too long for its turn, so the node is not to blame
		b.assign()
	case err == nil && found.tooLarge > 0:
		b.state = queued
		b.inParts = answerHead+found.tooLarge > readBytesMax
		b.bytes = found.tooLarge
		if !b.inParts {
			b.bytes = segstore.BlockBytes(answerHead + found.tooLarge)
		}
		b.enqueue()
	default:
		b.retry(cmp.Or(err, errLagging))
	}
}

// retry queues the block again after a failed read, usually for another node. Most errors also make the ConsumerLog look
// for a new source. A node that only lags, or can't read this part of its log, stays the source for the other blocks.
func (b *block) retry(cause error) {
	r := b.consumerLog
	b.state = queued
	b.inParts = false
	b.bytes = min(b.bytes, readBytesMax)
	if errors.Is(cause, ErrPeerBusy) {
		b.pause(cause)
		return
	}
	if b.failing.IsZero() {
		b.failing = time.Now()
	}
	if errors.Is(cause, errFetching) && b.awaitBucket() {
		return
	}
	b.fetching = time.Time{}
	b.tried = append(b.tried, b.node)
	if !errors.Is(cause, errLagging) && !errors.Is(cause, ErrPeerFailed) && !errors.Is(cause, errFetching) {
		r.noteFailure(b.node)
		r.review()
	}
	if b.state != dropped {
		b.assign()
	}
}

// awaitBucket asks the same node again after a moment. It returns false if that node has waited for the
// bucket for too long.
func (b *block) awaitBucket() bool {
	b.waitedForBucket = true
	if b.fetching.IsZero() {
		b.fetching = time.Now()
	}
	if time.Since(b.fetching) >= fetchingMax {
		return false
	}
	b.consumerLog.all.after(retryPause, func() {
		if b.state != dropped {
			b.enqueue()
		}
	})
	return true
}
