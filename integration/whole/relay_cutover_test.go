package whole

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// withoutTimelines makes a node look like RabbitMQ to a relay: it renames the statistics that identify a timeline.
func withoutTimelines(cfg client.Config) client.Config {
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &renamingConn{Conn: conn}, nil
	}
	return cfg
}

type renamingConn struct {
	net.Conn
	frame bytes.Buffer // its unread rest
}

func (c *renamingConn) Read(into []byte) (int, error) {
	if c.frame.Len() == 0 {
		if _, err := io.CopyN(&c.frame, c.Conn, wire.SizeSize); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(&c.frame, c.Conn, int64(binary.BigEndian.Uint32(c.frame.Bytes()))); err != nil {
			return 0, err
		}
		for _, stat := range []string{wire.StatTimeline, wire.StatIncarnation} {
			if at := bytes.Index(c.frame.Bytes(), []byte(stat)); at >= 0 {
				c.frame.Bytes()[at] = '_'
			}
		}
	}
	return c.frame.Read(into)
}

// One partition of the output never gets a result. Only the checkpoints show that it has lost none.
func TestRelay_movesFromRabbitMQ(t *testing.T) {
	for name, c := range map[string]struct {
		prefix       string
		lacksOldName bool
	}{
		"first":     {},
		"second":    {prefix: "v2"},
		"forgotten": {prefix: "v2", lacksOldName: true},
	} {
		t.Run(name, func(t *testing.T) {
			runRelayTest(t, "n1", func(s *relaySite) {
				s.onRabbitMQ = true
				s.relayAll(100)
				s.options.Prefix = c.prefix
				s.relayAll(100)
				s.onRabbitMQ = false
				if c.lacksOldName {
					s.deleteFirstNames()
				}
				if calls := s.relayAll(10); calls != 10 {
					s.fail("W2: a move that has lost nothing has made %d calls for 10 inputs", calls)
				}
			})
		})
	}
}

func TestRelay_movesFromRabbitMQToAnEmptyOutput(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.onRabbitMQ = true
		s.relayAll(100)
		s.onRabbitMQ = false
		s.command("super delete out --yes", "super create out --partitions 3")
		s.relayAll(10)
	})
}

// The last checkpoints show no ids, so they would take an empty output for a complete one.
func TestRelay_trustsNoCheckpointForARecreatedOutput(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(100)
		s.deleteFirstNames()
		s.relayAll(0)
		s.command("super delete out --yes", "super create out --partitions 3")
		s.relayAll(10)
	})
}
