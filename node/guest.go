package node

import (
	"net"
	"time"

	"github.com/millrace/millrace/cluster"
)

// guestEvery is how often the log repeats that guest can be guessed: often enough for
// who looks at the last hours.
const guestEvery = time.Hour

// watchGuest warns while the user guest has its first password and clients can come
// from other machines. Loopback users may still get in through a proxy or a tunnel.
func (n *Node) watchGuest() {
	if !n.listeners.exposed() {
		return
	}
	prover := cluster.NewProver()
	n.serving.Go(func() {
		tick := time.NewTicker(guestEvery)
		defer tick.Stop()
		seen, first := "", false
		for {
			if user, ok := n.cluster.View().User(guest); ok {
				if user.Hash != seen { // a proof costs much
					seen, first = user.Hash, user.Hash == cluster.GuestHash || prover.Proves(user.Hash, []byte(guest))
				}
				if first {
					n.log.Warn("the user guest still has its first password, and this node can be reached from other machines: "+
						"give it another one (millrace user passwd guest) or delete it", "user", guest)
				}
			}
			select {
			case <-tick.C:
			case <-n.running.Done():
				return
			}
		}
	})
}

// exposed tells whether a port for clients or operators is open beyond loopback.
func (l *listeners) exposed() bool {
	var on []net.Addr
	for _, p := range append(append([]*reserved{}, l.stream...), l.streamTLS...) {
		on = append(on, p.Addr())
	}
	for _, p := range append(append(append([]net.Listener{}, l.http...), l.httpTLS...), l.management...) {
		on = append(on, p.Addr())
	}
	for _, at := range on {
		if tcp, ok := at.(*net.TCPAddr); ok && !tcp.IP.IsLoopback() {
			return true
		}
	}
	return false
}
