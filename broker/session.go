package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/admission"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// session is one client's connection. Its methods handle the commands (dispatch.go), and its parts
// keep the state. Its reader goroutine runs serve, and owns all state that is not marked otherwise.
// Its writer goroutine (writer.go) empties the outbox.
//
// A part knows nothing of the session; newSession gives it what it uses. Each lock belongs to one
// type, and none is held during I/O. They nest in this order: streamUses, member, and then either
// consumerUpdates or outbox.
type session struct {
	broker  *Broker
	config  *Config
	name    string // for operators: "peer -> local"
	since   time.Time
	conn    *socket.Conn
	frames  *socket.Reader
	ticket  *admission.Ticket
	account *admission.Account // the connection's share of the node's memory; set by run

	// A busy connection repeats one command, so handle keeps dispatch[lastKey].
	lastKey   wire.Key
	lastEntry dispatchEntry

	log       connectionLog
	handshake handshake           // what was negotiated
	access    access              // what the user may do
	streams   locator             // where streams are
	flow      flow                // back pressure on publishers
	out       outbox              // what waits to be written
	uses      streamUses          // the publishers and subscriptions
	updates   consumerUpdates     // what single active consumers have not answered
	displaced displacedPublishers // publishers that wait for their reference
	offsets   offsetStore

	waiter             wait.Waiter
	stopOnce, killOnce sync.Once
	writerDone         chan struct{}
}

// newSession returns the session of an accepted socket. The settings are nil on the plain port.
func newSession(b *Broker, conn net.Conn, settings *tls.Config, ticket *admission.Ticket) *session {
	s := &session{
		broker: b, config: &b.config, since: time.Now(), conn: socket.New(conn, settings), ticket: ticket,
		access:     access{directory: b.directory},
		waiter:     wait.Waiter{Stopping: make(chan struct{}), Closed: make(chan struct{}), Gauge: &b.stats.blocked},
		writerDone: make(chan struct{}),
	}
	s.name = s.conn.Peer.String() + " -> " + s.conn.Local.String()
	s.frames = socket.NewReader(s.conn.Stream, b.config.InitialFrameMax)
	s.frames.Counter, s.frames.Until = &b.stats.receivedBytes, s.since.Add(b.config.HandshakeTimeout)
	s.log = connectionLog{to: b.config.Log, name: s.name}
	s.handshake.state = connected
	s.streams = locator{access: &s.access, router: b.router, waiter: &s.waiter, config: s.config, context: b.context}
	s.flow = flow{node: &b.flow, config: s.config, waiter: &s.waiter, room: make(chan struct{}, 1)}
	s.uses = streamUses{
		streams: &s.streams, users: &b.users, groups: b.groups, out: &s.out, stats: &b.stats,
		byStream: map[chunk.Incarnation]*streamUse{}, publishers: map[uint8]*publisher{}, subscriptions: map[uint8]*subscription{},
	}
	s.updates = consumerUpdates{timeout: s.config.ConsumerUpdateTimeout, overdue: s.closeOverdue, pending: map[uint32]*member{}}
	s.displaced = displacedPublishers{streams: &s.streams, uses: &s.uses, working: &b.working}
	s.offsets = offsetStore{access: &s.access, streams: &s.streams, uses: &s.uses}
	s.out.init()
	return s
}

// run serves the connection until it ends, and then releases everything that it holds.
func (s *session) run() {
	s.account = s.config.Memory.Open(s.kill)
	defer s.account.Close()
	defer s.access.login.End()
	s.frames.Account = s.account
	s.out.setAccount(s.account)
	if err := s.conn.Handshake(s.broker.context, s.since, s.config.TLSHandshakeTimeout); err != nil {
		s.kill()
		s.broker.logEnd(s, err)
		return
	}
	go s.write()
	err := s.serve()
	if errors.Is(err, wait.ErrStopping) {
		s.flow.awaitConfirms()
	}
	s.streams.awaitStores(s.uses.allSubscriptions()...)
	s.uses.dropAll()
	s.handshake.opened.Store(false)
	if s.access.quota != nil {
		s.access.quota.Close()
	}
	if kind, ok := errors.AsType[ending](err); ok {
		kind.end(s)
	} else if errors.Is(err, io.EOF) || errors.Is(err, wait.ErrStopping) {
		s.shutDown() // the client may still be reading
	}
	s.kill()
	<-s.writerDone
	s.frames.Release()
	s.broker.logEnd(s, err)
}

// write is the writer goroutine.
func (s *session) write() {
	defer close(s.writerDone)
	if err := s.newWriter().run(); err != nil {
		if errors.Is(err, socket.ErrBlocked) {
			s.broker.stats.cutConsumers.Add(1)
		}
		s.broker.logEnd(s, err)
		s.kill()
	}
}

func (s *session) newWriter() *writer {
	stats := &s.broker.stats
	w := &writer{out: &s.out}
	w.socket.Writer = socket.NewWriter(s.conn, s.config.BlockedSocketTimeout, s.account, &stats.sentBytes)
	w.confirms = confirmer{socket: &w.socket, handshake: &s.handshake, uses: &s.uses, displaced: &s.displaced, stats: stats}
	w.deliveries = deliverer{
		socket: &w.socket, handshake: &s.handshake, uses: &s.uses, out: &s.out, groups: s.broker.groups, stats: stats,
		roundBytes: s.config.DeliverBytes,
	}
	return w
}

