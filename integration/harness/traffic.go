package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// Traffic is a background load on one stream that survives node failures. Named publishers resend
// unconfirmed messages, and one client stores offsets. Problems reports any violations.
//
// Each publisher finds the stream's leader through any node. It reconnects when its connection
// ends, a message is refused, or confirms stall.
type Traffic struct {
	stream string
	addrs  []string
	ledger *Ledger
	// anywhere: clients stay with whichever node they reach first, leader or not.
	anywhere bool
	cancel   context.CancelFunc
	work     sync.WaitGroup
	// stopping: publishers send nothing new, and end when all is confirmed.
	stopping chan struct{}

	publishers []*trafficPublisher
	stores     storer

	mu       sync.Mutex // guards all below
	problems []error
}

// trafficTick is the time between two frames of a publisher, and between two stores. Each frame
// costs three nodes a sync, so the full pace takes more than a core and is left to CASES=all.
func trafficTick() time.Duration {
	if allCases() {
		return 2 * time.Millisecond
	}
	return 20 * time.Millisecond
}

const (
	trafficBurst = 10
	trafficBytes = 100
	// stalled is how long a publisher waits for a confirm before it looks for
	// the leader anew; dialTimeout bounds one attempt to reach it.
	stalled     = 700 * time.Millisecond
	dialTimeout = 700 * time.Millisecond
	redial      = 20 * time.Millisecond
)

// TrafficReference is the consumer whose offset is stored.
const TrafficReference = "traffic"

// StartTraffic starts the publishers. The ledger numbers them first, first+1 and so on.
func StartTraffic(addrs []string, stream string, ledger *Ledger, first uint32, publishers int) *Traffic {
	return startTraffic(addrs, stream, ledger, first, publishers, false)
}

// StartTrafficAnywhere is StartTraffic with clients that connect to any node instead of the leader.
func StartTrafficAnywhere(addrs []string, stream string, ledger *Ledger, first uint32, publishers int) *Traffic {
	return startTraffic(addrs, stream, ledger, first, publishers, true)
}

func startTraffic(addrs []string, stream string, ledger *Ledger, first uint32, publishers int, anywhere bool) *Traffic {
	ctx, cancel := context.WithCancel(context.Background())
	f := &Traffic{anywhere: anywhere, stream: stream, addrs: addrs, ledger: ledger, cancel: cancel, stopping: make(chan struct{})}
	for i := range publishers {
		p := &trafficPublisher{Traffic: f, producer: first + uint32(i), unconfirmed: map[uint64][]byte{}}
		p.last = time.Now()
		f.publishers = append(f.publishers, p)
		f.work.Go(func() { p.run(ctx) })
	}
	f.work.Go(func() { f.stores.run(ctx, f) })
	return f
}

// Stop ends the traffic and waits for all confirms. It returns Problems, which include missing
// confirms.
func (f *Traffic) Stop() error {
	close(f.stopping)
	ended := make(chan struct{})
	go func() {
		f.work.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(readyWithin):
		f.problem(fmt.Errorf("stream %s: publishers have unconfirmed messages %v after the end", f.stream, readyWithin))
	}
	f.cancel()
	<-ended
	return f.Problems()
}

func (f *Traffic) problem(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.problems) < problemsMax {
		f.problems = append(f.problems, err)
	}
}

// Problems returns the violations seen so far, or nil.
func (f *Traffic) Problems() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return errors.Join(f.problems...)
}

// Killed notes when a node was killed: offsets stored within StoreWindow before
// may be lost.
func (f *Traffic) Killed(at time.Time) { f.stores.killed(at, StoreWindow, false) }

// Cut records the start of a partition. Until Healed, offsets stored at a leader without a majority
// may be lost.
func (f *Traffic) Cut(at time.Time) { f.stores.killed(at, StoreWindow, true) }

// Healed records the end of a partition. Call it once all nodes have caught up.
func (f *Traffic) Healed() {
	f.stores.mu.Lock()
	defer f.stores.mu.Unlock()
	f.stores.lasting = false
}

// KilledAll records when all nodes were killed. Offsets stored within the leader's announced window
// may be lost.
func (f *Traffic) KilledAll(at time.Time, window time.Duration) {
	f.stores.killed(at, window, false)
}

// Stalest returns the longest period of stores that a kill lost, and the number of kills measured.
func (f *Traffic) Stalest() (worst time.Duration, of int) {
	f.stores.mu.Lock()
	defer f.stores.mu.Unlock()
	return f.stores.stalest, f.stores.judged
}

// LongestConfirmWait returns any publisher's longest wait for a confirm since the last call, including a wait in
// progress.
func (f *Traffic) LongestConfirmWait() time.Duration {
	var worst time.Duration
	for _, p := range f.publishers {
		worst = max(worst, p.takeLongestWait())
	}
	return worst
}

