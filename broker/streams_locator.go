package broker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// locator finds the replicas of streams in one connection's virtual host. It waits for leaders
// and for other nodes, but never longer than the connection lasts.
type locator struct {
	access  *access
	router  *route.Router
	waiter  *wait.Waiter
	config  *Config
	context context.Context // ends when the broker closes
	// obstacles is Broker.Obstacles.
	obstacles func() *Obstacles
}

var errOutOfReach = fmt.Errorf("%w: this node reaches none of its replicas", route.ErrUnavailable)

// outOfReach reports whether this node has had no link to any replica of a stream for some seconds. No election
// helps then, so the node refuses at once and the client tries another one.
func (l *locator) outOfReach(name string) bool {
	unreached := l.obstacles().Unreached
	if len(unreached) == 0 {
		return false
	}
	stream, ok := l.access.stream(name)
	return ok && !slices.ContainsFunc(stream.Replicas, func(r catalog.Replica) bool {
		return !slices.Contains(unreached, string(r.Node)) || l.access.directory.Up(string(r.Node))
	})
}

// inBackground returns a locator whose waits don't show as backpressure on the connection.
func (l *locator) inBackground() *locator {
	background := *l
	background.waiter = &wait.Waiter{Stopping: l.waiter.Stopping, Closed: l.waiter.Closed, Gauge: new(atomic.Int64)}
	return &background
}

// exists reports whether the catalog still has a stream.
func (l *locator) exists(stream chunk.Incarnation) bool {
	_, exists := l.access.directory.View().Incarnation(stream)
	return exists
}

// storer finds the target that takes the stored offsets of a stream.
func (l *locator) storer(stream string) (route.Target, error) {
	return l.router.Storer(l.waiter, l.access.vhost, stream)
}

// openRelay returns the Relay through which this node reads a stream, from a local or a remote
// replica. The caller must release it.
func (l *locator) openRelay(stream string) (*route.Relay, error) {
	return awaitStream(l, func() (*route.Relay, error) {
		if l.outOfReach(stream) {
			return nil, errOutOfReach
		}
		return l.router.OpenRelay(l.waiter, l.access.vhost, stream, l.config.MetadataWait)
	})
}

// openReader opens a reader at the position that the client asks for. If the replica that the Relay reads has not
// reached it, the reader is a placeholder, which the writer goroutine replaces once the replica has caught up.
func (l *locator) openReader(relay *route.Relay, spec segstore.Spec) (*segstore.Reader, route.Start, error) {
	var start route.Start
	reader, err := awaitLeader(l, func() (_ *segstore.Reader, err error) {
		if start, err = l.router.FindStart(l.waiter, relay, spec); err != nil {
			return nil, err
		}
		if start.Ahead {
			return relay.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: math.MaxInt64})
		}
		return relay.Attach(start.Spec)
	})
	return reader, start, err
}

// leaderPause is the time between two attempts of awaitLeader. It polls, because no event tells
// when an elected replica starts to lead.
const leaderPause = 10 * time.Millisecond

// awaitLeader retries an operation while its stream has no leader, at most for MetadataWait.
// Clients handle "stream not available" badly, and an election is usually short.
func awaitLeader[T any](l *locator, try func() (T, error)) (T, error) {
	until := time.Now().Add(l.config.MetadataWait)
	for {
		result, err := try()
		if !route.IsRetriable(err) || errors.Is(err, errOutOfReach) || time.Now().After(until) {
			return result, err
		}
		if _, ended := wait.For(l.waiter, time.After(leaderPause), nil); ended != nil {
			return result, err
		}
	}
}

// leader finds the leader of a stream in the connection's virtual host.
func (l *locator) leader(stream string) (route.Target, error) {
	if l.outOfReach(stream) {
		return route.Target{}, errOutOfReach
	}
	return l.router.Leader(l.waiter, l.access.vhost, stream)
}

// currentView returns a catalog with every change that any node has confirmed so far. The answer
// "does not exist" needs that, because clients take it as final.
func (l *locator) currentView(ctx context.Context) (*catalog.State, error) {
	if err := l.access.directory.Current(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMetadata, err)
	}
	return l.access.directory.View(), nil
}

// awaitStream is awaitLeader for a stream that another node may just have created. It catches up with
// the metadata before it reports a missing stream. That costs a raft entry, so queries do without it.
func awaitStream[T any](l *locator, try func() (T, error)) (T, error) {
	result, err := awaitLeader(l, try)
	if !errors.Is(err, route.ErrStreamMissing) {
		return result, err
	}
	ctx, cancel := context.WithTimeout(l.context, l.config.MetadataWait)
	defer cancel()
	if _, err := l.currentView(ctx); err != nil {
		return result, err
	}
	return awaitLeader(l, try)
}

// leaderToRead finds the leader of a stream that the user may read.
func (l *locator) leaderToRead(stream string) (route.Target, error) {
	if !l.access.may(catalog.Read, stream) {
		return route.Target{}, errAccess
	}
	return l.leader(stream)
}

// askAnyReplica asks the leader of a stream that the user may read. If the leader is unavailable,
// it asks the other replicas.
func askAnyReplica[A any](l *locator, stream string, ask func(*route.Target) (A, error)) (answer A, err error) {
	if !l.access.may(catalog.Read, stream) {
		return answer, errAccess
	}
	return askReplicas(l, stream, ask)
}

func askReplicas[A any](l *locator, stream string, ask func(*route.Target) (A, error)) (answer A, err error) {
	if l.outOfReach(stream) {
		return answer, errOutOfReach
	}
	targets, err := l.router.Readable(l.waiter, l.access.vhost, stream)
	for i := range targets {
		if answer, err = ask(&targets[i]); !errors.Is(err, route.ErrUnavailable) {
			break
		}
	}
	return answer, err
}

// ledHere reports whether this node leads a stream of the connection's virtual host.
func (l *locator) ledHere(name string) bool {
	stream, ok := l.access.stream(name)
	return ok && string(stream.Leader.Node) == l.config.NodeName
}

// storesWait bounds the time for which a consumer's successor, or the stop of the node, waits for
// stored offsets that this node holds. It covers an election, and stays below the 5 s for which
// clients wait for the answer to Unsubscribe.
const storesWait = 3 * time.Second

// awaitStores waits for the offsets that this node holds for the streams of single active
// consumers. Call it before they stop being active: the successor may ask another node where to go
// on. Only the connection's reader goroutine may call it.
func (l *locator) awaitStores(subs ...*subscription) {
	until := time.Now().Add(storesWait)
	for _, sub := range subs {
		if sub != nil && sub.member != nil {
			l.router.AwaitStores(sub.use.stream.Incarnation, time.Until(until))
		}
	}
}
