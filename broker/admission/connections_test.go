package admission

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var (
	stranger = netip.MustParseAddr("192.0.2.7")
	other    = netip.MustParseAddr("192.0.2.8")
	home     = netip.MustParseAddr("127.0.0.1")
)

func newControl(change func(*ConnectionLimits)) *Control {
	config := ConnectionLimits{Connections: 10_000, ConnectionsPerAddress: 5_000, NewConnectionsPerAddress: 1_000, Unopened: 2_000, UnopenedPerAddress: 16}
	change(&config)
	return NewControl(config)
}

func mustAdmit(t *testing.T, a *Control, address netip.Addr, drop func()) *Ticket {
	t.Helper()
	admitted, err := a.Admit(t.Context(), address, drop)
	if err != nil {
		t.Fatalf("admit %s: %v", address, err)
	}
	return admitted
}

func never(t *testing.T) func() {
	return func() { t.Helper(); t.Error("dropped a connection that should live on") }
}

// Each limit on connections refuses the next one, and the error names its setting.
func TestAdmission_refusalsNameTheSetting(t *testing.T) {
	for _, row := range []struct {
		name    string
		change  func(*ConnectionLimits)
		address netip.Addr
		want    error
		setting string
	}{
		{"node", func(c *ConnectionLimits) { c.Connections = 2 }, home, errNodeFull, "stream.connections "},
		{"address", func(c *ConnectionLimits) {
			c.ConnectionsPerAddress = 2
			c.NewConnectionsPerAddress = 1 << 20
		}, stranger, errAddressFull, "stream.connections_per_address"},
		{"rate", func(c *ConnectionLimits) {
			c.ConnectionsPerAddress = 2
			c.NewConnectionsPerAddress = 1
		}, stranger, errAddressFast, "stream.new_connections_per_address"},
	} {
		t.Run(row.name, func(t *testing.T) {
			a := newControl(row.change)
			for range 2 {
				a.Opened(mustAdmit(t, a, row.address, never(t)))
			}
			_, err := a.enter(row.address, time.Now().Add(time.Millisecond), never(t))
			if !errors.Is(err, row.want) || !strings.Contains(err.Error(), row.setting) {
				t.Fatalf("third connection: %v, want %v", err, row.want)
			}
		})
	}
}

func TestAdmission_loopbackIsExemptFromAddressLimits(t *testing.T) {
	a := newControl(func(c *ConnectionLimits) {
		c.ConnectionsPerAddress = 1
		c.NewConnectionsPerAddress = 1
	})
	for range 100 {
		mustAdmit(t, a, home, never(t))
	}
	mapped := netip.MustParseAddr("::ffff:127.0.0.1")
	mustAdmit(t, a, mapped, never(t))
}

// A crowd of clients that log in waits for slots, however many share an address,
// and none of them is dropped for another.
func TestAdmission_aCrowdWaitsForPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newControl(func(c *ConnectionLimits) {
			c.Unopened = 3
			c.UnopenedPerAddress = 1
		})
		for range 100 {
			admitted := mustAdmit(t, a, stranger, never(t))
			if _, unopened := a.Counts(); unopened > 3 {
				t.Fatalf("%d are logging in", unopened)
			}
			admitted.Answering()
			time.AfterFunc(time.Minute, func() { a.Opened(admitted) }) // however long the node takes
		}
	})
}

// Only a client that keeps the node waiting loses its slot, and sooner where many of
// its address do.
func TestAdmission_silenceFreesASlot(t *testing.T) {
	for _, row := range []struct {
		name  string
		crowd int
		after time.Duration
	}{{"one of few", 3, silentMax}, {"one of many", 1, silentCrowdMax}} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newControl(func(c *ConnectionLimits) {
					c.Unopened = 4
					c.UnopenedPerAddress = row.crowd
				})
				var dropped []int
				begin := time.Now()
				for i := range 6 {
					address := stranger
					if i > 3 {
						address = other
					}
					admitted := mustAdmit(t, a, address, func() { dropped = append(dropped, i) })
					switch i {
					case 0:
						a.Opened(admitted)
						mustAdmit(t, a, other, never(t)).Answering()
					case 1:
						admitted.Answering() // it waits for the node
					}
				}
				if took := time.Since(begin); took != row.after || !slices.Equal(dropped, []int{2, 3}) {
					t.Fatalf("after %v %v were dropped, want the two silent ones after %v", took, dropped, row.after)
				}
			})
		})
	}
}

