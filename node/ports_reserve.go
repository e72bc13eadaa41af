package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// reservedPort is a port that is bound but not listening yet. The kernel refuses clients at
// once, so they try another node. On a listening port they would hang while this node waits
// for its peers.
type reservedPort struct {
	fd   int // of the bound socket
	addr *net.TCPAddr
}

// errReserved keeps net from listening.
var errReserved = errors.New("the port is reserved")

// reservePort takes a TCP address.
func reservePort(network, addr string) (*reservedPort, error) {
	var r *reservedPort
	// Package net creates a socket with the right family and options, and calls Control
	// before it binds and listens. Control binds a duplicate descriptor, which survives when
	// net closes its own.
	socket := net.ListenConfig{Control: func(network, addr string, c syscall.RawConn) error {
		if err := limitSegments(network, addr, c); err != nil {
			return err
		}
		var bound error
		err := c.Control(func(fd uintptr) { r, bound = bind(int(fd), network, addr) })
		return cmp.Or(err, bound, errReserved)
	}}
	socket.SetMultipathTCP(false) // otherwise net would retry after errReserved
	_, err := socket.Listen(context.Background(), network, addr)
	if errors.Is(err, errReserved) {
		return r, nil
	}
	return nil, err
}

// bind duplicates a descriptor and binds the socket.
func bind(fd int, network, addr string) (*reservedPort, error) {
	to, err := sockaddr(network, addr)
	if err != nil {
		return nil, err
	}
	if fd, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	// With SO_REUSEADDR two processes may bind one port as long as neither listens.
	// It is needed only where connections of an earlier process are still closing.
	err = errors.Join(reuse(fd, false), unix.Bind(fd, to))
	if errors.Is(err, unix.EADDRINUSE) {
		err = errors.Join(reuse(fd, true), unix.Bind(fd, to), reuse(fd, false))
	}
	var at unix.Sockaddr
	if err == nil {
		at, err = unix.Getsockname(fd)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, os.NewSyscallError("bind", err)
	}
	r := &reservedPort{fd: fd}
	switch at := at.(type) {
	case *unix.SockaddrInet4:
		r.addr = &net.TCPAddr{IP: at.Addr[:], Port: at.Port}
	case *unix.SockaddrInet6:
		r.addr = &net.TCPAddr{IP: at.Addr[:], Port: at.Port}
	}
	return r, nil
}

func reuse(fd int, on bool) error {
	value := 0
	if on {
		value = 1
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, value)
}

// sockaddr is the address that net was about to bind. Its network is tcp4 or tcp6; the
// latter also stands for 0.0.0.0, since such a socket takes both families.
func sockaddr(network, addr string) (unix.Sockaddr, error) {
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, err
	}
	ip, _ := netip.AddrFromSlice(tcp.IP)
	if ip.IsUnspecified() {
		ip = netip.Addr{} // as for an address without a host
	}
	if network == "tcp4" {
		to := &unix.SockaddrInet4{Port: tcp.Port}
		if ip.IsValid() {
			to.Addr = ip.Unmap().As4()
		}
		return to, nil
	}
	to := &unix.SockaddrInet6{Port: tcp.Port}
	if ip.IsValid() {
		to.Addr = ip.As16()
	}
	if tcp.Zone != "" {
		zone, err := net.InterfaceByName(tcp.Zone)
		if err != nil {
			return nil, err
		}
		to.ZoneId = uint32(zone.Index)
	}
	return to, nil
}

// Addr is where clients will connect.
func (r *reservedPort) Addr() net.Addr { return r.addr }

// Listen starts accepting clients. The listener takes over the socket.
func (r *reservedPort) Listen() (net.Listener, error) {
	file := os.NewFile(uintptr(r.fd), r.addr.String())
	r.fd = -1
	defer file.Close()
	err := reuse(int(file.Fd()), true)
	if err == nil {
		err = unix.Listen(int(file.Fd()), math.MaxUint16) // the kernel caps the backlog
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: r.addr, Err: os.NewSyscallError("listen", err)}
	}
	l, err := net.FileListener(file)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", r.addr, err)
	}
	return l, nil
}

// Close gives the port back.
func (r *reservedPort) Close() error {
	if r.fd < 0 {
		return nil
	}
	fd := r.fd
	r.fd = -1
	return unix.Close(fd)
}

// allowFullSegments is for ports whose clients need no limit on a TCP segment. On loopback, that limit
// makes four times as many.
func allowFullSegments(ports []ReservedPort) {
	for _, p := range ports {
		if system, ok := p.(*reservedPort); ok {
			unlimitSegments(system.fd)
		}
	}
}
