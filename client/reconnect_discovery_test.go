package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// where is an opener that only records the brokers it was called for.
func where(tried *[]string, refuse ...string) opener {
	return func(_ context.Context, c *Conn) error {
		*tried = append(*tried, c.Server.AdvertisedAddr)
		for _, addr := range refuse {
			if addr == c.Server.AdvertisedAddr {
				return &CodeError{Command: wire.KeyDeclarePublisher, Code: wire.CodeStreamNotAvailable}
			}
		}
		return nil
	}
}

func TestSeeker_findsTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entry, leader := newFakeServer(t), newFakeServer(t)
		entry.stream("s")
		leader.stream("s")
		rows := []struct {
			name   string
			leader string // as the entry says
			want   string
		}{
			{"the leader", leader.addr(), leader.addr()},
			{"the entry leads", "", entry.addr()},
			{"the leader has ended, and none is elected", freeAddress(t), entry.addr()},
			{"the leader's address leads nowhere", "nowhere.invalid:5552", entry.addr()},
			{"the leader's address leads to one that hangs", silentAddress(t), entry.addr()},
		}
		for _, r := range rows {
			entry.mu.Lock()
			entry.leader = r.leader
			entry.mu.Unlock()
			var tried []string
			s := seeker{cfg: Config{Addr: entry.addr()}.withDefaults(), stream: "s"}
			begin := time.Now()
			c, err := s.connect(t.Context(), nil, where(&tried))
			if err != nil || c.Server.AdvertisedAddr != r.want {
				t.Errorf("%s: tried %q, %v; want %s", r.name, tried, err, r.want)
				continue
			}
			if time.Since(begin) > hangs {
				t.Errorf("%s: it took %v", r.name, time.Since(begin))
			}
			c.Close()
		}
	})
}

// The seeker falls back to the brokers from Metadata when the configured ones are down. It does not
// if their source was reached at an address other than its advertised one, because its "localhost"
// may be another machine.
func TestSeeker_learnsOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, honest := range []bool{true, false} {
			first, second := newFakeServer(t), newFakeServer(t)
			first.stream("s")
			second.stream("s")
			first.leader = second.addr()
			if !honest {
				first.port++
			}
			s := seeker{cfg: Config{Addr: first.addr(), Timeout: hangs}.withDefaults(), stream: "s"}
			var tried []string
			c, err := s.connect(t.Context(), nil, where(&tried))
			if err != nil {
				t.Fatal(err)
			}
			c.Close()
			first.listener.Close()
			c, err = s.connect(t.Context(), nil, where(&tried))
			if err == nil {
				c.Close()
			}
			if (err == nil) != honest {
				t.Errorf("the broker is where it says: %v: %v", honest, err)
			}
		}
	})
}

// A missing stream is a permanent error, so no other broker is tried.
func TestSeeker_missingStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entry := newFakeServer(t)
		s := seeker{cfg: Config{Addr: entry.addr()}.withDefaults(), stream: "s"}
		var tried []string
		if _, err := s.connect(t.Context(), nil, where(&tried)); Code(err) != wire.CodeStreamDoesNotExist || len(tried) > 0 {
			t.Errorf("tried %q, %v", tried, err)
		}
		entry.stream("s")
		if _, err := s.connect(t.Context(), nil, where(&tried, entry.addr())); Code(err) != wire.CodeStreamNotAvailable || errors.Is(err, errUnreachable) {
			t.Errorf("a stream that is not available: %v", err)
		}
	})
}

// The first broker is cut off. It names no leader, and is the only one in its own answers.
func TestSeeker_leavesABrokerWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newFakeServer(t), newFakeServer(t)
		first.stream("s")
		second.stream("s")
		first.leader = "-"
		both := Config{Addrs: []string{first.addr(), second.addr()}}.withDefaults()
		var tried []string
		configured := seeker{cfg: both, stream: "s"}
		learned := seeker{cfg: Config{Addr: first.addr()}.withDefaults(), stream: "s", found: topology{leader: second.addr()}}
		for name, connect := range map[string]func() (*Conn, error){
			"configured": func() (*Conn, error) { return configured.connect(t.Context(), nil, where(&tried)) },
			"learned":    func() (*Conn, error) { return learned.connect(t.Context(), nil, where(&tried)) },
			"DialLeader": func() (*Conn, error) { return DialLeader(t.Context(), both, "s") },
		} {
			c, err := connect()
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if c.Server.AdvertisedAddr != second.addr() {
				t.Errorf("%s: it stays with the first broker", name)
			}
			c.Close()
		}
	})
}

// All brokers advertise a load balancer, which led to one that is cut off. Its next connection leads elsewhere.
func TestSeeker_dialsABalancerAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		balancer := newFakeServer(t)
		balancer.stream("s")
		reader := seeker{cfg: Config{Addr: balancer.addr()}.withDefaults(), stream: "s", reads: true}
		present, err := reader.connect(t.Context(), nil, where(new([]string)))
		if err != nil {
			t.Fatal(err)
		}
		defer present.Close()
		writer := reader
		writer.reads = false
		if other := writer.elsewhere(t.Context(), present); other != nil {
			t.Error("a publisher that waits moves, although it would reach the same leader")
			other.Close()
		}
		other := reader.elsewhere(t.Context(), present)
		if other == nil {
			t.Fatal("a consumer stays with the broker that is cut off")
		}
		other.Close()
	})
}

// Behind a load balancer, the broker that refuses a publisher may only share the leader's address.
func TestSeeker_asksARefusingBrokerOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		balancer := newFakeServer(t)
		balancer.stream("s")
		s := seeker{cfg: Config{Addr: balancer.addr()}.withDefaults(), stream: "s"}
		var tried []string
		_, err := s.connect(t.Context(), nil, where(&tried, balancer.addr()))
		if Code(err) != wire.CodeStreamNotAvailable || len(tried) != 1 {
			t.Errorf("got %v after %d attempts, want a refusal after one", err, len(tried))
		}
	})
}

func TestSeeker_redialsForARefusedConsumerAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		balancer := newFakeServer(t)
		balancer.stream("s")
		s := seeker{cfg: Config{Addr: balancer.addr()}.withDefaults(), stream: "s", reads: true}
		var refusing *Conn
		began := time.Now()
		conn, err := s.connect(t.Context(), nil, func(_ context.Context, c *Conn) error {
			if refusing != nil && c != refusing {
				return nil
			}
			refusing = c
			return &CodeError{Command: wire.KeySubscribe, Code: wire.CodeStreamNotAvailable}
		})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if took := time.Since(began); took > 0 {
			t.Errorf("it took %v", took)
		}
	})
}
