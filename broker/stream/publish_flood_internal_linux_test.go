package stream

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// floodedSession is a session on a real socket, in virtual time. The test takes the place of its goroutines.
// Waiting for a socket takes no virtual time, so the clock measures only pauses.
type floodedSession struct {
	*session
	t              *testing.T
	client, server *net.TCPConn
}

func (s *floodedSession) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// startFlood returns a session whose next read pauses.
func startFlood(t *testing.T) *floodedSession {
	s := &floodedSession{t: t}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	s.check(err)
	defer listener.Close()
	s.client, err = net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	s.check(err)
	t.Cleanup(func() { s.client.Close() })
	s.server, err = listener.AcceptTCP()
	s.check(err)
	t.Cleanup(func() { s.server.Close() })

	s.session = idleSession(t, unchanged{}, s.server)
	s.handshake.state = open
	s.handshake.frameMax = wire.FrameMaxDefault
	_, leader := instantLeader(t)
	for id := range uint8(2) {
		declared, err := leader.Declare("", nil)
		s.check(err)
		s.uses.publishers[id] = &publisher{flow: s.Flow(), out: &s.out, id: id, use: &streamUse{}, leader: declared}
	}
	s.resumeFlood()
	return s
}

func (s *floodedSession) resumeFlood() {
	s.t.Helper()
	for range 3 * floodSampleTime / (floodGap / 2) {
		time.Sleep(floodGap / 2)
		if s.exchange(publishFrame(0, 1, 100)) == floodPause {
			return
		}
	}
	s.t.Fatal("no flood began")
}

func publishFrame(publisher uint8, messages, size int) []byte {
	var b wire.PublishBuilder
	b.Begin(nil, 1, publisher)
	for id := range messages {
		b.Add(uint64(id), make([]byte, size))
	}
	return b.End()
}

func (s *floodedSession) sendFrame(frame []byte) {
	_, err := s.client.Write(frame)
	s.check(err)
}

// step reads and handles a frame.
func (s *floodedSession) step() error {
	payload, err := s.frames.Next()
	if err != nil {
		return err
	}
	return s.handle(payload)
}

// exchange returns how long a frame has waited.
func (s *floodedSession) exchange(frame []byte) time.Duration {
	s.t.Helper()
	began := time.Now()
	s.sendFrame(frame)
	s.check(s.step())
	s.wantNoMark()
	return time.Since(began)
}

func (s *floodedSession) wantNoMark() {
	raw, err := s.server.SyscallConn()
	s.check(err)
	var mark int
	s.check(raw.Control(func(fd uintptr) { mark, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT) }))
	if err != nil || mark > 1 {
		s.t.Fatalf("the low-water mark is %d (%v), so the connection would not notice a small frame", mark, err)
	}
}

func (s *floodedSession) wantNoFlood() {
	s.t.Helper()
	for i := range 10 {
		if waited := s.exchange(publishFrame(0, 1, 100)); waited > 0 {
			s.t.Fatalf("message %d after the flood waited %v", i, waited)
		}
	}
}

func TestFlood_endsWithAnyOtherFrame(t *testing.T) {
	for name, frame := range map[string][]byte{
		"a heartbeat":       wire.Append(nil, &wire.Heartbeat{}),
		"a credit":          wire.Append(nil, &wire.Credit{SubscriptionID: 1, Credit: 1}),
		"another publisher": publishFrame(1, 1, 100),
		"two messages":      publishFrame(0, 2, 100),
		"a large message":   publishFrame(0, 1, floodFrameBytesMax),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startFlood(t)
				if waited := s.exchange(frame); waited != floodPause {
					t.Errorf("the frame waited %v, want one pause", waited)
				}
				s.wantNoFlood()
			})
		})
	}
}

func TestFlood_resumesAfterAHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startFlood(t)
		s.exchange(wire.Append(nil, &wire.Heartbeat{}))
		s.resumeFlood()
	})
}

func TestFlood_endsWithLoneFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startFlood(t)
		for range floodSampleTime / floodPause {
			if waited := s.exchange(publishFrame(0, 1, 100)); waited > floodPause {
				t.Errorf("a frame waited %v", waited)
			}
		}
		s.wantNoFlood()
	})
}

func TestFlood_endsWithBackpressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startFlood(t)
		release := s.Flow().CountUnconfirmed(s.config.UnconfirmedBytes)
		time.AfterFunc(time.Second, func() {
			defer release()
			s.wantNoMark()
		})
		if waited := s.exchange(publishFrame(0, 1, 100)); waited != time.Second {
			t.Errorf("the frame waited %v, want the time of the backpressure", waited)
		}
		s.exchange(publishFrame(0, 1, 100)) // it ends the sample
		s.wantNoFlood()
	})
}

func TestFlood_endsWithAClose(t *testing.T) {
	closeFrame := wire.Append(nil, &wire.Close{Correlation: 7})
	for name, row := range map[string]struct {
		duringPause func(*floodedSession)
		want        error
	}{
		"the client sends Close":       {func(s *floodedSession) { s.sendFrame(closeFrame) }, clientClose{correlation: 7}},
		"the client closes its socket": {func(s *floodedSession) { s.client.Close() }, io.EOF},
		"the node stops":               {(*floodedSession).Stop, wait.ErrStopping},
		"the node closes the socket":   {(*floodedSession).Kill, net.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startFlood(t)
				began := time.Now()
				time.AfterFunc(floodPause/2, func() { row.duringPause(s) })
				err := s.step()
				if !errors.Is(err, row.want) || time.Since(began) != floodPause {
					t.Errorf("got %v after %v, want %v after one pause", err, time.Since(began), row.want)
				}
				if !errors.Is(err, net.ErrClosed) {
					s.wantNoMark() // a closing connection still reads
				}
			})
		})
	}
}
