package kafkadiff

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/kafkaforms"
)

// timeout bounds each wait for a broker, on a busy machine.
const timeout = 40 * time.Second

// errClosed is an answer too. Any other error of a connection ends the run.
var errClosed = errors.New("the broker has closed the connection")

// Both brokers have the user guest with this password.
const guestToken = "\x00guest\x00guest"

// conn sends one request at a time, and never retries.
type conn struct {
	socket    net.Conn
	formatter *kmsg.RequestFormatter
	sent      int32
}

func dial(addr, clientID string) (*conn, error) {
	socket, err := net.DialTimeout("tcp", addr, timeout)
	return &conn{socket: socket, formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))}, err
}

// logIn returns a connection of guest.
func logIn(addr, clientID string) (*conn, error) {
	c, err := dial(addr, clientID)
	if err != nil {
		return nil, err
	}
	if _, err = c.ask(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}); err == nil {
		_, err = c.ask(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(guestToken)})
	}
	if err == nil { // or the port takes it for @platformatic/kafka
		_, err = c.ask(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "kafkadiff", ClientSoftwareVersion: "1"})
	}
	if err != nil {
		c.close()
		return nil, fmt.Errorf("log in: %s", err) // not errClosed, because it is no step's answer
	}
	return c, nil
}

func (c *conn) close() { _ = c.socket.Close() }

func (c *conn) send(q kmsg.Request) error {
	c.sent++
	return c.write(c.formatter.AppendRequest(nil, kafkaforms.WithList(q), c.sent))
}

func (c *conn) write(frame []byte) error {
	_ = c.socket.SetDeadline(time.Now().Add(timeout)) // the write fails too
	_, err := c.socket.Write(frame)
	return closedUnlessLate(err)
}

func (c *conn) read() ([]byte, error) {
	var size uint32
	if err := binary.Read(c.socket, binary.BigEndian, &size); err != nil {
		return nil, closedUnlessLate(err)
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(c.socket, frame)
	return frame, closedUnlessLate(err)
}

func closedUnlessLate(err error) error {
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return errClosed
}

func (c *conn) ask(q kmsg.Request) (kmsg.Response, error) {
	if err := c.send(q); err != nil {
		return nil, err
	}
	frame, err := c.read()
	if err != nil {
		return nil, err
	}
	a := q.ResponseKind()
	headerBytes := 4
	if a.IsFlexible() && kmsg.Key(a.Key()) != kmsg.ApiVersions {
		headerBytes++ // no tags
	}
	if len(frame) < headerBytes || int32(binary.BigEndian.Uint32(frame)) != c.sent {
		return nil, fmt.Errorf("the answer % .20x does not belong to request %d", frame, c.sent)
	}
	err = a.ReadFrom(frame[headerBytes:])
	kafkaforms.Unlist(a)
	return a, err
}

// ask is conn.ask for a caller that knows the answer's type.
func ask[A kmsg.Response](c *conn, q kmsg.Request) (A, error) {
	a, err := c.ask(q)
	typed, _ := a.(A)
	return typed, err
}

// await repeats a check until it holds. It is for what a broker does in the background, and announces to nobody.
func await(what string, holds func() (bool, error)) error {
	pause := time.NewTicker(2 * time.Millisecond)
	defer pause.Stop()
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); <-pause.C {
		if done, err := holds(); done || err != nil {
			return err
		}
	}
	return fmt.Errorf("waited %v until %s", timeout, what)
}
