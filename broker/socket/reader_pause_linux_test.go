package socket

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

const testPause = time.Millisecond

// pausedPair is a real connection in virtual time. Waiting for a socket takes no virtual time, so the clock
// measures only pauses.
type pausedPair struct {
	t      *testing.T
	client net.Conn
	reader *Reader
}

func (p *pausedPair) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// onBothPorts runs a test without and with TLS, on a connection that has read one frame.
func onBothPorts(t *testing.T, test func(*testing.T, *pausedPair)) {
	for _, port := range []string{"plain", "TLS"} {
		t.Run(port, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, server := socketPair(t)
				p := &pausedPair{t: t, client: client}
				var settings *tls.Config
				if port == "TLS" {
					settings = p.selfSigned()
					secure := tls.Client(client, &tls.Config{InsecureSkipVerify: true})
					go secure.Handshake() // a failure shows on the server's side
					p.client = secure
				}
				conn := New(server, settings)
				p.reader = NewReader(conn.Stream, 1<<20)
				p.reader.IdleTimeout = 10 * time.Second
				p.check(conn.Handshake(t.Context(), time.Now(), time.Minute))
				p.send(1)
				p.receive()
				test(t, p)
			})
		})
	}
}

func (p *pausedPair) selfSigned() *tls.Config {
	public, private, err := ed25519.GenerateKey(nil)
	p.check(err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	p.check(err)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
}

var smallFrame = framed(make([]byte, 100))

func (p *pausedPair) send(frames int) {
	_, err := p.client.Write(slices.Repeat(smallFrame, frames))
	p.check(err)
}

// receive returns how long the Reader has paused for the next frame.
func (p *pausedPair) receive() time.Duration {
	p.t.Helper()
	began := time.Now()
	_, err := p.reader.Next()
	p.check(err)
	return time.Since(began)
}

// wouldWake reports whether the kernel calls the socket readable within the timeout.
func (p *pausedPair) wouldWake(timeout time.Duration) bool {
	ready := -1
	p.check(p.reader.pause.socket.Control(func(fd uintptr) {
		for ready < 0 { // a signal interrupts the call
			ready, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(timeout.Milliseconds()))
		}
	}))
	return ready > 0
}

func TestPause_stopsWakeUpsOnlyWhileItLasts(t *testing.T) {
	onBothPorts(t, func(t *testing.T, p *pausedPair) {
		time.AfterFunc(testPause/2, func() {
			p.send(1)
			if p.wouldWake(0) {
				t.Error("a frame wakes the process during a pause")
			}
		})
		p.reader.PauseNextRead(testPause)
		if paused := p.receive(); paused != testPause {
			t.Errorf("paused for %v", paused)
		}
		p.send(1)
		if !p.wouldWake(10 * time.Second) {
			t.Error("a last lone frame wakes nobody")
		}
		if paused := p.receive(); paused > 0 {
			t.Errorf("the read after the pause took %v", paused)
		}
	})
}

func TestPause_isCancelledByABufferedFrame(t *testing.T) {
	onBothPorts(t, func(t *testing.T, p *pausedPair) {
		p.send(2)
		p.receive()
		p.reader.PauseNextRead(testPause)
		paused := p.receive()
		p.send(1)
		if paused += p.receive(); paused > 0 {
			t.Errorf("paused for %v", paused)
		}
	})
}

func TestPause_delaysNoBacklog(t *testing.T) {
	onBothPorts(t, func(t *testing.T, p *pausedPair) {
		const frames = 100 // more than the first buffer holds
		p.send(frames)
		for i := range frames {
			if paused := p.receive(); paused > 0 {
				t.Errorf("paused for %v before frame %d", paused, i)
			}
			p.reader.PauseNextRead(testPause)
		}
	})
}

func TestPause_allocatesNothing(t *testing.T) {
	client, server := socketPair(t)
	p := &pausedPair{t: t, reader: NewReader(server, 1<<20)}
	n := testing.AllocsPerRun(100, func() {
		_, err := client.Write(smallFrame)
		p.check(err)
		p.reader.PauseNextRead(time.Nanosecond)
		p.receive()
	})
	if n != 0 {
		t.Errorf("a paused read allocates %v times", n)
	}
}
