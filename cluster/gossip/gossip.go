package gossip

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

// Config holds the settings of gossip.
type Config struct {
	// Addr is the host:port to listen on, UDP and TCP. "" turns gossip off.
	Addr string
	// Host is advertised to the others if Addr names no single address.
	Host string
	// Network carries the gossip. The default is the operating system's.
	Network Network
	// Resolve returns the IP addresses of a host. The default asks the operating system.
	Resolve func(ctx context.Context, host string) ([]string, error)
	// Secrets are the cluster's secrets; the first one encrypts. Without any, the nodes use
	// a key from the catalog.
	Secrets [][]byte
	// Renew, if set, returns the current secrets.
	Renew func() ([][]byte, error)
	// Wall is the clock that is reported to the others. The default is the machine's.
	Wall func() time.Time
	// JoinEvery is how often members unknown to gossip are contacted. The default is 10 s.
	JoinEvery time.Duration
	// PingEvery is how often another node is pinged. The default is memberlist's for a LAN.
	PingEvery time.Duration
}

// Local is what gossip uses of its node.
type Local struct {
	Node      protocol.NodeID
	Address   string // for raft and links
	View      func() *catalog.State
	Addresses *identity.AddressBook
	Presence  *identity.Presence
	// Member returns an error for a node that is not a member of the cluster. Gossip then ignores
	// that node's announcements that it is alive.
	Member func(protocol.NodeID) error
	// DiskChanged, if set, receives the flags that have changed in the state of another node's disk.
	DiskChanged func(disks.State)
	Log         hclog.Logger
}

const (
	defaultJoinEvery = 10 * time.Second
	// joinLinkedEvery replaces JoinEvery for members that have a link. Until gossip knows a node,
	// the others can't tell that its disk is full or hangs.
	joinLinkedEvery = 500 * time.Millisecond
	// reclaimAfter is how soon a dead node's name may return from another address.
	reclaimAfter = 10 * time.Second
	// leaveTimeout bounds the announcement that this node leaves. Without a bound,
	// memberlist waits for ever if no other node is left.
	leaveTimeout = 500 * time.Millisecond
	// eventsMax bounds the waiting events. The next scan of all members makes up for
	// dropped ones.
	eventsMax = 256
)

// Gossip is this node's part in the gossip. Before Listen it knows nothing about others.
type Gossip struct {
	config     Config
	local      Local
	disk       string
	list       *memberlist.Memberlist // nil before Listen
	port       int                    // the port that list has bound
	ring       *memberlist.Keyring
	events     chan *memberlist.Node
	closed     sync.Once
	stopping   atomic.Bool
	ownChanged chan struct{} // wakes announce

	mu     sync.Mutex // guards all below
	disks  map[protocol.NodeID]disks.State
	clocks map[protocol.NodeID]clockReading
	// alive has a copy of each living member. The nodes that memberlist's Members returns change
	// under memberlist's own lock, so only their names are safe to read.
	alive map[string]*memberlist.Node
}

// New makes a Gossip that does not listen yet.
func New(config Config, local Local) *Gossip {
	if config.Wall == nil {
		config.Wall = time.Now
	}
	if config.Resolve == nil {
		config.Resolve = net.DefaultResolver.LookupHost
	}
	return &Gossip{
		config: config, local: local, events: make(chan *memberlist.Node, eventsMax),
		ownChanged: make(chan struct{}, 1), disks: map[protocol.NodeID]disks.State{}, clocks: map[protocol.NodeID]clockReading{},
		alive: map[string]*memberlist.Node{},
	}
}