// AwaitConfirms waits until each publisher gets a confirm for a message sent after the call.
func (f *Traffic) AwaitConfirms(ctx context.Context) error {
	for _, p := range f.publishers {
		p.mu.Lock()
		from := p.next
		p.mu.Unlock()
		for p.confirmedUpTo() <= from {
			select {
			case <-ctx.Done():
				return fmt.Errorf("stream %s: publisher %d gets nothing confirmed: %w", f.stream, p.producer, ctx.Err())
			case <-time.After(trafficTick()):
			}
		}
	}
	return nil
}

// reach connects to the stream's leader, or to any node if anywhere is set.
func (f *Traffic) reach(ctx context.Context) *client.Conn {
	for at := rand.N(len(f.addrs)); ctx.Err() == nil; at++ {
		attempt, cancel := context.WithTimeout(ctx, dialTimeout)
		config := client.Config{Addr: f.addrs[at%len(f.addrs)], Name: "traffic", Timeout: dialTimeout}
		var conn *client.Conn
		var err error
		if f.anywhere {
			conn, err = client.Dial(attempt, config)
		} else {
			conn, err = client.DialLeader(attempt, config, f.stream)
		}
		cancel()
		if err == nil {
			return conn
		}
		select {
		case <-time.After(redial):
		case <-ctx.Done():
		}
	}
	return nil
}

// trafficPublisher is a publisher under a reference: publishing id n is message n.
type trafficPublisher struct {
	*Traffic
	producer uint32

	mu          sync.Mutex        // guards all below
	next        uint64            // the last id sent
	highest     uint64            // the highest id confirmed
	unconfirmed map[uint64][]byte // bodies by id
	last        time.Time         // of the last confirm
	longestWait time.Duration     // the longest gap between confirms
	refused     bool              // a message was refused on this connection
}

func (p *trafficPublisher) run(ctx context.Context) {
	for ctx.Err() == nil && !p.finished() {
		conn := p.reach(ctx)
		if conn == nil {
			return
		}
		p.publish(ctx, conn)
		conn.Abort()
	}
}

// finished reports whether Stop was called and everything is confirmed.
func (p *trafficPublisher) finished() bool {
	select {
	case <-p.stopping:
	default:
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.unconfirmed) == 0
}

// publish sends over one connection for as long as that goes well.
func (p *trafficPublisher) publish(ctx context.Context, conn *client.Conn) {
	p.mu.Lock()
	p.refused = false
	p.mu.Unlock()
	declare, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	pub, err := conn.DeclarePublisher(declare, client.PublisherConfig{
		Stream: p.stream, Reference: fmt.Sprintf("publisher-%d", p.producer), FrameMessages: trafficBurst,
		Confirmed: p.confirmed, Refused: func([]wire.PublishingError) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.refused = true
		},
	})
	if err != nil {
		select {
		case <-time.After(redial):
		case <-ctx.Done():
		}
		return
	}
	if p.resend(pub) != nil {
		return
	}
	tick := time.NewTicker(trafficTick())
	defer tick.Stop()
	begun := time.Now()
	for {
		select {
		case <-tick.C:
		case <-conn.Done():
			return
		case <-ctx.Done():
			return
		}
		if p.finished() || p.lost(begun) {
			return
		}
		select {
		case <-p.stopping:
			continue // only wait for what is on its way
		default:
		}
		for range trafficBurst {
			if p.sendNew(pub) != nil {
				return
			}
		}
		if pub.Flush() != nil {
			return
		}
	}
}

// lost reports whether the connection has refused a message or stalled.
func (p *trafficPublisher) lost(begun time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	since := p.last
	if begun.After(since) {
		since = begun
	}
	return p.refused || len(p.unconfirmed) > 0 && time.Since(since) > stalled
}

// resend resends the unconfirmed messages in order. It also checks that the node knows the highest
// confirmed id.
func (p *trafficPublisher) resend(pub *client.Publisher) error {
	p.mu.Lock()
	p.judge(pub.Last())
	again := maps.Clone(p.unconfirmed)
	p.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(again)) {
		if err := pub.Send(id, again[id]); err != nil {
			return err
		}
	}
	return pub.Flush()
}

// judge checks the sequence that a leader knows. The caller holds mu.
func (p *trafficPublisher) judge(known uint64) {
	if known < p.highest {
		p.problem(fmt.Errorf("V15: stream %s: publisher %d: sequence %d was confirmed, and the leader knows %d", p.stream, p.producer, p.highest, known))
	}
}

func (p *trafficPublisher) sendNew(pub *client.Publisher) error {
	p.mu.Lock()
	p.next++
	id := p.next
	body := AppendMessage(nil, p.producer, id, trafficBytes)
	p.unconfirmed[id] = body
	p.mu.Unlock()
	p.ledger.Sent(p.producer, id)
	return pub.Send(id, body)
}

