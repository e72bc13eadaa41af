package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// Locator finds the replicas of streams in one connection's virtual host. It waits for leaders and for other nodes, but
// never longer than the connection lasts. It checks no permission.
//
// Any goroutine may use it, but its waits show operators a blocked connection. So work that leaves the connection's
// reader free should use InBackground.
type Locator struct {
	Router *route.Router
	Waiter *wait.Waiter // for the methods of Router

	vhost     string
	directory Directory
	config    *Config
	context   context.Context // ends when the broker closes
	obstacles func() *Obstacles
}

var errOutOfReach = fmt.Errorf("%w: this node reaches none of its replicas", route.ErrUnavailable)

// outOfReach reports whether this node has had no link to any replica of a stream for some seconds. No election
// helps then, so the node refuses at once and the client tries another one.
func (l *Locator) outOfReach(name string) bool {
	unreached := l.obstacles().Unreached
	if len(unreached) == 0 {
		return false
	}
	stream, ok := l.directory.View().Stream(l.vhost, name)
	return ok && !slices.ContainsFunc(stream.Replicas, func(r catalog.Replica) bool {
		return !slices.Contains(unreached, string(r.Node)) || l.directory.Up(string(r.Node))
	})
}

// InBackground returns a Locator whose waits don't show as backpressure on the connection.
func (l *Locator) InBackground() *Locator {
	background := *l
	background.Waiter = &wait.Waiter{Stopping: l.Waiter.Stopping, Closed: l.Waiter.Closed, Gauge: new(atomic.Int64)}
	return &background
}

// OpenConsumerLog returns the ConsumerLog through which this node reads a stream, from a local or a remote
// replica. The caller must release it.
func (l *Locator) OpenConsumerLog(stream string) (*route.ConsumerLog, error) {
	return l.AwaitStream(func() (*route.ConsumerLog, error) {
		if l.outOfReach(stream) {
			return nil, errOutOfReach
		}
		return l.Router.OpenConsumerLog(l.Waiter, l.vhost, stream, l.config.MetadataWait)
	})
}

// leaderPause is the time between two attempts of AwaitLeader. It polls, because no event tells
// when an elected replica starts to lead.
const leaderPause = 10 * time.Millisecond

// AwaitLeader retries an operation while its stream has no leader, at most for MetadataWait.
// Clients handle "stream not available" badly, and an election is usually short.
func (l *Locator) AwaitLeader[T any](try func() (T, error)) (T, error) {
	until := time.Now().Add(l.config.MetadataWait)
	for {
		result, err := try()
		if !route.IsRetriable(err) || errors.Is(err, errOutOfReach) || time.Now().After(until) {
			return result, err
		}
		if _, ended := wait.For(l.Waiter, time.After(leaderPause), nil); ended != nil {
			return result, err
		}
	}
}

// Leader finds a stream's leader. It does not wait for an election.
func (l *Locator) Leader(stream string) (route.Target, error) {
	if l.outOfReach(stream) {
		return route.Target{}, errOutOfReach
	}
	return l.Router.Leader(l.Waiter, l.vhost, stream)
}

// LeaderOf is Leader for one incarnation, and in the background.
func (l *Locator) LeaderOf(stream *catalog.Stream) (route.Target, error) {
	return l.InBackground().leaderOf(stream)
}

func (l *Locator) leaderOf(stream *catalog.Stream) (route.Target, error) {
	leader, err := l.Leader(stream.Name)
	if err == nil && leader.Stream.Incarnation != stream.Incarnation {
		return route.Target{}, route.ErrStreamMissing
	}
	return leader, err
}

// CurrentView returns a catalog with every change that any node has confirmed so far. The answer
// "does not exist" needs that, because clients take it as final.
func (l *Locator) CurrentView(ctx context.Context) (*catalog.State, error) {
	if err := l.directory.Current(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMetadata, err)
	}
	return l.directory.View(), nil
}

// AwaitStream is AwaitLeader for a stream that another node may just have created. It catches up with
// the metadata before it reports a missing stream. That costs a raft entry, so queries do without it.
func (l *Locator) AwaitStream[T any](try func() (T, error)) (T, error) {
	result, err := l.AwaitLeader(try)
	if !errors.Is(err, route.ErrStreamMissing) {
		return result, err
	}
	ctx, cancel := context.WithTimeout(l.context, l.config.MetadataWait)
	defer cancel()
	if _, err := l.CurrentView(ctx); err != nil {
		return result, err
	}
	return l.AwaitLeader(try)
}

// AskLeader asks a stream's leader, under AwaitLeader.
func (l *Locator) AskLeader[A any](stream string, ask func(*route.Target) (A, error)) (A, error) {
	return l.AwaitLeader(func() (answer A, err error) {
		leader, err := l.Leader(stream)
		if err != nil {
			return answer, err
		}
		return ask(&leader)
	})
}

// AskReplicas asks a stream's leader. If the leader is unavailable, it asks the other replicas.
func (l *Locator) AskReplicas[A any](stream string, ask func(*route.Target) (A, error)) (answer A, err error) {
	if l.outOfReach(stream) {
		return answer, errOutOfReach
	}
	targets, err := l.Router.Readable(l.Waiter, l.vhost, stream)
	for i := range targets {
		if answer, err = ask(&targets[i]); !errors.Is(err, route.ErrUnavailable) {
			break
		}
	}
	return answer, err
}

// ledHere reports whether this node leads a stream of the connection's virtual host.
func (l *Locator) ledHere(name string) bool {
	stream, ok := l.directory.View().Stream(l.vhost, name)
	return ok && string(stream.Leader.Node) == l.config.NodeName
}

// storesWait bounds the time for which a consumer's successor, or the stop of the node, waits for
// stored offsets that this node holds. It covers an election, and stays below the 5 s for which
// clients wait for the answer to Unsubscribe.
const storesWait = 3 * time.Second

// AwaitStores waits a moment for the leaders to take the stored offsets that this node holds. Call it before a consumer
// hands over, because its successor may ask another node where to go on.
func (l *Locator) AwaitStores(streams ...chunk.Incarnation) {
	until := time.Now().Add(storesWait)
	for _, stream := range streams {
		l.Router.AwaitStores(stream, time.Until(until))
	}
}
