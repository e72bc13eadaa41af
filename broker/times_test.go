package broker_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/wire"
)

// The tests of this file run in virtual time, over connections in memory: hours
// take no time, and a moment is exact.

// pass lets virtual time go by; false says that the test is over.
func pass(t testing.TB, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-t.Context().Done():
		return false
	}
}

// slowConn reads little at a time, with pauses if it is told to.
type slowConn struct {
	net.Conn
	t     testing.TB
	pause time.Duration
}

func (c *slowConn) Read(b []byte) (int, error) {
	if c.pause > 0 {
		pass(c.t, c.pause)
		b = b[:min(len(b), 30_000)]
	}
	return c.Conn.Read(b)
}

// moments reads until the connection ends, and returns when each frame came and
// when it ended, since start. It answers by the given function.
func (p *peer) moments(start time.Time) (heartbeats []time.Duration, end time.Duration) {
	p.t.Helper()
	for {
		c, err := p.NextCommand()
		switch {
		case errors.Is(err, io.EOF):
			return heartbeats, time.Since(start)
		case err != nil:
			p.t.Fatal(err)
		}
		if _, ok := c.(*wire.Heartbeat); !ok {
			p.t.Fatalf("got %+v", c)
		}
		heartbeats = append(heartbeats, time.Since(start))
	}
}

func TestHeartbeat_silentClientIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.dialWithoutDeadline(t)
		p.advance(4, "guest", "guest", &wire.Tune{Heartbeat: 2})
		start := time.Now()
		p.ask(&wire.Open{Correlation: 1, VirtualHost: "/"})
		heartbeats, end := p.moments(start)
		if end < 4*time.Second || end > 6*time.Second {
			t.Errorf("dropped after %s, want 2 to 3 intervals of 2 s", end)
		}
		want := []time.Duration{1 * time.Second, 3 * time.Second}
		for i, at := range want {
			if i >= len(heartbeats) || heartbeats[i] != at {
				t.Fatalf("heartbeats at %v", heartbeats)
			}
		}
	})
}

func TestHeartbeat_keepsTheConnectionOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.dialWithoutDeadline(t)
		p.advance(5, "guest", "guest", &wire.Tune{Heartbeat: 5})
		p.skip[wire.KeyHeartbeat] = true
		got := make(chan error, 1)
		for range 100 {
			pass(t, 5*time.Second)
			go func() { got <- p.Send(&wire.Heartbeat{}) }()
			if _, ok := p.read().(*wire.Heartbeat); !ok {
				t.Fatal("no heartbeat")
			}
			if err := <-got; err != nil {
				t.Fatal(err)
			}
		}
		p.ask(&wire.Metadata{Correlation: p.next()})
	})
}

func TestHeartbeat_noneIfTheClientWantsNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.dialWithoutDeadline(t)
		p.advance(5, "guest", "guest", &wire.Tune{Heartbeat: 0})
		pass(t, time.Hour)
		p.ask(&wire.Metadata{Correlation: p.next()}) // nothing came, nothing ended
	})
}

// A connection that is not open after 10 seconds ends. Neither heartbeats nor steps of the
// handshake extend that time.
func TestHandshake_hasATimeThatNothingExtends(t *testing.T) {
	for steps := range 5 {
		synctest.Test(t, func(t *testing.T) {
			h := serve(t, nil)
			start := time.Now()
			p := h.dialWithoutDeadline(t)
			p.advance(steps, "guest", "guest", &wire.Tune{})
			go func() {
				for pass(t, 3*time.Second) && p.Send(&wire.Heartbeat{}) == nil {
				}
			}()
			if _, end := p.moments(start); end != 10*time.Second {
				t.Errorf("%d steps: ended after %s, want 10 s", steps, end)
			}
		})
	}
}

func TestHandshake_dripIsNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		start := time.Now()
		p := h.dialWithoutDeadline(t)
		go func() {
			for _, b := range wire.Append(nil, &wire.PeerProperties{Correlation: 1}) {
				if _, err := p.Write([]byte{b}); err != nil || !pass(t, 5*time.Second) {
					return
				}
			}
		}()
		if _, end := p.moments(start); end != 10*time.Second {
			t.Errorf("ended after %s, want 10 s", end)
		}
	})
}

