package link

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/replication/protocol"
)

const readTimeout = 2700 * time.Millisecond

// slowPair returns a node that receives at a rate from the node "b". Both have the default timeouts.
func slowPair(t *testing.T, secure bool, bytesPerSecond int, serve func(protocol.NodeID, *Request)) *host {
	w := newTown(t)
	slow := func(m *MuxConfig, c *Config) {
		*c = Config{}
		m.near = func(net.Conn) bool { return !secure }
		m.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := w.dial(ctx, network, addr)
			return nettest.SlowConn{Conn: conn, BytesPerSecond: bytesPerSecond}, err
		}
	}
	a, b := w.host(t, "a", withSecret(1), slow), w.host(t, "b", withSecret(1), slow)
	b.serve = serve
	a.links.Connect("b")
	a.waitEvent("up b", 1)
	if plain := a.links.find("b").up.Load().requests().plain; plain == secure {
		t.Fatalf("the link is plain: %v", plain)
	}
	return a
}

// askInto sends a request like a relay's read.
func (h *host) askInto(method uint16, bytes int, ended chan<- error) {
	if err := h.links.AskInto("b", method, nil, make([]byte, bytes), time.Now().Add(readTimeout), func(_ Response, err error) { ended <- err }); err != nil {
		h.t.Fatal(err)
	}
}

func TestAskInto_outlastsASlowLink(t *testing.T) {
	for name, c := range map[string]struct {
		secure                       bool
		reads, bytes, bytesPerSecond int
	}{
		"behind other answers":   {false, 4, 256 << 10, 250_000},
		"a long answer":          {false, 1, 1 << 20, 50_000},
		"a long answer with TLS": {true, 1, 1 << 20, 50_000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := slowPair(t, c.secure, c.bytesPerSecond, func(_ protocol.NodeID, r *Request) { r.Reply(0, make([]byte, c.bytes)) })
				ended := make(chan error, c.reads)
				for range c.reads {
					a.askInto(1, c.bytes, ended)
				}
				for i := range c.reads {
					if err := <-ended; err != nil {
						t.Errorf("read %d: %v", i, err)
					}
				}
			})
		})
	}
}

// The peer sends heartbeats, but its handler blocks, so it reads no further request.
func TestAskInto_leavesAHungPeerInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := slowPair(t, false, 250_000, func(protocol.NodeID, *Request) { <-t.Context().Done() })
		ended, began := make(chan error, 2), time.Now()
		a.askInto(1, 100, ended)
		a.askInto(1, 100, ended)
		for range 2 {
			if err := <-ended; !errors.Is(err, ErrTimeout) || time.Since(began) > readTimeout+300*time.Millisecond {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
		}
	})
}

// One read hangs at the peer, while the answers to others keep the link full.
func TestAskInto_timesOutBesideOtherAnswers(t *testing.T) {
	const hangs, works, bytes = 1, 2, 256 << 10
	synctest.Test(t, func(t *testing.T) {
		a := slowPair(t, false, 10<<20, func(_ protocol.NodeID, r *Request) {
			if r.Method == works {
				r.Reply(0, make([]byte, bytes))
			}
		})
		hung, others, began := make(chan error, 1), make(chan error, 4), time.Now()
		a.askInto(hangs, bytes, hung)
		for range cap(others) - 1 {
			a.askInto(works, bytes, others)
		}
		for len(hung) == 0 {
			a.askInto(works, bytes, others)
			if err := <-others; err != nil || time.Since(began) > readTimeout+500*time.Millisecond {
				t.Fatalf("the hung read still waits after %v; another gives %v", time.Since(began), err)
			}
		}
		if err := <-hung; !errors.Is(err, ErrTimeout) {
			t.Error(err)
		}
	})
}
