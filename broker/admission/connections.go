package admission

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
)

// This file decides whether one more connection may come in on the stream port.
//
// Control counts the connections of the node and of each address. A connection also holds a login slot
// until its Open, the last step of the handshake, succeeds. While all slots are taken, the node accepts
// nothing, and new clients wait in the kernel's queue. A client that proceeds with its login never
// loses its slot. A client that stays silent, or whose login has failed, loses it to the next one.
//
// Control knows nothing of sockets: the caller passes a function that closes the connection.

// ConnectionLimits are the settings of the same names in broker.Config.
type ConnectionLimits struct {
	Connections, ConnectionsPerAddress, NewConnectionsPerAddress int
	Unopened, UnopenedPerAddress                                 int
}

// The reasons to refuse a connection. Each names the setting to raise.
var (
	errNodeFull    = errors.New("the node has as many connections as stream.connections allows")
	errAddressFull = errors.New("the address has as many connections as stream.connections_per_address allows")
	errAddressFast = errors.New("the address has opened stream.connections_per_address connections at once and keeps connecting faster than stream.new_connections_per_address allows")
)

const (
	// silentMax is how long a client may stay silent before Open while others wait for its
	// slot. Clients normally answer at once; the time allows for slow networks and busy machines.
	silentMax = 3 * time.Second
	// silentCrowdMax replaces silentMax for an address with more than UnopenedPerAddress slots.
	// It bounds how long one host with many silent connections delays the others.
	silentCrowdMax = 2 * time.Second
	// stuckAfter is how long no slot must have become free before a silent client is dropped.
	// On a busy machine honest clients are slow too, but slots keep becoming free.
	stuckAfter = 200 * time.Millisecond
)

// Control counts connections and decides which may come in.
type Control struct {
	limits  ConnectionLimits
	slots   int            // for connections that are not open yet
	changed wait.Broadcast // a slot may have become free

	mu        sync.Mutex // guards the fields below
	total     int
	unopened  *list.List // of *Ticket, oldest first
	addresses map[netip.Addr]*addressLoad
	local     addressLoad // of loopback and unknown addresses, which have no limits
	sweepAt   time.Time
	freed     time.Time // when a slot last became free without a drop
}

// addressLoad counts the connections of one peer address.
type addressLoad struct {
	connections int
	unopened    int
	// recent counts new connections. It falls by stream.new_connections_per_address
	// a second.
	recent  float64
	counted time.Time // when recent was last updated
}

// Ticket stands for one admitted connection.
type Ticket struct {
	load *addressLoad
	slot *list.Element // in Control.unopened; nil while the connection has no slot
	drop func()
	// silentSince is when the node began to wait for the client, in Unix nanoseconds. It is 0
	// while the client waits for the node.
	silentSince atomic.Int64
	refused     atomic.Bool // the login has failed, and its answer is being delayed
}

// NewControl returns a Control without connections.
func NewControl(limits ConnectionLimits) *Control {
	return &Control{
		limits: limits, unopened: list.New(), addresses: map[netip.Addr]*addressLoad{},
		// Half of all connections are reserved for clients that have logged in.
		slots: min(limits.Unopened, max(limits.Connections/2, 1)),
	}
}

// Admit counts a new connection, or returns the limit that refuses it. It waits for a login slot
// until ctx ends. Control calls drop if the connection later loses its slot.
func (a *Control) Admit(ctx context.Context, address netip.Addr, drop func()) (*Ticket, error) {
	t, err := a.enter(address, time.Now(), drop)
	if err != nil {
		return nil, err
	}
	for {
		changed := a.changed.Next()
		placed, victim, again := a.takeSlot(t, time.Now())
		if victim != nil {
			victim.drop()
		}
		if placed {
			return t, nil
		}
		late := time.NewTimer(time.Until(again))
		select {
		case <-changed:
		case <-late.C:
		case <-ctx.Done():
			late.Stop()
			a.Ended(t)
			return nil, ctx.Err()
		}
		late.Stop()
	}
}

// enter counts a connection that has no slot yet.
func (a *Control) enter(address netip.Addr, now time.Time, drop func()) (*Ticket, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.total >= a.limits.Connections {
		return nil, fmt.Errorf("%w (%d)", errNodeFull, a.limits.Connections)
	}
	load, err := a.chargeLocked(address, now)
	if err != nil {
		return nil, err
	}
	a.total++
	load.connections++
	return &Ticket{load: load, drop: drop}, nil
}

// Assign counts a connection for an address, or returns the limit that refuses it. It is for a
// connection that was admitted without an address, because a load balancer had yet to name it.
func (a *Control) Assign(t *Ticket, address netip.Addr) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	load, err := a.chargeLocked(address, time.Now())
	if err != nil {
		return err
	}
	t.load.connections--
	load.connections++
	if t.slot != nil {
		t.load.unopened--
		load.unopened++
	}
	t.load = load
	return nil
}

