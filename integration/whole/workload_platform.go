package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"

	"github.com/millrace/millrace/client"
)

// clientAddresses is how many machines the clients know. They learn the others from the cluster.
const clientAddresses = 7

// platform is what all processes of the application share.
type platform struct {
	network *network
	log     *sharedLog
	events  *events
	route   *route // nil without sites
	vhost   string
	seeds   *rand.Rand // only for newService
	placed  int        // the number of services, each of which has a machine

	calm    calm
	held    atomic.Bool // all processes stay up
	failure atomic.Pointer[string]
}

func newPlatform(w *world, seed uint64) *platform {
	p := &platform{network: &w.network, log: w.log, events: &w.events, route: w.route, vhost: "/", seeds: rand.New(rand.NewPCG(seed, 3))}
	if p.route != nil {
		p.vhost = workloadVHost
	}
	return p
}

// config is that of a process whose connections end with life.
func (p *platform) config(life context.Context, machine int) client.Config {
	dial := sockets{p.network, machine, life}.DialContext
	c := client.Config{VirtualHost: p.vhost, Dial: dial}
	if p.route != nil {
		c.Addr = address(1, streamPort)
		c.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return p.route.dial(ctx, dial, machineAt(addr), streamPort)
		}
		return c
	}
	for machine := 1; machine <= clientAddresses; machine++ {
		c.Addrs = append(c.Addrs, address(machine, streamPort))
	}
	return c
}

// fail keeps the first violation for the operator, who knows whether the rules still apply.
func (p *platform) fail(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); p.failure.CompareAndSwap(nil, &text) {
		p.log.say("the application reports " + text)
	}
}

// reportWorkload ends the run if the application has seen a violation.
func (w *world) reportWorkload() {
	if l := w.workload; l != nil && w.protected() && l.failure.Load() != nil {
		w.fail("%s", *l.failure.Load())
	}
}
