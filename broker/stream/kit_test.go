package stream

import (
	"context"
	"net"
	"testing"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
)

// idleSession returns the session of a connection, and starts neither of its goroutines. The test takes their place.
func idleSession(tb testing.TB, directory broker.Directory, conn net.Conn) *session {
	b, err := broker.New(broker.Config{}, directory, nil, nil, logins.New(logins.Config{}))
	if err != nil {
		tb.Fatal(err)
	}
	listener := make(listenerOf, 1)
	listener <- conn
	running := make(chan *broker.Client)
	go b.Serve(listener, nil, func(c *broker.Client) broker.Session { return handOver{client: c, running: running} }) //nolint:errcheck // it ends with the broker
	c := <-running
	tb.Cleanup(func() {
		c.Kill()
		_ = b.Close(context.Background())
	})
	return newSession(&Port{broker: b, groups: newGroups(directory, "n1", b.Config().GroupPatience)}, c)
}

func pipeSession(tb testing.TB, directory broker.Directory) *session {
	server, client := net.Pipe()
	tb.Cleanup(func() { client.Close() })
	return idleSession(tb, directory, server)
}

// handOver is a broker.Session that only hands its client to the test.
type handOver struct {
	broker.Session // nil; the connection never opens
	client         *broker.Client
	running        chan<- *broker.Client
}

func (s handOver) Run() error {
	s.running <- s.client
	<-s.client.Waiter().Closed
	return nil
}

// listenerOf accepts the connections in it.
type listenerOf chan net.Conn

func (l listenerOf) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l listenerOf) Close() error {
	close(l)
	return nil
}

func (listenerOf) Addr() net.Addr { return nil }
