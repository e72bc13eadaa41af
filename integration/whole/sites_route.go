package whole

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"
)

// route leads the application to the primary, as a name in DNS would. So its processes can outlast a change of sites.
type route struct {
	mu       sync.Mutex // guards all below
	machines []int      // of the primary
	open     bool
	conns    map[int][]net.Conn // by port
}

// block ends the application's connections to some ports, and refuses all new ones.
func (r *route) block(ports ...int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = false
	for _, port := range ports {
		for _, c := range r.conns[port] {
			_ = c.Close()
		}
		r.conns[port] = nil
	}
}

func (r *route) set(primary *site, open bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.machines = numbersOf(primary.machines)
	r.open = open
}

func (r *route) isPrimary(machine int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.machines, machine)
}

// dial calls the machine of the primary that corresponds to one of either site. Between sites, no client's dial waits.
func (r *route) dial(ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), machine, port int) (net.Conn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.open {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	c, err := dial(ctx, "tcp", address(r.machines[(machine-1)%len(r.machines)], port))
	if err == nil {
		r.conns[port] = append(r.conns[port], c)
	}
	return c, err
}
