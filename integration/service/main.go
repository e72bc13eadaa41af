// Service is a Go application for tests and benchmarks that compare the client with that of a release. It is built
// against both, so it may use only what the last release's client exports.
//
// Its argument is publish, consume or relay. It ends after -messages, after -time or at SIGTERM, and prints its figures as JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace/millrace/client"
)

var (
	addr     = flag.String("addr", "", "host:port of a node")
	stream   = flag.String("stream", "in", "the stream to publish to, or to read")
	output   = flag.String("output", "out", "the relay's output")
	group    = flag.String("group", "app", "the consumer group")
	messages = flag.Int64("messages", 0, "end after so many messages")
	limit    = flag.Duration("time", time.Hour, "end so long after the first message")
	delay    = flag.Duration("delay", 0, "how long each call of the handler takes")
	rekey    = flag.String("rekey", "", "added to each result's key, so that the relay uses every pair of partitions")
	mark     = flag.String("mark", "", "the subject of each result")
)

const (
	bodyBytes = 100
	keyBytes  = 10 // a body begins with its routing key
)

// service counts its messages and connections.
type service struct {
	handled, connections atomic.Int64
	begin, stop          func() // only the first call counts
}

func main() {
	flag.Parse()
	if err := measure(); err != nil {
		log.Fatal(err)
	}
}

func measure() error {
	signalled, release := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer release()
	ctx, cancel := context.WithCancel(signalled)
	defer cancel()
	var s service
	var held int64
	launched := time.Now()
	var began time.Time
	s.begin = sync.OnceFunc(func() {
		began = time.Now()
		time.AfterFunc(*limit, s.stop)
	})
	s.stop = sync.OnceFunc(func() {
		held = s.connections.Load()
		cancel()
	})
	c, err := client.Open(ctx, client.Config{Addr: *addr, Dial: s.dial}, client.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := s.run(ctx, c); err != nil {
		return err
	}
	s.begin()
	s.stop()
	return json.NewEncoder(os.Stdout).Encode(map[string]any{
		"messages": s.handled.Load(), "seconds": time.Since(began).Seconds(), "start": began.Sub(launched).Seconds(),
		"connections": held, "memory": peakMemory(),
	})
}

func (s *service) run(ctx context.Context, c *client.Client) error {
	switch flag.Arg(0) {
	case "publish":
		body := make([]byte, bodyBytes)
		for i := 0; ctx.Err() == nil; i++ {
			key := fmt.Appendf(body[:0], "%0*d", keyBytes, i)
			if _, err := c.Send(context.Background(), *stream, client.Message{Body: body, RoutingKey: string(key)}); err != nil {
				return err
			}
			s.handle(1)
		}
		return c.Flush(context.Background())
	case "consume":
		return c.ConsumeBatch(ctx, *stream, *group, client.BatchOptions{}, func(_ context.Context, batch []client.Message) error {
			s.handle(len(batch))
			return nil
		})
	case "relay":
		return c.Relay(ctx, *stream, *group, *output, client.RelayOptions{}, func(_ context.Context, m client.Message) (*client.Message, error) {
			s.handle(1)
			return &client.Message{Body: m.Body, Subject: *mark, RoutingKey: string(m.Body[:keyBytes]) + *rekey}, nil
		})
	}
	return fmt.Errorf("%q is not publish, consume or relay", flag.Arg(0))
}

func (s *service) handle(n int) {
	s.begin()
	time.Sleep(*delay)
	if s.handled.Add(int64(n)) >= *messages && *messages > 0 {
		s.stop()
	}
}

func (s *service) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	s.connections.Add(1)
	return countedConn{Conn: conn, closed: sync.OnceFunc(func() { s.connections.Add(-1) })}, nil
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// peakMemory returns the most resident bytes, or 0 outside Linux. The figure of getrusage would include the parent's.
func peakMemory() (bytes int64) {
	status, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &bytes)
	return bytes << 10
}
