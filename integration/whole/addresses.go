package whole

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"strconv"
	"sync"
	"time"
)

// slowLookup is how long a lookup takes while the first name server is silent.
const slowLookup = 5 * time.Second

// directory has the IP addresses and names by which nodes reach each other. Machine i begins with 127.0.0.i and hi.test.
// Its ports for clients and the operator keep that IP address, whatever it is given later.
type directory struct {
	mu         sync.Mutex // guards all below
	ips, names permutation
	staleIPs   permutation   // what lookups answer instead of ips, or nil
	slow       chan struct{} // is closed when lookups become fast; nil while they are
}

// permutation gives each machine a number, by default its own.
type permutation map[int]int

func (p permutation) of(machine int) int { return cmp.Or(p[machine], machine) }

func (p permutation) owner(number int) int {
	for machine, given := range p {
		if given == number {
			return machine
		}
	}
	return number
}

func (p permutation) clone() permutation {
	next := permutation{}
	maps.Copy(next, p)
	return next
}

func (p permutation) swapped(a, b int) permutation {
	next := p.clone()
	next[a], next[b] = p.of(b), p.of(a)
	return next
}

// spelling is a way to write a machine's address. Any other value than these means its IP address.
type spelling string

const (
	byName   spelling = "name"
	mistyped spelling = "typo"     // a name that doesn't exist
	wrongIP  spelling = "wrong-ip" // an IP address at which nothing listens
	shared   spelling = "shared"   // sharedName, for a join list
)

// sharedName has an address for each of the first nodesMax machines. A resolver sorts the nearest one first, which is its own.
const sharedName = "all.test"

// nodeAddress returns the present address of a machine's port for other nodes.
func (d *directory) nodeAddress(machine int, as spelling) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch as {
	case byName:
		return fmt.Sprintf("h%d.test:%d", d.names.of(machine), nodePort)
	case mistyped:
		return fmt.Sprintf("h%d.tset:%d", d.names.of(machine), nodePort)
	case shared:
		return fmt.Sprint(sharedName, ":", nodePort)
	case wrongIP:
		return address(machinesMax, nodePort)
	}
	return address(d.ips.of(machine), nodePort)
}

func (d *directory) ipOf(machine int) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return host(d.ips.of(machine))
}

func (d *directory) sharedIPs(asker int) []string {
	ips := []string{d.ipOf(asker)}
	for _, machine := range upTo(nodesMax) {
		if machine != asker {
			ips = append(ips, d.ipOf(machine))
		}
	}
	return ips
}

// swap exchanges the IP addresses of two machines, and their names too if withNames is set.
func (d *directory) swap(a, b int, withNames bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ips = d.ips.swapped(a, b)
	if withNames {
		d.names = d.names.swapped(a, b)
	}
}

// setLookups makes lookups slow, or stale from now on, or neither.
func (d *directory) setLookups(how string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.slow != nil {
		close(d.slow)
	}
	d.slow = nil
	d.staleIPs = nil
	switch how {
	case "slow":
		d.slow = make(chan struct{})
	case "stale":
		d.staleIPs = d.ips.clone()
	}
}

// lookupsWork tells whether lookups are fast and current.
func (d *directory) lookupsWork() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.slow == nil && d.staleIPs == nil
}

// resolve returns the IP address of a host, or "". mu is held.
func (d *directory) resolve(name string) string {
	if net.ParseIP(name) != nil {
		return name
	}
	var number int
	if _, err := fmt.Sscanf(name, "h%d.test", &number); err != nil {
		return ""
	}
	if d.staleIPs != nil {
		return host(d.staleIPs.of(d.names.owner(number)))
	}
	return host(d.ips.of(d.names.owner(number)))
}

// leadsTo returns the machine that a dial to an address reaches now, or 0.
func (d *directory) leadsTo(addr string) int {
	name, port, _ := net.SplitHostPort(addr)
	if number, _ := strconv.Atoi(port); number != nodePort && number != gossipPort {
		return machineAt(addr)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ips.owner(machineAt(net.JoinHostPort(d.resolve(name), port)))
}

// LookupHost implements node.Resolver.
func (s sockets) LookupHost(ctx context.Context, name string) ([]string, error) {
	d := &s.network.directory
	if name == sharedName {
		return d.sharedIPs(s.machine), nil
	}
	d.mu.Lock()
	ip := d.resolve(name)
	slow := d.slow
	d.mu.Unlock()
	if slow != nil && ip != name {
		select {
		case <-time.After(slowLookup):
		case <-slow:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if ip == "" {
		return nil, &net.DNSError{Name: name, Err: "no such host", IsNotFound: true}
	}
	return []string{ip}, nil
}
