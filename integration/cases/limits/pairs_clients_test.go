//go:build cases

package limits

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// These clients need almost no memory and CPU of their own, so that a test can have hundreds.

// crowdTimeout bounds all that one of them does.
const crowdTimeout = 5 * time.Minute

func dialCrowd(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(crowdTimeout)) // a socket takes deadlines
	return conn
}

// amqpClient uses channel 1.
type amqpClient struct {
	net.Conn
	in *bufio.Reader
}

// openAMQP logs in as guest, and calls further methods. Each must have an answer.
func openAMQP(t *testing.T, addr string, methods ...amqp091.Method) *amqpClient {
	t.Helper()
	conn := dialCrowd(t, addr)
	c := &amqpClient{conn, bufio.NewReader(conn)}
	frames := []byte(amqp091.ProtocolHeader)
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionTuneOK{})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionOpen{VirtualHost: "/"})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.ChannelOpen{})
	for _, m := range methods {
		frames = amqp091.AppendMethod(frames, 1, m)
	}
	_, err := c.Write(frames)
	for answers := 4 + len(methods); answers > 0 && err == nil; answers-- {
		_, err = c.method()
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// method reads a method. One that closes the channel or the connection is an error.
func (c *amqpClient) method() (amqp091.Method, error) {
	head, err := c.in.Peek(amqp091.HeadSize)
	if err != nil {
		return nil, err
	}
	raw := make([]byte, amqp091.FrameSize(head))
	if _, err := io.ReadFull(c.in, raw); err != nil {
		return nil, err
	}
	frame, err := amqp091.DecodeFrame(raw)
	if err != nil {
		return nil, err
	}
	m, err := new(amqp091.Decoder).Method(frame.Payload)
	switch m.(type) {
	case *amqp091.ChannelClose, *amqp091.ConnectionClose, *amqp091.BasicNack:
		return nil, fmt.Errorf("got %T%+[1]v", m)
	}
	return m, err
}

// skipDelivery reads a delivery whose body has so many bytes.
func (c *amqpClient) skipDelivery(bytes int) error {
	for bytes > 0 {
		head, err := c.in.Peek(amqp091.HeadSize)
		if err != nil {
			return err
		}
		size := int64(amqp091.FrameSize(head))
		if amqp091.FrameType(head[0]) == amqp091.FrameBody {
			bytes -= int(size) - amqp091.Overhead
		}
		if _, err := io.CopyN(sink{}, c.in, size); err != nil {
			return err
		}
	}
	return nil
}

// sink lets io.Copy use a larger buffer than io.Discard does.
type sink struct{}

func (sink) Write(p []byte) (int, error) { return len(p), nil }

func amqpMessage(exchange, key string, body []byte) []byte {
	b := amqp091.AppendMethod(nil, 1, &amqp091.BasicPublish{Exchange: []byte(exchange), RoutingKey: []byte(key)})
	return amqp091.AppendBody(amqp091.AppendHeader(b, 1, uint64(len(body)), &amqp091.Properties{}), 1, body, 128<<10)
}

// openStream logs in as guest, and sends a command that has an answer.
func openStream(t *testing.T, addr string, frameMax uint32, command wire.Command) *client.Raw {
	t.Helper()
	raw := client.NewRaw(dialCrowd(t, addr))
	err := errors.Join(
		raw.Send(&wire.PeerProperties{}), raw.Send(&wire.SaslHandshake{}),
		raw.Send(&wire.SaslAuthenticate{Mechanism: "PLAIN", Data: []byte("\x00guest\x00guest")}),
		raw.Send(&wire.Tune{FrameMax: frameMax}), raw.Send(&wire.Open{VirtualHost: "/"}), raw.Send(command),
	)
	for answers := 6; answers > 0 && err == nil; answers-- {
		_, err = raw.Next()
	}
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// want reads the next frame, which must be the command C.
func want[C wire.Command](raw *client.Raw) error {
	got, err := raw.NextCommand()
	if _, ok := got.(C); !ok && err == nil {
		return fmt.Errorf("got %T%+[1]v", got)
	}
	return err
}

func streamMessage(body []byte) []byte {
	var frame wire.PublishBuilder
	frame.Begin(nil, 1, 0)
	frame.Add(1, body)
	return frame.End()
}
