package membership

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/metaraft"
)

// A name in the join list may have an address for each node, as a headless service has. A call to that name ends at the
// first node that answers, and the resolver's order may never change. If that node is the caller itself, or is empty or
// removed, a newcomer would wait for ever, because the members' own calls don't invite it (M8). So a newcomer that
// has found no member asks each address of its listed names.
//
// All other calls keep the resolver's order, which puts unreachable addresses last. In random order, a dead IPv6
// address would use up the timeout of half the calls.

// nameSearchPause is the time between two such searches. It is long, because a silent address delays the start's round.
const nameSearchPause = 5 * time.Second

// resolver is implemented by a Network whose addresses may contain host names.
type resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// searchNames returns the first answer of a member at any address of a listed name. That may say that this node's name is taken.
func (p *peers) searchNames(ctx context.Context) (member answer, found bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	ask := func(addr string) {
		a := p.hello(ctx, addr)
		if decisive := a.err == nil || errors.Is(a.err, metaraft.ErrTwin); decisive && a.from.Member {
			first.Do(func() { member = a })
			cancel()
		}
	}
	var asking sync.WaitGroup
	for _, listed := range p.Joins.Addresses {
		asking.Go(func() {
			if addresses := p.resolve(ctx, listed); len(addresses) > 1 { // askAround has asked a single one
				for _, addr := range addresses {
					asking.Go(func() { ask(addr) })
				}
			}
		})
	}
	asking.Wait()
	return member, member.from.Member
}

// resolve returns an address for each IP address of a listed host. It leaves errors to askAround, which meets them too.
func (p *peers) resolve(ctx context.Context, listed string) (addresses []string) {
	names, ok := p.Network.(resolver)
	host, port, err := net.SplitHostPort(listed)
	if !ok || err != nil || host == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, oneShotTimeout)
	defer cancel()
	ips, _ := names.LookupHost(ctx, host)
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip, port))
	}
	return addresses
}
