package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/internal/pace"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// Broker serves the clients of one node.
type Broker struct {
	config         Config
	directory      Directory
	router         *route.Router // takes the commands of this node's clients to replicas
	server         *route.Server // carries out the commands of other nodes' clients
	admission      *admission.Control
	proxies        proxies
	untracked      *regexp.Regexp // Config.UntrackedConsumers
	logins         *logins.Guard
	quotas         *admission.Quotas
	flow           nodeFlow
	watchers       streamWatchers
	groups         atomic.Pointer[GroupHooks]
	waker          socket.Waker
	changes        changeQueue
	properties     wire.Properties
	stats          counters
	warnings       admission.LogLimiter
	losses         pace.Limiter // rate-limits the log entries about lost messages
	cursorMemory   cursor.Memory
	catchUps       catchUps
	catalogChanged wait.Broadcast
	obstacles      atomic.Pointer[Obstacles]

	context context.Context // ends when the broker closes
	cancel  context.CancelFunc
	working sync.WaitGroup // sessions and background goroutines

	mu        sync.Mutex // guards the fields below
	listeners map[net.Listener]struct{}
	sessions  map[*Client]Session
	closed    bool
	suspended atomic.Uint32 // a Suspension; readers need no lock
}

// ErrClosed is what Serve returns after Close.
var ErrClosed = errors.New("broker: closed")

// New returns a broker without listeners. If peers is nil, clients can't publish to streams that
// other nodes lead. The guard decides who may log in. The error lists every problem of the configuration.
func New(config Config, directory Directory, replicas route.Replicas, peers route.Peers, guard *logins.Guard) (*Broker, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	config = config.withDefaults()
	config.InitialFrameMax = max(config.InitialFrameMax, uint32(guard.LoginBytesMax())) // a token can be large
	config.Notices = cmp.Or(config.Notices, new(notices.List))
	if config.Memory == nil {
		config.Memory = admission.NewBudget(max(2*config.UnconfirmedBytesNode, memoryMin))
	}
	// The other half of the memory is for partial frames and unread answers.
	config.UnconfirmedBytesNode = min(config.UnconfirmedBytesNode, config.Memory.Max()/2)
	config.RelayMemory = min(config.RelayMemory, config.Memory.Max()/relayedPart)
	b := &Broker{
		config: config, directory: directory,
		logins: guard, catchUps: catchUps{turn: make(chan struct{}, 1)},
		admission: admission.NewControl(admission.ConnectionLimits{
			Connections: config.Connections, ConnectionsPerAddress: config.ConnectionsPerAddress,
			NewConnectionsPerAddress: config.NewConnectionsPerAddress,
			Unopened:                 config.Unopened, UnopenedPerAddress: config.UnopenedPerAddress,
		}),
		warnings:   admission.LogLimiter{Window: warningPause, LinesMax: warningsMax},
		quotas:     admission.NewQuotas(config.NodeName, config.Connections),
		changes:    changeQueue{wake: make(chan struct{}, 1)},
		properties: serverProperties(config),
		watchers:   streamWatchers{byStream: map[chunk.Incarnation]map[*streamWatcher]bool{}},
		listeners:  map[net.Listener]struct{}{},
		sessions:   map[*Client]Session{},
	}
	b.proxies, _ = parseProxies(config.Proxies) // Validate has checked them
	b.untracked = regexp.MustCompile(config.UntrackedConsumers)
	b.obstacles.Store(&Obstacles{})
	b.context, b.cancel = context.WithCancel(context.Background())
	b.router = route.New(b.context, route.Config{
		Node: config.NodeName, Catalog: directory, Replicas: replicas, Peers: peers, RequestTimeout: config.RequestTimeout,
		RelayedBytes: config.RelayMemory, Memory: config.Memory, ConsumerLogFailed: b.consumerLogFailed, Subscribed: b.connected, PostponeZero: b.postponeZero,
	})
	b.server = route.NewServer(b.router, b.quotas, b.flow.stopsLeaders)
	unsubscribe := directory.Subscribe(b.changes.put)
	b.working.Go(func() {
		defer unsubscribe()
		b.followCatalog()
	})
	return b, nil
}

// Config returns the settings, with their defaults filled in.
func (b *Broker) Config() *Config { return &b.config }

// Directory returns the cluster's metadata.
func (b *Broker) Directory() Directory { return b.directory }

// Go runs a port's background task. Close cancels its context, and waits for it.
func (b *Broker) Go(task func(context.Context)) { b.working.Go(func() { task(b.context) }) }