// Addr returns the address to advertise. It is "" before Listen unless the port is fixed.
func (g *Gossip) Addr() string {
	host, text, _ := net.SplitHostPort(g.config.Addr)
	port, _ := strconv.Atoi(text)
	if g.list != nil {
		port = g.port
	}
	if port == 0 {
		return ""
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = g.config.Host
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// Listen opens the port. The node must know its cluster, and without secrets the catalog
// must have a key. Outgoing connections end with ctx.
func (g *Gossip) Listen(ctx context.Context, id identity.Identity) error {
	keys, err := Keys(g.config.Secrets)
	if err != nil {
		return err
	}
	if len(keys) == 0 {
		keys = [][]byte{g.local.View().GossipKey()}
	}
	if g.ring, err = memberlist.NewKeyring(keys[1:], keys[0]); err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	g.disk = id.Disk
	m := memberlist.DefaultLANConfig()
	m.Name = string(id.Node)
	m.Label = id.Cluster
	m.Keyring = g.ring
	m.GossipVerifyIncoming = true
	m.GossipVerifyOutgoing = true
	m.EnableCompression = false
	m.DeadNodeReclaimTime = reclaimAfter
	m.ProbeInterval = cmp.Or(g.config.PingEvery, m.ProbeInterval)
	m.ProbeTimeout = min(m.ProbeTimeout, m.ProbeInterval/2)
	d := delegate{g}
	m.Delegate = d
	m.Events = d
	m.Conflict = d
	m.Alive = d
	m.Ping = d
	m.Logger = newThrottledLog(g.local.Log, g.stopping.Load)
	if err := g.bind(ctx, m); err != nil {
		return fmt.Errorf("gossip on %s: %w", g.config.Addr, err)
	}
	return nil
}

// bind starts memberlist on the configured address, behind a guard.
func (g *Gossip) bind(ctx context.Context, m *memberlist.Config) error {
	at, err := net.ResolveTCPAddr("tcp", g.config.Addr)
	if err != nil {
		return err
	}
	m.BindAddr = "0.0.0.0"
	if at.IP != nil && !at.IP.IsUnspecified() {
		m.BindAddr = at.IP.String()
	} else {
		addresses, err := g.config.Resolve(ctx, g.config.Host)
		if err != nil {
			return fmt.Errorf("advertise gossip at %s: %w", g.config.Host, err)
		}
		m.AdvertiseAddr = addresses[0]
	}
	network := g.config.Network
	if network == nil {
		network = &systemNetwork{log: m.Logger}
	}
	port, err := network.Listen(m.BindAddr, at.Port)
	if err != nil {
		return err
	}
	guard := newGuard(ctx, network, port, m.Logger)
	g.port = guard.GetAutoBindPort()
	m.Transport = guard
	m.BindPort = g.port
	m.AdvertisePort = g.port
	if g.list, err = memberlist.Create(m); err != nil {
		_ = guard.Shutdown()
	}
	return err
}

// Run handles events until ctx ends. Call Listen first.
func (g *Gossip) Run(ctx context.Context) {
	every := cmp.Or(g.config.JoinEvery, defaultJoinEvery)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { g.announce(ctx) })
	tasks.Go(func() { g.keepJoining(ctx, every) })
	scan := time.Tick(every)
	renew := time.Tick(renewEvery)
	for {
		select {
		case <-renew:
			if err := g.renew(); err != nil {
				g.local.Log.Warn("gossip keeps the keys that it has", "error", err)
			}
		case n := <-g.events:
			g.observe(n)
		case <-scan:
			for _, n := range g.aliveCopies() {
				g.observe(n)
			}
		case <-ctx.Done():
			return
		}
	}
}

// keepJoining has its own goroutine, because a dead machine delays a join by seconds. News of a
// disk can't wait that long.
func (g *Gossip) keepJoining(ctx context.Context, every time.Duration) {
	anyone := func(protocol.NodeID) bool { return true }
	g.joinMissing(ctx, anyone)
	for all, linked := time.Tick(every), time.Tick(joinLinkedEvery); ; {
		select {
		case <-all:
			g.joinMissing(ctx, anyone)
		case <-linked:
			g.joinMissing(ctx, g.local.Presence.Linked)
		case <-ctx.Done():
			return
		}
	}
}

// Alive returns the names of the nodes that gossip takes for alive. Call Listen first.
func (g *Gossip) Alive() map[string]bool {
	alive := make(map[string]bool)
	for _, n := range g.list.Members() {
		alive[n.Name] = true
	}
	return alive
}

// joinMissing contacts the wanted members that gossip does not know. It is needed for as long as the
// node runs, because the two sides of a long partition forget each other. It resolves names
// itself, because memberlist's lookups cannot be cancelled.
func (g *Gossip) joinMissing(ctx context.Context, wanted func(protocol.NodeID) bool) {
	alive := g.Alive()
	for n := range g.local.View().Nodes() {
		host, port, err := net.SplitHostPort(n.Endpoints.Gossip)
		if err != nil || alive[string(n.ID)] || !wanted(n.ID) {
			continue
		}
		addresses, _ := g.config.Resolve(ctx, host)
		for i := range addresses {
			addresses[i] = net.JoinHostPort(addresses[i], port)
		}
		_, _ = g.list.Join(addresses) // the next scan tries again
	}
}

// Close tells the others that this node leaves, and closes the port. It may be repeated.
func (g *Gossip) Close() {
	if g.list == nil {
		return
	}
	g.closed.Do(func() {
		g.stopping.Store(true)
		_ = g.list.Leave(leaveTimeout) // the others also notice by themselves
		_ = g.list.Shutdown()
	})
}
