package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// newNode returns a Millrace node that has the stream "s".
func newNode(t *testing.T, cluster string) *group {
	g := newGroup(t)
	g.stream("s")
	g.joinCluster(cluster)
	return g
}

func (s *fakeServer) joinCluster(id string) {
	s.answerTo(wire.KeyPeerProperties, func(f *fakeSession, _ wire.Command) bool {
		f.send(&wire.PeerPropertiesResponse{Correlation: 1, Code: wire.CodeOK,
			Properties: wire.PropertiesOf("product", "Millrace", "cluster_name", id, wire.PropertyExtensions, "true")})
		return true
	})
}

func (s *fakeServer) nameLeader(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = addr
}

func (s *fakeServer) disconnectAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for session := range s.sessions {
		session.conn.Close()
	}
}

// goDown drops all connections until joinCluster.
func (s *fakeServer) goDown() {
	s.answerTo(wire.KeyPeerProperties, func(f *fakeSession, _ wire.Command) bool { return f.drop() })
	s.disconnectAll()
}

func mustPublish(t *testing.T, c *Client, stream string, id uint64) {
	t.Helper()
	if err := c.Publish(t.Context(), stream, Message{PublishingID: id}); err != nil {
		t.Fatal(err)
	}
}

func TestClient_outlastsAllItsFirstNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := newNode(t, "a"), newNode(t, "a")
		c := old.client()
		go c.Consume(t.Context(), "s", "app", func(context.Context, Message) error { return nil })
		old.expectJoins(time.Second, 1)
		old.nameLeader(next.addr())
		old.expectJoins(time.Minute, 1)
		old.goDown()
		next.expectJoins(time.Minute, 1)
		mustPublish(t, c, "all-1", 0)
		derived, err := Open(t.Context(), c.Config(), Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer derived.Close()
		mustPublish(t, derived, "all-1", 0)
	})
}

func TestClient_entersAnotherClusterOnlyAtAConfiguredAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configured, learned := newNode(t, "a"), newNode(t, "a")
		configured.nameLeader(learned.addr())
		c := configured.client()
		mustPublish(t, c, "s", 0)
		logins := len(learned.commands(wire.KeySaslAuthenticate))

		learned.joinCluster("b")
		learned.disconnectAll()
		mustPublish(t, c, "s", 0) // although the metadata still names that address
		configured.goDown()
		for _, stream := range []string{"s", "all-1"} {
			if err := c.Publish(t.Context(), stream, Message{}); !errors.Is(err, ErrNoBroker) {
				t.Errorf("%s: %v", stream, err)
			}
		}
		if got := len(learned.commands(wire.KeySaslAuthenticate)) - logins; got > 0 {
			t.Errorf("the other cluster got the password %d times", got)
		}

		configured.joinCluster("b")
		mustPublish(t, c, "s", 0)
		configured.goDown()
		mustPublish(t, c, "all-1", 0)
	})
}

func TestAsk_avoidsTheNodeThatUsedUpTheLastTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNode(t, "cut off").client()
		c.cfg.Addrs = []string{newNode(t, "healthy").addr()}
		for _, want := range []error{ErrNoBroker, nil, nil} {
			err := c.ask(t.Context(), time.Second, func(conn *Conn) error {
				if conn.Server.clusterID() == "healthy" {
					return nil
				}
				time.Sleep(2 * time.Second)
				return check(wire.KeyQueryOffset, wire.CodeStreamNotAvailable)
			})
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}
