package broker

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// Client is the protocol-independent state of a connection: its socket, its login, its share of the
// limits, and its access to streams. A session calls its methods from the goroutine of Session.Run,
// unless they say otherwise.
type Client struct {
	// The maker of the session sets these.
	Protocol string // ProtocolStream, ProtocolAMQP or ProtocolKafka
	OnKill   func() // Kill calls it once; may be nil

	broker  *Broker
	config  *Config
	name    string // for operators: "peer -> local"
	since   time.Time
	conn    *socket.Conn
	frames  *socket.Reader
	ticket  *admission.Ticket
	account *admission.Account // the connection's share of the node's memory; set by attend

	// The handshake sets vhost and quota, which never change after Open. A renewal changes the login's rights, but not its user.
	login logins.Session
	vhost string
	quota *admission.QuotaUse // nil until the client has entered a virtual host

	log     connectionLog
	streams Locator
	flow    Flow
	opened  atomic.Bool // from entering a virtual host until the connection ends

	waiter             wait.Waiter
	stopOnce, killOnce sync.Once
}

// Session speaks one protocol with one Client. Any goroutine may call the methods other than Run,
// but only does so once the client has entered a virtual host.
type Session interface {
	// Run serves the connection until it ends, kills the client, and returns the reason.
	Run() error
	// Describe adds what only the protocol knows.
	Describe(*Connection)
	// NamedConsumers lists the connection's consumers that have a name. It must not wait for the disk.
	NamedConsumers() []NamedConsumer
	// RecheckAccess ends what the user may no longer do. It must not wait for the client.
	RecheckAccess()
	// RecheckService sends away the publishers and consumers whose stream the node can't serve, for example because
	// it is cut off from the majority. It must not wait for the client.
	RecheckService()
	// Publishing returns the stream of each publisher.
	Publishing() []chunk.Incarnation
	// Dismiss closes the connection for an operator.
	Dismiss(reason string)
}

// Protocol makes the session of a new connection.
type Protocol func(*Client) Session

// newClient returns the client of an accepted socket. The settings are nil on a plain port.
func newClient(b *Broker, conn net.Conn, settings *tls.Config, ticket *admission.Ticket) *Client {
	c := &Client{
		broker: b, config: &b.config, since: time.Now(), conn: socket.New(conn, settings), ticket: ticket,
		waiter: wait.Waiter{Stopping: make(chan struct{}), Closed: make(chan struct{}), Gauge: &b.stats.blocked},
	}
	c.setName()
	c.frames = socket.NewReader(c.conn.Stream, b.config.InitialFrameMax)
	c.frames.Counter = &b.stats.receivedBytes
	c.frames.Until = c.since.Add(b.config.HandshakeTimeout)
	c.streams = Locator{Router: b.router, Waiter: &c.waiter, directory: b.directory, config: c.config, context: b.context, obstacles: b.Obstacles}
	c.flow = b.newFlow(&c.waiter)
	return c
}

// setName names the connection by its addresses. Call it only before the session runs.
func (c *Client) setName() {
	c.name = c.conn.Peer.String() + " -> " + c.conn.Local.String()
	c.log = connectionLog{to: c.config.Log, name: c.name}
}

// attend runs a session, and then releases what the client holds.
func (c *Client) attend(s Session) {
	c.account = c.config.Memory.Open(c.Kill)
	defer c.account.Close()
	defer c.login.End()
	c.frames.Account = c.account
	err := c.learnPeer()
	if err == nil {
		err = c.conn.Handshake(c.broker.context, c.since, c.config.TLSHandshakeTimeout)
	}
	if err == nil {
		err = s.Run()
	}
	c.Kill()
	c.frames.Release()
	c.logEnd(err)
}

// Config returns the broker's settings, with their defaults filled in.
func (c *Client) Config() *Config { return c.config }

// Broker returns the broker that serves the client.
func (c *Client) Broker() *Broker { return c.broker }

// Directory returns the cluster's metadata.
func (c *Client) Directory() Directory { return c.broker.directory }

// Streams returns what finds the replicas of the client's streams.
func (c *Client) Streams() *Locator { return &c.streams }

// Flow returns the backpressure on the client's publishers.
func (c *Client) Flow() *Flow { return &c.flow }

// Name identifies the connection for operators.
func (c *Client) Name() string { return c.name }

// Log returns a logger that names the connection.
func (c *Client) Log() Logger { return &c.log }

// Warn logs a mistake of the client with its user, within a rate limit. Any goroutine may call it.
func (c *Client) Warn(err error, pairs ...any) {
	c.warn(err, append([]any{"connection", c.name}, pairs...)...)
}

// Lost logs that messages were lost or skipped, within a rate limit that all clients share. Any
// goroutine may call it.
func (c *Client) Lost(message string, pairs ...any) {
	if suppressed, due := c.broker.losses.Allow(warningPause); due {
		c.log.Warn(message, append(pairs, "more", suppressed)...)
	}
}

// Conn returns the connection.
func (c *Client) Conn() *socket.Conn { return c.conn }

// Reader returns the connection's input.
func (c *Client) Reader() *socket.Reader { return c.frames }

// NewWriter returns the connection's output. Call it once, and pass what wakes its goroutine.
func (c *Client) NewWriter(wake chan struct{}) socket.Writer {
	return socket.NewWriter(c.conn, c.config.BlockedSocketTimeout, c.account, c.config.Spool, &c.broker.stats.sentBytes, wake)
}

// Account returns the connection's share of the node's memory.
func (c *Client) Account() *admission.Account { return c.account }

// Ticket returns the connection's admission ticket, which holds its place among the connections
// that may be logging in at once.
func (c *Client) Ticket() *admission.Ticket { return c.ticket }

// Waiter returns the Waiter that interrupts Run's goroutine when the connection ends.
func (c *Client) Waiter() *wait.Waiter { return &c.waiter }

// WriteFailed ends a connection whose output has failed. Any goroutine may call it.
func (c *Client) WriteFailed(err error) {
	if errors.Is(err, socket.ErrBlocked) {
		c.broker.stats.disconnectedConsumers.Add(1)
	}
	c.logEnd(err)
	c.Kill()
}

// Stop ends the connection gracefully: it reads no more, but still sends the confirms that arrive
// soon. Any goroutine may call it, more than once.
func (c *Client) Stop() {
	c.stopOnce.Do(func() {
		c.frames.Interrupt()
		close(c.waiter.Stopping)
	})
}

// Kill closes the socket and ends all waits. Any goroutine may call it, more than once.
func (c *Client) Kill() {
	c.killOnce.Do(func() {
		c.opened.Store(false)
		close(c.waiter.Closed)
		c.conn.Close()
		if c.OnKill != nil {
			c.OnKill()
		}
	})
}

const (
	// FlushTimeout bounds each step of a graceful end, such as writing the last answers.
	FlushTimeout = 500 * time.Millisecond
	// lingerTimeout is how long the client then has to close its side. If the broker closed at
	// once, bytes still in transit would reset the connection and destroy the answers.
	lingerTimeout = 250 * time.Millisecond
)

// Linger waits until the last answers are written, closes the sending side, and gives the client
// time to read.
func (c *Client) Linger(written <-chan struct{}) {
	select {
	case <-written:
		if c.conn.CloseWrite() {
			c.frames.Discard(time.Now().Add(lingerTimeout))
		}
	case <-c.waiter.Closed:
	case <-time.After(FlushTimeout):
	}
}