// A frame that arrives byte by byte ends the connection after two heartbeats, or after two minutes
// without heartbeats.
func TestFrame_mustArriveWholeInTime(t *testing.T) {
	for _, row := range []struct {
		heartbeat uint32
		want      time.Duration
	}{{heartbeat: 7, want: 14 * time.Second}, {heartbeat: 0, want: 120 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			h := serve(t, nil)
			p := h.dialWithoutDeadline(t)
			p.advance(5, "guest", "guest", &wire.Tune{Heartbeat: row.heartbeat})
			p.skip[wire.KeyHeartbeat] = true
			start := time.Now()
			go func() {
				frame := wire.Append(nil, &wire.Create{Correlation: 1, Stream: "a stream with a long name, to drip for a while"})
				for {
					for _, b := range frame[:len(frame)-1] {
						if _, err := p.Write([]byte{b}); err != nil || !pass(t, 3*time.Second) {
							return
						}
					}
				}
			}()
			if _, end := p.moments(start); end != row.want {
				t.Errorf("heartbeat %d: ended after %s, want %s", row.heartbeat, end, row.want)
			}
		})
	}
}

// The broker delays its answer to a refused login.
func TestRefusal_isWithheld(t *testing.T) {
	for _, row := range []struct {
		name    string
		steps   int
		request wire.Command
		code    wire.ResponseCode
	}{
		{"wrong password", 2, plain(9, "guest", "wrong"), wire.CodeAuthenticationFailure},
		{"unknown user", 2, plain(9, "nobody", "guest"), wire.CodeAuthenticationFailure},
		{"empty user", 2, plain(9, "", "guest"), wire.CodeAuthenticationFailure},
		{"missing virtual host", 4, &wire.Open{Correlation: 9, VirtualHost: "none"}, wire.CodeVirtualHostAccessFailure},
		{"virtual host without access", 4, &wire.Open{Correlation: 9, VirtualHost: "closed"}, wire.CodeVirtualHostAccessFailure},
		{"renewal: wrong password", 5, plain(9, "guest", "wrong"), wire.CodeAuthenticationFailure},
		{"renewal: other user", 5, plain(9, "other", "other"), wire.CodeSaslCannotChangeUsername},
		{"renewal: other mechanism", 5, &wire.SaslAuthenticate{Correlation: 9, Mechanism: "AMQPLAIN"}, wire.CodeSaslCannotChangeMechanism},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := serve(t, func(c *broker.Config) { c.FailedLoginDelay = broker.Defaults().FailedLoginDelay })
				h.do(t, vhost("closed"))
				h.addUser(t, "other", "other")
				p := h.dialWithoutDeadline(t)
				p.advance(row.steps, "guest", "guest", &wire.Tune{})
				start := time.Now()
				p.send(row.request)
				go p.Send(&wire.Heartbeat{}, &wire.Metadata{Correlation: 1}) // ignored
				answer := p.read()
				p.wantCode(answer, row.code)
				if at := time.Since(start); at != 3*time.Second {
					t.Errorf("answered after %s, want 3 s", at)
				}
				p.wantEnd()
			})
		})
	}
}

func TestRefusal_atOnce(t *testing.T) {
	for _, row := range []struct {
		name    string
		request wire.Command
		code    wire.ResponseCode
	}{
		{"mechanism in lower case", &wire.SaslAuthenticate{Correlation: 9, Mechanism: "plain"}, wire.CodeSaslMechanismNotSupported},
		{"EXTERNAL without TLS", &wire.SaslAuthenticate{Correlation: 9, Mechanism: "EXTERNAL"}, wire.CodeSaslMechanismNotSupported},
		{"malformed", &wire.SaslAuthenticate{Correlation: 9, Mechanism: "PLAIN", Data: []byte("guest")}, wire.CodeSaslError},
		{"no data", &wire.SaslAuthenticate{Correlation: 9, Mechanism: "PLAIN"}, wire.CodeSaslError},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := serve(t, nil)
				p := h.dialWithoutDeadline(t)
				p.advance(2, "", "", nil)
				start := time.Now()
				p.wantCode(p.ask(row.request), row.code)
				p.wantEnd()
				if at := time.Since(start); at != 0 {
					t.Errorf("ended after %s, want at once", at)
				}
			})
		})
	}
}

