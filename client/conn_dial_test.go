package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

func TestDial_severalBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newFakeServer(t), newFakeServer(t)
		refused := newFakeServer(t)
		refused.answerTo(wire.KeySaslAuthenticate, func(f *fakeSession, q wire.Command) bool {
			f.send(wire.Refusal(q, wire.CodeAuthenticationFailure))
			return true
		})
		closing := newFakeServer(t)
		closing.answerTo(wire.KeySaslHandshake, func(f *fakeSession, _ wire.Command) bool {
			f.conn.Close()
			return true
		})
		gone, silent := freeAddress(t), silentAddress(t)
		rows := []struct {
			name  string
			addr  string
			addrs []string
			want  string // the broker that it is connected to
			code  wire.ResponseCode
		}{
			{"the first answers", first.addr(), []string{second.addr()}, first.addr(), 0},
			{"nobody listens at the first", gone, []string{second.addr()}, second.addr(), 0},
			{"the first hangs", silent, []string{gone, second.addr()}, second.addr(), 0},
			{"the first ends in the handshake", closing.addr(), []string{second.addr()}, second.addr(), 0},
			{"only further ones are named", "", []string{gone, second.addr()}, second.addr(), 0},
			{"a refused login is an answer", refused.addr(), []string{second.addr()}, "", wire.CodeAuthenticationFailure},
		}
		for _, r := range rows {
			before := len(second.commands(wire.KeySaslAuthenticate))
			c, err := Dial(t.Context(), Config{Addr: r.addr, Addrs: r.addrs, Timeout: hangs})
			if err != nil {
				if r.want != "" || Code(err) != r.code {
					t.Errorf("%s: %v", r.name, err)
				}
				if len(second.commands(wire.KeySaslAuthenticate)) != before {
					t.Errorf("%s: the login was tried at another broker", r.name)
				}
				continue
			}
			if c.Server.AdvertisedAddr != r.want {
				t.Errorf("%s: connected to %s, want %s", r.name, c.Server.AdvertisedAddr, r.want)
			}
			c.Close()
		}
	})
}

// Without any answer the error names every broker, within the time allowed.
func TestDial_noneOfSeveral(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone, also := freeAddress(t), freeAddress(t)
		_, err := Dial(t.Context(), Config{Addr: gone, Addrs: []string{also}, Timeout: hangs})
		if err == nil || !strings.Contains(err.Error(), gone) || !strings.Contains(err.Error(), also) {
			t.Errorf("nobody listens: %v", err)
		}
		begin := time.Now()
		silent := silentAddress(t)
		if _, err = Dial(t.Context(), Config{Addr: silent, Addrs: []string{gone}, Timeout: 50 * time.Millisecond}); err == nil || time.Since(begin) > 50*time.Millisecond {
			t.Errorf("a broker that hangs: %v after %v", err, time.Since(begin))
		}
	})
}

// A load balancer passes the first connection to a frozen node, and the next one to a healthy node.
func TestDial_frozenNodeBehindABalancer(t *testing.T) {
	t.Parallel()
	server := newFakeServer(t)
	var connections atomic.Int32
	server.answerTo(wire.KeyPeerProperties, func(*fakeSession, wire.Command) bool { return connections.Add(1) == 1 })
	server.dial(nil)
}

// For a while, a Service of Kubernetes passes all connections to pods that are gone.
func TestDial_balancerIsSilentForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newFakeServer(t)
		back := time.Now().Add(20 * time.Second)
		server.answerTo(wire.KeyPeerProperties, func(*fakeSession, wire.Command) bool { return time.Now().Before(back) })
		server.dial(func(cfg *Config) { cfg.Timeout = 30 * time.Second })
	})
}

func TestDial_defaultName(t *testing.T) {
	server := newFakeServer(t)
	server.dial(func(cfg *Config) { cfg.Name = "" })
	got, _ := server.commands(wire.KeyPeerProperties)[0].(*wire.PeerProperties).Properties.Get("connection_name")
	host, _ := os.Hostname()
	if want := fmt.Sprintf("%s@%s[%d]", filepath.Base(os.Args[0]), host, os.Getpid()); got != want {
		t.Errorf("the name is %q, want %q", got, want)
	}
}