// Serve accepts connections of a protocol until the listener fails, and returns ErrClosed after Close. The connections of
// all protocols share the broker's limits. The settings are nil on a plain port. The broker sends many TLS records at a
// time, so they should have DynamicRecordSizingDisabled.
func (b *Broker) Serve(listener net.Listener, settings *tls.Config, protocol Protocol) error {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		listener.Close()
		return ErrClosed
	}
	b.listeners[listener] = struct{}{}
	b.mu.Unlock()
	for {
		conn, err := listener.Accept()
		switch {
		case err == nil:
			b.accept(conn, settings, protocol)
		case b.context.Err() != nil:
			return ErrClosed
		case isRetriable(err):
			// The process may be out of descriptors. Other connections can end during the pause.
			select {
			case <-time.After(acceptPause):
			case <-b.context.Done():
			}
		default:
			return err
		}
	}
}

const acceptPause = 20 * time.Millisecond

func isRetriable(err error) bool {
	var netErr interface{ Temporary() bool }
	return errors.As(err, &netErr) && netErr.Temporary()
}

// accept starts a session, or closes the socket. It blocks until the limit on unfinished logins
// admits the connection.
func (b *Broker) accept(conn net.Conn, settings *tls.Config, protocol Protocol) {
	var c *Client
	ready := make(chan struct{})
	peer := socket.AddrPort(conn.RemoteAddr())
	counted := peer.Addr()
	if b.proxies.include(counted) {
		counted = netip.Addr{} // until learnPeer knows the client
	}
	ticket, err := b.admission.Admit(b.context, counted, func() {
		<-ready
		c.Kill()
	})
	if err != nil {
		conn.Close()
		if b.context.Err() == nil {
			b.stats.refused.Add(1)
			b.warn(peer, "", err)
		}
		return
	}
	c = newClient(b, conn, settings, ticket)
	s := protocol(c)
	close(ready)
	b.stats.accepted.Add(1)
	b.mu.Lock()
	if b.closed || b.Suspended() != 0 {
		b.mu.Unlock()
		b.admission.Ended(ticket)
		conn.Close()
		return
	}
	b.sessions[c] = s
	b.working.Go(func() {
		c.attend(s)
		b.admission.Ended(ticket)
		b.mu.Lock()
		delete(b.sessions, c)
		b.mu.Unlock()
	})
	b.mu.Unlock()
}

// Close closes the listeners and ends all sessions. Each session first gets a moment to confirm
// what was published. Close returns when all have ended; it disconnects the rest when ctx ends.
func (b *Broker) Close(ctx context.Context) error {
	b.cancel()
	b.mu.Lock()
	b.closed = true
	for listener := range b.listeners {
		listener.Close()
	}
	sessions := slices.Collect(maps.Keys(b.sessions))
	b.mu.Unlock()
	for _, s := range sessions {
		s.Stop()
	}
	done := make(chan struct{})
	go func() {
		b.working.Wait()
		b.router.Close(ctx, storesWait)
		if groups := b.groups.Load(); groups != nil {
			groups.AwaitLeaves(ctx)
		}
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		for _, s := range sessions {
			s.Kill()
		}
		<-done
		return ctx.Err()
	}
}

// Linger keeps answering other nodes for a moment if this node's closing leaders have refused their offset stores, so
// that those nodes can resend the stores. Call it after the replicas have closed, and before the links between the
// nodes close.
func (b *Broker) Linger(ctx context.Context) { b.server.Linger(ctx) }

// SetAlarm blocks or unblocks publishers for a reason such as "memory". Consumers are not affected.
func (b *Broker) SetAlarm(reason string, on bool) {
	b.flow.setAlarm(reason, on)
	b.alarmChanged(on)
}

// SetDiskAlarm is SetAlarm for the streams that this node leads. Publishers of other streams go on,
// because their messages need no disk space on this node.
func (b *Broker) SetDiskAlarm(on bool) {
	b.flow.diskAlarm.Store(on)
	b.alarmChanged(on)
}

// alarmChanged wakes waiting publishers for a new alarm too, so that they can tell their clients.
func (b *Broker) alarmChanged(on bool) {
	b.flow.capacity.Announce()
	if !on {
		b.server.AlarmEnded()
	}
}

// ServePeer carries out a request of another node's broker without blocking. It calls reply once, from any goroutine.
func (b *Broker) ServePeer(node string, method route.Method, body []byte, reply func(route.Status, []byte)) {
	b.server.Serve(node, method, body, reply)
}

// ServeRead answers another node's request for committed chunks of a local replica. It does not block, and calls
// reply once, from any goroutine.
func (b *Broker) ServeRead(node string, body []byte, reply func(route.Status, *segstore.Chunk)) {
	b.server.Read(node, body, reply)
}

// PeerGone cleans up after the link to a node broke. It ends the publishers whose messages were
// forwarded over that link to a stream's leader, and the notifications of newly committed messages
// that each node sent for the other's consumers. Call it before the first request of the next link.
func (b *Broker) PeerGone(node string) {
	b.server.PeerGone(node)
	b.router.PeerGone(node)
}