// While slots become free, even slow clients keep theirs: the machine is busy.
func TestAdmission_slowClientsOfABusyMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newControl(func(c *ConnectionLimits) {
			c.Unopened = 50
			c.UnopenedPerAddress = 1
		})
		for i := range 1000 {
			admitted := mustAdmit(t, a, stranger, never(t))
			time.AfterFunc(2*silentMax-time.Millisecond, func() { a.Opened(admitted) })
			if i < 50 {
				time.Sleep(2 * silentMax / 50) // so that a slot becomes free each 120 ms
			}
		}
	})
}

func TestAdmission_aRefusedLoginFreesItsSlotAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newControl(func(c *ConnectionLimits) { c.Unopened = 1 })
		begin, dropped := time.Now(), false
		failed := mustAdmit(t, a, stranger, func() { dropped = true })
		time.AfterFunc(time.Millisecond, func() { a.Refuse(failed) })
		mustAdmit(t, a, other, never(t))
		if !dropped || time.Since(begin) != time.Millisecond {
			t.Fatalf("dropped %v after %v", dropped, time.Since(begin))
		}
	})
}

func TestAdmission_theEndEndsTheWait(t *testing.T) {
	a := newControl(func(c *ConnectionLimits) { c.Unopened = 1 })
	mustAdmit(t, a, stranger, never(t))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := a.Admit(ctx, stranger, never(t)); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if total, _ := a.Counts(); total != 1 {
		t.Fatalf("%d connections are counted", total)
	}
}

func TestAdmission_strangersLeaveHalfOfAllConnections(t *testing.T) {
	if a := newControl(func(c *ConnectionLimits) { c.Connections = 700 }); a.slots != 350 {
		t.Fatalf("%d slots of 700 connections", a.slots)
	}
}

func TestAdmission_endedConnectionsCountNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newControl(func(c *ConnectionLimits) {
			c.Connections = 1
			c.ConnectionsPerAddress = 1
			c.UnopenedPerAddress = 1
		})
		for round := range 50 {
			admitted := mustAdmit(t, a, stranger, never(t))
			if round%2 == 0 {
				a.Opened(admitted)
			}
			a.Ended(admitted)
			time.Sleep(time.Second)
		}
		if a.total != 0 || a.unopened.Len() != 0 {
			t.Fatalf("%d connections, %d unopened are still counted", a.total, a.unopened.Len())
		}
		mustAdmit(t, a, other, never(t))
		if len(a.addresses) != 1 {
			t.Fatalf("%d addresses are remembered, want the living one", len(a.addresses))
		}
	})
}

func TestAdmission_ipv6CountsByNetwork(t *testing.T) {
	a := newControl(func(c *ConnectionLimits) {
		c.ConnectionsPerAddress = 1
		c.NewConnectionsPerAddress = 1 << 20
	})
	mustAdmit(t, a, netip.MustParseAddr("2001:db8::1"), never(t))
	if _, err := a.enter(netip.MustParseAddr("2001:db8::2"), time.Now().Add(time.Millisecond), never(t)); !errors.Is(err, errAddressFull) {
		t.Fatalf("second address of one /64: %v, want %v", err, errAddressFull)
	}
	mustAdmit(t, a, netip.MustParseAddr("2001:db8:0:1::1"), never(t))
}

func TestAddressKey(t *testing.T) {
	for text, want := range map[string]string{
		"192.0.2.7": "192.0.2.7", "::ffff:192.0.2.7": "192.0.2.7", "2001:db8::1": "2001:db8::", "2001:db8::2": "2001:db8::", "fe80::1%eth0": "fe80::",
		"127.0.0.9": "", "::1": "", "::ffff:127.0.0.1": "",
	} {
		key, local := AddressKey(netip.MustParseAddr(text))
		if local != (want == "") || !local && key.String() != want {
			t.Errorf("%s: %s, local %v", text, key, local)
		}
	}
}