// recheckAccess drops the publishers and subscriptions that the user may no longer have. It closes
// the connection if the user is deleted or has lost the virtual host. Any goroutine may call it.
func (s *session) recheckAccess() {
	if !s.access.mayStay() {
		s.kill()
		return
	}
	s.uses.dropForbidden(&s.access)
}

// recheckUnless must be called after registering a connection, publisher or subscription. The user
// may have lost the permission just before, when recheckAccess could not yet find the new object.
func (s *session) recheckUnless(stillAllowed bool) {
	if !stillAllowed {
		s.recheckAccess()
	}
}

// stop ends the connection gracefully: it reads no more, but still sends the confirms that arrive
// soon. Any goroutine may call it, more than once.
func (s *session) stop() {
	s.stopOnce.Do(func() {
		close(s.waiter.Stopping)
		s.frames.Interrupt()
	})
}

// kill closes the socket and ends both goroutines. Any goroutine may call it, more than once.
func (s *session) kill() {
	s.killOnce.Do(func() {
		s.handshake.opened.Store(false)
		close(s.waiter.Closed)
		s.conn.Close()
		s.out.discard()
	})
}

// heartbeat has nothing to do, because any frame resets the read deadline.
func (s *session) heartbeat(*wire.Heartbeat) error { return nil }

func (s *session) closeByClient(q *wire.Close) error { return clientClose{q.Correlation} }

// clientClose answers Close last. A client that has the answer is not listed any more, and no
// longer counts against the limits of its user and virtual host.
type clientClose struct{ correlation uint32 }

func (clientClose) Error() string { return "closed by the client" }

func (c clientClose) end(s *session) {
	s.respond(wire.KeyClose, c.correlation, wire.CodeOK)
	s.shutDown()
}

// ending is an error of a handler that also says how to close the connection. The publishers and
// subscriptions are dropped before end is called.
type ending interface {
	error
	end(*session)
}

// violation ends a connection that broke the protocol. Before Open the broker just closes the
// socket. After Open it sends Close, and ignores all input except the response.
type violation struct {
	code  wire.ResponseCode
	cause error
}

func (v violation) Error() string { return v.code.String() + ": " + v.cause.Error() }
func (v violation) Unwrap() error { return v.cause }

// closeResponse is the start of a Close response: size, key and version. The broker searches for
// these bytes, because frame boundaries are unknown after a violation.
var closeResponse = wire.Append(nil, &wire.Response{To: wire.KeyClose})[:8]

func (v violation) end(s *session) {
	if s.handshake.state != open {
		return
	}
	s.broker.stats.count(v.code)
	s.out.answer(&wire.Close{Correlation: 1, Code: v.code, Reason: v.code.String()})
	_ = s.frames.Find(closeResponse, time.Now().Add(s.config.CloseTimeout))
	s.shutDown()
}

// answered ends a connection once the answers in its outbox are written.
type answered struct{ cause error }

func (a answered) Error() string  { return "answered and closed: " + a.cause.Error() }
func (a answered) Unwrap() error  { return a.cause }
func (a answered) end(s *session) { s.shutDown() }

// delayedRefusal ends a connection with an answer that is held back, to slow down guessing.
type delayedRefusal struct {
	answer wire.Command
	cause  error
	until  time.Time
}

func (d delayedRefusal) Error() string { return "refused: " + d.cause.Error() }
func (d delayedRefusal) Unwrap() error { return d.cause }

// end keeps reading during the delay, so that a client that disconnects frees its slot at once.
func (d delayedRefusal) end(s *session) {
	s.broker.admission.Refuse(s.ticket)
	if err := s.frames.Discard(d.until); !socket.TimedOut(err) {
		return
	}
	s.out.answer(d.answer)
	s.shutDown()
}

const (
	// flushTimeout bounds each step of a graceful end, such as writing the last answers.
	flushTimeout = 500 * time.Millisecond
	// lingerTimeout is how long the client then has to close its side. If the broker closed at
	// once, bytes still in transit would reset the connection and destroy the answers.
	lingerTimeout = 250 * time.Millisecond
)

// shutDown lets the writer finish, closes the sending side, and gives the client time to read.
func (s *session) shutDown() {
	s.out.finish()
	select {
	case <-s.writerDone:
		if s.conn.CloseWrite() {
			s.frames.Discard(time.Now().Add(lingerTimeout))
		}
	case <-s.waiter.Closed:
	case <-time.After(flushTimeout):
	}
}

// respond queues an answer that consists of a code.
func (s *session) respond(to wire.Key, correlation uint32, code wire.ResponseCode) {
	s.broker.stats.count(code)
	s.out.answer(&wire.Response{To: to, Correlation: correlation, Code: code})
}

// refuse queues the answer to a request that failed.
func (s *session) refuse(request wire.Command, err error) {
	code := codeOf(err)
	s.broker.stats.count(code)
	if errors.Is(err, admission.ErrQuota) || errors.Is(err, admission.ErrStreamsFull) || errors.Is(err, catalog.ErrLimit) {
		s.broker.warn(s.conn.Peer, err, "connection", s.name)
	}
	if answer := wire.Refusal(request, code); answer != nil {
		s.out.answer(answer)
	}
}

// reply queues "ok", or the refusal for err. It reports whether the request succeeded.
func (s *session) reply(request wire.Command, correlation uint32, err error) bool {
	if err != nil {
		s.refuse(request, err)
		return false
	}
	s.respond(request.Key(), correlation, wire.CodeOK)
	return true
}

// requestContext bounds the time of one command.
func (s *session) requestContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.broker.context, s.config.RequestTimeout)
}
