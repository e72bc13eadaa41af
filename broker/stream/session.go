package stream

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// session is a connection of the stream protocol. Its methods handle the commands (session_dispatch.go), and its parts
// keep the state. Its reader goroutine runs serve, and owns all state that is not marked otherwise.
// Its writer goroutine (session_writer.go) empties the outbox.
//
// A part knows nothing of the session; newSession gives it what it uses. Each lock belongs to one
// type, and none is held during I/O. They nest in this order: streamUses, member, and then either
// consumerUpdates or outbox.
type session struct {
	client
	port    *Port
	config  *broker.Config
	frames  *socket.Reader
	streams *broker.Locator

	// A busy connection repeats one command, so handle keeps dispatch[lastKey].
	lastKey   wire.Key
	lastEntry dispatchEntry

	handshake   handshake           // what was negotiated
	out         outbox              // what waits to be written
	uses        streamUses          // the publishers and subscriptions
	updates     consumerUpdates     // what single active consumers have not answered
	displaced   displacedPublishers // publishers whose name a newer publisher has taken
	checksStart atomic.Bool         // checkStartAhead is asking a leader
	offsets     offsetStore
	flood       flood

	writerDone chan struct{}
}

// newSession returns the session of a client of the stream port.
func newSession(p *Port, c *broker.Client) *session {
	s := &session{client: client{c}, port: p, config: c.Config(), frames: c.Reader(), streams: c.Streams(), writerDone: make(chan struct{})}
	s.handshake.state = connected
	c.Protocol = broker.ProtocolStream
	c.OnKill = s.out.discard
	s.uses = streamUses{
		client: s.client, groups: p.groups, out: &s.out, stats: &p.stats, scans: &p.endedScans,
		library: &s.handshake.library, disconnectIfFenced: s.disconnectIfFenced,
		byStream: map[chunk.Incarnation]*streamUse{}, publishers: map[uint8]*publisher{}, subscriptions: map[uint8]*subscription{},
	}
	s.updates = consumerUpdates{timeout: s.config.ConsumerUpdateTimeout, overdue: s.closeOverdue, pending: map[uint32]*member{}}
	s.displaced = displacedPublishers{client: s.client, uses: &s.uses}
	s.offsets = offsetStore{library: &s.handshake.library, client: s.client, streams: s.streams, uses: &s.uses}
	s.out.init()
	return s
}

// Run implements broker.Session.
func (s *session) Run() error {
	s.out.setAccount(s.Account())
	go s.write()
	err := s.serve()
	if errors.Is(err, wait.ErrStopping) {
		s.Flow().AwaitConfirms(broker.FlushTimeout)
	}
	s.awaitStores(s.uses.allSubscriptions()...)
	s.uses.dropAll()
	s.Leave()
	if kind, ok := errors.AsType[closeError](err); ok {
		kind.end(s)
	} else if errors.Is(err, io.EOF) || errors.Is(err, wait.ErrStopping) {
		s.shutDown() // the client may still be reading
	}
	s.Kill()
	<-s.writerDone
	return s.blame(err)
}

// write is the writer goroutine.
func (s *session) write() {
	defer close(s.writerDone)
	if err := s.newWriter().run(); err != nil {
		s.WriteFailed(err)
	}
}

func (s *session) newWriter() *writer {
	w := &writer{out: &s.out}
	w.socket.Writer = s.NewWriter(s.out.wake)
	w.confirms = confirmer{socket: &w.socket, handshake: &s.handshake, uses: &s.uses, displaced: &s.displaced, stats: &s.port.stats}
	w.deliveries = deliverer{
		client: s.Client, socket: &w.socket, handshake: &s.handshake, uses: &s.uses, out: &s.out, groups: s.port.groups,
		sharedBytes: &s.port.sharedBytes, admit: w.socket.Admit, cursors: s.NewKeeper(&w.socket.Writer),
	}
	return w
}

// RecheckAccess drops or pauses the publishers and subscriptions that the user may no longer have. It closes
// the connection if the user is deleted or has lost the virtual host. Any goroutine may call it.
func (s *session) RecheckAccess() {
	switch {
	case !s.MayStay():
		s.Kill()
	case s.handshake.library.givesUp:
		s.pauseForbidden()
	default:
		s.uses.dropForbidden()
	}
}

// recheckUnless checks the session's access again, unless it is still allowed. It must be called after
// registering a connection, publisher or subscription. The user may have lost the permission just before, when
// RecheckAccess could not yet find the new object.
func (s *session) recheckUnless(stillAllowed bool) {
	if !stillAllowed {
		s.RecheckAccess()
	}
}

// Dismiss closes the socket without sending Close.
func (s *session) Dismiss(string) { s.Kill() }

// heartbeat has nothing to do, because any frame resets the read deadline.
func (s *session) heartbeat(*wire.Heartbeat) error { return nil }

// respond queues an answer that consists of a code.
func (s *session) respond(to wire.Key, correlation uint32, code wire.ResponseCode) {
	s.port.stats.count(code)
	s.out.answer(&wire.Response{To: to, Correlation: correlation, Code: code})
}

// refuse queues the answer to a request that failed.
func (s *session) refuse(request wire.Command, err error) {
	code := codeOf(err)
	s.port.stats.count(code)
	if needsOperator(err) {
		s.Warn(err)
	}
	if s.handshake.properties[wire.PropertyAlarms] == "true" {
		code = alarmCodeOf(err)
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