// chargeLocked counts one more connection attempt of the address.
func (a *Control) chargeLocked(address netip.Addr, now time.Time) (*addressLoad, error) {
	key, local := AddressKey(address)
	if local {
		return &a.local, nil
	}
	a.sweepLocked(now)
	load := a.addresses[key]
	if load == nil {
		load = &addressLoad{counted: now}
		a.addresses[key] = load
	}
	load.recent = a.recentLocked(load, now)
	load.counted = now
	switch {
	case load.recent+1 > float64(a.limits.ConnectionsPerAddress):
		return nil, fmt.Errorf("%w (%d)", errAddressFast, a.limits.NewConnectionsPerAddress)
	case load.connections >= a.limits.ConnectionsPerAddress:
		return nil, fmt.Errorf("%w (%d)", errAddressFull, a.limits.ConnectionsPerAddress)
	}
	load.recent++
	return load, nil
}

func (a *Control) recentLocked(load *addressLoad, now time.Time) float64 {
	return max(0, load.recent-now.Sub(load.counted).Seconds()*float64(a.limits.NewConnectionsPerAddress))
}

// takeSlot gives a connection a free slot, or the slot of a victim that the caller must drop.
// If there is neither, it returns when to try again.
func (a *Control) takeSlot(t *Ticket, now time.Time) (placed bool, victim *Ticket, again time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unopened.Len() >= a.slots {
		victim, again = a.victimLocked(now)
		if victim == nil {
			return false, nil, again
		}
		a.leaveSlotLocked(victim) // it stays counted until it has really ended
	}
	t.silentSince.Store(now.UnixNano())
	t.slot = a.unopened.PushBack(t)
	t.load.unopened++
	return true, victim, now
}

// victimLocked picks the connection to drop: one whose login has failed, or else the one whose
// time for silence ran out first. If there is none, it returns when there may be one.
func (a *Control) victimLocked(now time.Time) (victim *Ticket, again time.Time) {
	again = now.Add(silentMax)
	for element := a.unopened.Front(); element != nil; element = element.Next() {
		t := element.Value.(*Ticket)
		if t.refused.Load() {
			return t, now
		}
		since := t.silentSince.Load()
		if since == 0 {
			continue
		}
		allowed := silentMax
		if t.load.unopened > a.limits.UnopenedPerAddress {
			allowed = silentCrowdMax
		}
		if end := time.Unix(0, since).Add(allowed); end.Before(again) {
			victim = t
			again = end
		}
	}
	if stuck := a.freed.Add(stuckAfter); stuck.After(again) {
		again = stuck
	}
	if again.After(now) {
		return nil, again
	}
	return victim, now
}

// Answering records that the client is waiting for the node.
func (t *Ticket) Answering() { t.silentSince.Store(0) }

// Listening records that the node is waiting for the client.
func (t *Ticket) Listening() { t.silentSince.Store(time.Now().UnixNano()) }

// Refuse records a failed login. The next client may take the slot at once.
func (a *Control) Refuse(t *Ticket) { t.refused.Store(true); a.changed.Announce() }

// Counts returns the number of connections, and how many of them are not open yet.
func (a *Control) Counts() (total, unopened int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.total, a.unopened.Len()
}

// Opened frees the slot of a connection whose Open has succeeded.
func (a *Control) Opened(t *Ticket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.freeLocked(t)
}

// Ended removes a connection from the counts. Call it once for each ticket.
func (a *Control) Ended(t *Ticket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.freeLocked(t)
	a.total--
	t.load.connections--
}

func (a *Control) freeLocked(t *Ticket) {
	if t.slot == nil {
		return
	}
	a.leaveSlotLocked(t)
	a.freed = time.Now()
	a.changed.Announce()
}

func (a *Control) leaveSlotLocked(t *Ticket) {
	a.unopened.Remove(t.slot)
	t.slot = nil
	t.load.unopened--
}

// sweepLocked forgets addresses without current or recent connections, which bounds the map.
func (a *Control) sweepLocked(now time.Time) {
	if now.Before(a.sweepAt) {
		return
	}
	a.sweepAt = now.Add(time.Second)
	for key, load := range a.addresses {
		if load.connections == 0 && a.recentLocked(load, now) == 0 {
			delete(a.addresses, key)
		}
	}
}

// AddressKey returns the key for per-address limits. It is the address for IPv4, and the /64 for
// IPv6 because one host can use all of it. Loopback and unknown addresses are local and have no
// limits.
func AddressKey(address netip.Addr) (key netip.Addr, local bool) {
	address = address.Unmap()
	if !address.IsValid() || address.IsLoopback() {
		return netip.Addr{}, true
	}
	if address.Is6() {
		prefix, err := address.WithZone("").Prefix(64)
		if err == nil {
			return prefix.Addr(), false
		}
	}
	return address, false
}
