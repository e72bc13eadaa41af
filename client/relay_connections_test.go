package client

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// sharing opens publishers of the stream "s" that share connections.
type sharing struct {
	*group
	cfg Config
}

func newSharing(t *testing.T) *sharing {
	g := newGroup(t)
	s := &sharing{group: g, cfg: g.client().cfg}
	s.cfg.shared = new(sharedConns)
	return s
}

func (s *sharing) open(name string) *ReliablePublisher {
	s.t.Helper()
	p, err := NewReliablePublisher(s.t.Context(), s.cfg, Recovery{}, PublisherConfig{Stream: "s", Reference: name})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(p.Close)
	s.expectStores(p)
	return p
}

func (s *sharing) expectStores(p *ReliablePublisher) {
	s.t.Helper()
	id, err := p.Publish([]byte("x"))
	if err = errors.Join(err, p.Drain(s.t.Context())); err != nil || s.stream("s").sequence(p.cfg.Reference) != id {
		s.t.Fatalf("id %d of %q is not stored: %v", id, p.cfg.Reference, err)
	}
	synctest.Wait()
}

func TestSharedConns_openAnotherWhenOneIsFull(t *testing.T) {
	for limit, want := range map[int]int{256: 2, 100: 3} {
		synctest.Test(t, func(t *testing.T) {
			s := newSharing(t)
			refusals := 0
			s.answerTo(wire.KeyDeclarePublisher, func(session *fakeSession, q wire.Command) bool {
				if len(session.publishers) < limit {
					return false
				}
				refusals++
				session.send(wire.Refusal(q.(*wire.DeclarePublisher), wire.CodePreconditionFailed))
				return true
			})
			conns := map[*Conn]bool{}
			for i := range 300 {
				conns[s.open(fmt.Sprint(i)).Conn()] = true
			}
			if len(conns) != want || refusals >= want {
				t.Errorf("a limit of %d gives %d connections and %d refusals", limit, len(conns), refusals)
			}
		})
	}
}

func TestSharedConns_whenAPublisherEnds(t *testing.T) {
	for name, c := range map[string]struct {
		end   func(*sharing, *ReliablePublisher)
		stays bool // the connection
	}{
		"closed": {func(_ *sharing, p *ReliablePublisher) { p.Close() }, true},
		"displaced": {func(s *sharing, p *ReliablePublisher) {
			s.answerTo(wire.KeyPublish, func(session *fakeSession, q wire.Command) bool {
				delete(session.publishers, q.(*wire.Publish).PublisherID)
				return false
			})
			_, _ = p.Publish([]byte("x"))
			if err := p.Drain(s.t.Context()); !errors.Is(err, ErrTakenOver) {
				s.t.Errorf("the publisher has ended with %v", err)
			}
			s.answerTo(wire.KeyPublish, nil)
		}, true},
		"no answer": {func(s *sharing, p *ReliablePublisher) {
			s.answerTo(wire.KeyDeletePublisher, func(*fakeSession, wire.Command) bool { return true })
			p.Close()
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t)
				ending := s.open("a")
				other := s.open("b")
				conn := other.Conn()
				c.end(s, ending)
				time.Sleep(2 * time.Second)
				s.expectStores(other)
				if stays := other.Conn() == conn; stays != c.stays || len(s.commands(wire.KeyDeletePublisher)) != 1 {
					t.Errorf("the connection stays: %t, after %v", stays, s.commands(wire.KeyDeletePublisher))
				}
				again := s.open("a")
				if conn = again.Conn(); conn != other.Conn() {
					t.Error("the name's next publisher has its own connection")
				}
				again.Close()
				other.Close()
				if conn.Err() == nil {
					t.Error("the connection outlasts its publishers")
				}
			})
		})
	}
}