func TestRefusal_aClientThatGoesFreesItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.dialWithoutDeadline(t)
		p.advance(2, "", "", nil)
		p.send(plain(9, "guest", "wrong"))
		p.Close()
		synctest.Wait()
		if n := h.broker.Stats().Connections; n != 0 {
			t.Errorf("%d connections are left", n)
		}
	})
}

// The broker waits 10 seconds for the answer to its Close, and carries out no command meanwhile.
func TestClose_unansweredEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.dialWithoutDeadline(t)
		p.advance(5, "guest", "guest", &wire.Tune{})
		start := time.Now()
		p.write(wireFrame(0x00ff, 1))
		if c, ok := p.read().(*wire.Close); !ok || c.Code != wire.CodeUnknownFrame {
			t.Fatalf("got %+v", c)
		}
		go p.Send(&wire.Create{Correlation: 1, Stream: "s"}) // ignored
		p.wantEnd()
		if at := time.Since(start); at != 10*time.Second {
			t.Errorf("ended after %s, want 10 s", at)
		}
		if _, made := h.View().Stream("/", "s"); made {
			t.Error("a frame behind the violation was carried out")
		}
	})
}

func TestMetadata_isHeldForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.dialWithoutDeadline(t)
		p.advance(5, "guest", "guest", &wire.Tune{})
		p.create("s")
		h.depose(t, "s")
		start := time.Now()
		leader := func() uint16 {
			answer := p.ask(&wire.Metadata{Correlation: p.next(), Streams: wire.StringsOf("s", "none")})
			for _, stream := range answer.(*wire.MetadataResponse).Streams.Slice() {
				if stream.Stream == "s" {
					return stream.Leader
				}
			}
			t.Fatal("the stream is not in the answer")
			return 0
		}
		if got := leader(); got != wire.NoLeader || time.Since(start) != 2*time.Second {
			t.Errorf("leader %d after %s, want none after 2 s", got, time.Since(start))
		}
		start = time.Now()
		go func() {
			pass(t, 300*time.Millisecond)
			h.elect(t, "s")
		}()
		if got := leader(); got != 0 || time.Since(start) != 300*time.Millisecond {
			t.Errorf("leader %d after %s, want the node once it is elected", got, time.Since(start))
		}
	})
}

// The broker ends a connection whose client has read nothing for a minute.
func TestDeliver_aBlockedSocketIsDisconnectedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.dialWithoutDeadline(t)
		p.advance(5, "guest", "guest", &wire.Tune{})
		start := time.Now()
		request := wire.Append(nil, &wire.Metadata{Correlation: 1, Streams: wire.StringsOf(strings.Repeat("n", 250))})
		p.write(bytes.Repeat(request, 2*nettest.BufferBytes/len(request))) // nobody reads the answers
		for h.broker.Stats().Connections > 0 {
			pass(t, time.Second)
		}
		if at := time.Since(start); at < 60*time.Second || at > 62*time.Second {
			t.Errorf("disconnected after %s, want 60 s", at)
		}
	})
}

func TestDeliver_aSlowConsumerIsNotDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		conn, err := h.connect()
		if err != nil {
			t.Fatal(err)
		}
		throttled := &slowConn{Conn: conn, t: t}
		publisher, slow := h.dialWithoutDeadline(t), newPeer(t, throttled)
		slow.SetDeadline(time.Time{})
		for _, p := range []*peer{publisher, slow} {
			p.advance(5, "guest", "guest", &wire.Tune{})
		}
		publisher.create("s")
		publisher.declare(0, "", "s")
		message := strings.Repeat("m", 1_000_000)
		const n = 3
		for i := range n {
			publisher.publish(0, uint64(i), message)
			publisher.wantConfirms(0, uint64(i), 1)
		}
		// A chunk takes a quarter of an hour, yet something is read all the time.
		slow.subscribe(0, "s", first, n)
		throttled.pause = 30 * time.Second
		start := time.Now()
		for want := range n {
			if got := slow.wantDeliver(); int(got.first) != want {
				t.Fatalf("chunk at %d, want %d", got.first, want)
			}
		}
		if took := time.Since(start); took < 30*time.Minute {
			t.Errorf("took %s: nothing was slow", took)
		}
	})
}
