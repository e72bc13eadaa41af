package kafka

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// electionPause is the time between two attempts while a stream has no leader.
	electionPause = 10 * time.Millisecond
	// partitionsAtOnce bounds the partitions for which one request waits at the same time.
	partitionsAtOnce = 32
)

// leaders asks the leaders of streams for one request. It waits a moment for an election, because some clients retry
// only a few times. All partitions share that wait, or a dead node's 16 partitions would take 16 times as long.
// It is safe for concurrent use.
type leaders struct {
	client    *broker.Client
	failsFast bool                      // it waits for no election
	failedAt  atomic.Pointer[time.Time] // when the request's first failed attempt began
}

// ask calls query, perhaps several times.
func (l *leaders) ask(stream *catalog.Stream, query func(*route.Target) error) error {
	return l.retry(func() error { return askLeader(l.client, stream, query) })
}

// retry repeats an attempt while its error is retriable. Once a silent node has used up the request's time, it makes none.
func (l *leaders) retry(attempt func() error) error {
	config := l.client.Config()
	for !l.hasFailedFor(config.RequestTimeout) {
		began := time.Now()
		err := attempt()
		if !route.IsRetriable(err) {
			return err
		}
		l.noteFailure(began)
		if l.failsFast || l.hasFailedFor(config.MetadataWait) {
			return err
		}
		if _, ended := wait.For(l.client.Waiter(), time.After(electionPause), nil); ended != nil {
			return err
		}
	}
	return route.ErrUnavailable
}

func (l *leaders) noteFailure(began time.Time) { l.failedAt.CompareAndSwap(nil, &began) }

func (l *leaders) hasFailedFor(d time.Duration) bool {
	at := l.failedAt.Load()
	return at != nil && time.Since(*at) >= d
}

// errNoQuorum has lasted for some seconds, so a request does not wait for its end.
var errNoQuorum = errors.New("this node reaches no leader of the partition that has a quorum")

// askLeader makes one attempt.
func askLeader(c *broker.Client, stream *catalog.Stream, query func(*route.Target) error) error {
	if _, service := c.Service(stream.Incarnation); service.Refuses {
		return errNoQuorum
	}
	leader, err := c.Streams().LeaderOf(stream)
	if err != nil {
		return err
	}
	return query(&leader)
}

// confirmedRange returns a stream's first offset, and the offset after its last committed record.
func confirmedRange(leader *route.Target) (first, end chunk.Offset, err error) {
	bounds, err := leader.ConfirmedBounds()
	if bounds.First < 0 {
		bounds.First = bounds.Next
	}
	return chunk.Offset(bounds.First), chunk.Offset(bounds.Next), err
}

// runAll runs the tasks of a request's partitions side by side, because each may wait for a round trip.
func runAll(tasks []func()) { runAtOnce(tasks, partitionsAtOnce) }

func runAtOnce(tasks []func(), most int) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)); i <= len(tasks); i = int(next.Add(1)) {
			tasks[i-1]()
		}
	}
	var others sync.WaitGroup
	for range min(len(tasks), most) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
}

// isServedElsewhere reports whether only another node can reach a stream's leader. Behind one address, a client gets
// there only if it reconnects.
func isServedElsewhere(c *broker.Client, stream *catalog.Stream) bool {
	_, service := c.Service(stream.Incarnation)
	return service.PublishersMove
}