func (p *trafficPublisher) confirmed(ids []uint64) {
	p.mu.Lock()
	now := time.Now()
	p.longestWait = max(p.longestWait, now.Sub(p.last))
	p.last = now
	for _, id := range ids {
		delete(p.unconfirmed, id)
		p.highest = max(p.highest, id)
	}
	p.mu.Unlock()
	for _, id := range ids {
		p.ledger.Confirmed(p.producer, id)
	}
}

func (p *trafficPublisher) confirmedUpTo() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.highest
}

func (p *trafficPublisher) takeLongestWait() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	longestWait := p.longestWait
	if len(p.unconfirmed) > 0 {
		longestWait = max(longestWait, time.Since(p.last))
	}
	p.longestWait = 0
	return longestWait
}

// storer stores a growing offset, and checks how much of it survives each leader change.
type storer struct {
	mu      sync.Mutex // guards all below
	sent    uint64
	taken   []taken       // in the order of time and value
	kill    time.Time     // the last kill; zero once it is checked
	window  time.Duration // the period of stores that the kill may lose
	lasting bool          // a partition is still open, so more may be lost
	stalest time.Duration
	judged  int
}

// taken is a value that the leader answered to a query, and when.
type taken struct {
	at    time.Time
	value uint64
}

// StoreWindow is the period of stores that may be lost when only the leader dies.
const StoreWindow = 50 * time.Millisecond

// takenKept bounds what is remembered.
const takenKept = 4096

func (s *storer) killed(at time.Time, window time.Duration, lasting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kill = at
	s.window = window
	s.lasting = lasting
}

func (s *storer) run(ctx context.Context, f *Traffic) {
	for ctx.Err() == nil {
		select {
		case <-f.stopping:
			return
		default:
		}
		conn := f.reach(ctx)
		if conn == nil {
			return
		}
		s.store(ctx, conn, f)
		conn.Abort()
	}
}

// store stores offsets until the connection fails.
func (s *storer) store(ctx context.Context, conn *client.Conn, f *Traffic) {
	got, err := query(ctx, conn, f.stream)
	if err != nil {
		return
	}
	s.judge(got, f)
	tick := time.NewTicker(trafficTick())
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-conn.Done():
			return
		case <-f.stopping:
			return
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		s.sent++
		value := s.sent
		s.mu.Unlock()
		if conn.StoreOffset(TrafficReference, f.stream, value) != nil {
			return
		}
		got, err := query(ctx, conn, f.stream)
		if err != nil || got < value {
			return // the leader has changed; the next connection checks the new one
		}
		s.note(value)
	}
}

func query(ctx context.Context, conn *client.Conn, stream string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, stalled)
	defer cancel()
	got, err := conn.QueryOffset(ctx, TrafficReference, stream)
	if client.Code(err) == wire.CodeNoOffset {
		return 0, nil
	}
	return got, err
}

func (s *storer) note(value uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken = append(s.taken, taken{time.Now(), value})
	if len(s.taken) > takenKept {
		s.taken = s.taken[len(s.taken)/2:]
	}
}

// judge checks a leader's first answer against the earlier stores. Every store older than the
// window before a kill must have survived.
func (s *storer) judge(got uint64, f *Traffic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if got > s.sent {
		f.problem(fmt.Errorf("V13: stream %s: offset %d is answered, and %d was the last stored", f.stream, got, s.sent))
	}
	if len(s.taken) == 0 {
		return
	}
	moment := s.taken[len(s.taken)-1].at
	window := StoreWindow
	if !s.kill.IsZero() {
		moment = s.kill
		window = s.window
		if since, ok := s.overtaken(got); ok {
			s.stalest = max(s.stalest, moment.Sub(since))
		}
		s.judged++
		if !s.lasting {
			s.kill = time.Time{}
		}
		defer s.forget(got)
	}
	if least := s.takenBy(moment.Add(-window)); got < least {
		f.problem(fmt.Errorf("V13: stream %s: offset %d is answered, and %d was stored more than %v before", f.stream, got, least, window))
	}
	// The loss has been checked. This value is the new baseline.
	s.taken = append(slices.DeleteFunc(s.taken, func(t taken) bool { return t.value > got }), taken{time.Now(), got})
}

// forget drops the lost values, which a partitioned leader may have reported for a long time. The
// caller holds mu.
func (s *storer) forget(above uint64) {
	for i, t := range s.taken {
		if t.value > above {
			s.taken = s.taken[:i]
			return
		}
	}
}

// takenBy is the newest value taken at the moment; it expects mu to be held.
func (s *storer) takenBy(moment time.Time) (value uint64) {
	for _, t := range s.taken {
		if t.at.After(moment) {
			break
		}
		value = t.value
	}
	return value
}

// overtaken is when the first value above the given one was taken; it expects
// mu to be held.
func (s *storer) overtaken(value uint64) (time.Time, bool) {
	for _, t := range s.taken {
		if t.value > value {
			return t.at, true
		}
	}
	return time.Time{}, false
}
