package whole

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace/millrace/cluster/gossip"
	"github.com/millrace/millrace/cluster/gossip/gossiptest"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/node"
)

// Machine i has the address 127.0.0.i; see also directory. The operator is machine 0, and the application has the
// machines from firstServiceMachine on. No cut between nodes affects them.
const (
	machinesMax         = 250
	firstServiceMachine = 220

	streamPort     = 5552
	amqpPort       = 5672
	managementPort = 15672
	httpPort       = 7080
	nodePort       = 7081
	gossipPort     = 7946

	allInterfaces = "0.0.0.0"
)

func host(machine int) string          { return fmt.Sprint("127.0.0.", machine) }
func address(machine, port int) string { return fmt.Sprint(host(machine), ":", port) }

func machineAt(addr string) int {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return 0
	}
	return int(at.Addr().As16()[15])
}

// network adds delay and cuts to a network in memory. As with TCP, a cut holds data back and loses none.
type network struct {
	directory
	ports     nettest.Network
	delay     [machinesMax + 1]atomic.Int64 // in nanoseconds, for each direction
	sent      [machinesMax + 1]atomic.Int64 // bytes
	cut       atomic.Pointer[split]         // nil while there is none
	clientCut atomic.Pointer[split]         // parts a machine of the application from all nodes
	// closed marks the machines that can call other nodes, but can't be called by them.
	closed [machinesMax + 1]atomic.Bool
}

type split struct {
	machines []int // on one side
	ended    chan struct{}
}

// setCut replaces the cut. Without machines, it heals the network.
func (n *network) setCut(machines []int) {
	if old := n.cut.Swap(&split{machines, make(chan struct{})}); old != nil {
		close(old.ended)
	}
}

// speedUp gives all machines the least delay, until the result is called.
func (n *network) speedUp() (restore func()) {
	var delays [len(n.delay)]int64
	for i := range n.delay {
		delays[i] = n.delay[i].Swap(int64(10 * time.Microsecond))
	}
	return func() {
		for i, delay := range delays {
			n.delay[i].Store(delay)
		}
	}
}

func isClient(machine int) bool { return machine == 0 || machine >= firstServiceMachine }

func (c *split) parts(a, b int) bool {
	return c != nil && !isClient(a) && !isClient(b) && slices.Contains(c.machines, a) != slices.Contains(c.machines, b)
}

func (n *network) connected(a, b int) bool { return !n.cut.Load().parts(a, b) }

// awaitPath waits until no cut parts two machines.
func (n *network) awaitPath(ctx context.Context, a, b int) error {
	if c := n.clientCut.Load(); c != nil && slices.Contains([]int{a, b}, c.machines[0]) {
		select {
		case <-c.ended:
		case <-ctx.Done():
		}
	}
	for c := n.cut.Load(); c.parts(a, b); c = n.cut.Load() {
		select {
		case <-c.ended:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			break
		}
	}
	return ctx.Err()
}

// relay connects two machines, and returns the dialer's end.
func (n *network) relay(from int, addr string) (net.Conn, error) {
	to := n.leadsTo(addr)
	if !isClient(from) && n.closed[to].Load() {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.EHOSTUNREACH}
	}
	far, err := n.ports.Dial(addr)
	if err != nil {
		return nil, err
	}
	var pair nettest.Network
	l, _ := pair.Listen(addr) // nothing in a new network can fail
	own, _ := pair.Dial(addr)
	accepted, _ := l.Accept()
	near := accepted.(*nettest.Conn)
	go n.carry(from, to, near, far)
	go n.carry(to, from, far, near)
	return own, nil
}

// carry copies one direction of a connection.
func (n *network) carry(from, to int, source, sink *nettest.Conn) {
	for buffer := make([]byte, 8<<10); ; {
		count, readErr := source.Read(buffer)
		n.sent[from].Add(int64(count))
		time.Sleep(time.Duration(n.delay[from].Load() + n.delay[to].Load()))
		_ = n.awaitPath(context.Background(), from, to)
		if readErr != nil {
			_ = sink.CloseWrite()
			return
		}
		if _, err := sink.Write(buffer[:count]); err != nil {
			_ = source.Close()
			return
		}
	}
}

// sockets is one process's access to the network. It implements node.Sockets.
type sockets struct {
	network *network
	machine int
	life    context.Context // its end closes all ports and connections
}

func (s sockets) listen(addr string) (*nettest.Listener, error) {
	if err := s.life.Err(); err != nil {
		return nil, err
	}
	l, err := s.network.ports.Listen(strings.Replace(addr, allInterfaces, s.network.ipOf(s.machine), 1))
	if err == nil {
		context.AfterFunc(s.life, func() { _ = l.Close() })
	}
	return l, err
}

func (s sockets) Listen(_, addr string) (net.Listener, error) {
	l, err := s.listen(addr)
	if err != nil {
		return nil, err
	}
	return listener{l, s}, nil
}

func (s sockets) Reserve(network, addr string) (node.ReservedPort, error) {
	at, err := net.ResolveTCPAddr(network, addr)
	return reservedPort{at, s}, err
}

func (s sockets) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	if err := s.network.awaitPath(ctx, s.machine, s.network.leadsTo(addr)); err != nil || s.life.Err() != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: context.DeadlineExceeded}
	}
	c, err := s.network.relay(s.machine, addr)
	if err != nil {
		return nil, err
	}
	return s.own(c), nil
}

func (s sockets) Gossip() gossip.Network {
	return gossiptest.Network{Ports: gossipPorts{s}, Passes: func(to string, packet []byte) bool {
		s.network.sent[s.machine].Add(int64(len(packet)))
		return s.network.connected(s.machine, s.network.leadsTo(to))
	}}
}

// own lets a connection end with the process.
func (s sockets) own(c net.Conn) net.Conn {
	stop := context.AfterFunc(s.life, func() { _ = c.Close() })
	return ownedConn{c.(*nettest.Conn), sync.OnceValue(stop)}
}

type ownedConn struct {
	*nettest.Conn
	disown func() bool
}

func (c ownedConn) Close() error {
	c.disown()
	return c.Conn.Close()
}

type listener struct {
	net.Listener
	sockets sockets
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.sockets.own(c), nil
}

type reservedPort struct {
	addr    net.Addr
	sockets sockets
}

func (r reservedPort) Addr() net.Addr                { return r.addr }
func (r reservedPort) Listen() (net.Listener, error) { return r.sockets.Listen("tcp", r.addr.String()) }
func (r reservedPort) Close() error                  { return nil }

type gossipPorts struct{ sockets }

func (g gossipPorts) Listen(addr string) (*nettest.Listener, error) { return g.listen(addr) }
