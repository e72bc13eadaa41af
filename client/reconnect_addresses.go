package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// addressBook holds the advertised addresses that a Client's connections have learned, so that it outlasts
// the brokers that it was configured with.
//
// A removed node's address may go to another cluster. So a learned address is valid only for the cluster that
// named it, and Dial checks that before it logs in. A configured address may lead to any cluster, as after a failover.
type addressBook struct {
	mu       sync.Mutex
	cluster  string           // where the last search for a stream began
	entries  []learnedAddress // the newest first
	failed   string           // the address of the last request that failed
	failedAt time.Time
}

type learnedAddress struct {
	addr, cluster string
	named         time.Time
}

const (
	// refreshEvery is how often a session asks for its stream's brokers, because brokers don't announce new ones.
	refreshEvery = 5 * time.Second
	// forgetAfter is how long an address stays while working brokers name only others.
	forgetAfter = time.Minute
	// avoidFor is how long requests prefer other addresses to one that has failed.
	avoidFor = 30 * time.Second
)

var errOtherCluster = errors.New("the address now belongs to another cluster")

// clusterID is empty for RabbitMQ, whose cluster name can change at any time.
func (s *Server) clusterID() string {
	if s.Properties["product"] != "Millrace" {
		return ""
	}
	return s.Properties["cluster_name"]
}

// enter is add for the connection on which a search begins. New sessions then use the addresses of its cluster.
func (b *addressBook) enter(ctx context.Context, conn *Conn, found topology) {
	b.add(ctx, conn, found)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cluster = conn.Server.clusterID()
}

// add records the brokers that conn has named, if advertised addresses work from here.
func (b *addressBook) add(ctx context.Context, conn *Conn, found topology) {
	if !conn.atAdvertised(ctx) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if found.leader != "" { // otherwise the broker may see only itself
		b.entries = slices.DeleteFunc(b.entries, func(e learnedAddress) bool { return time.Since(e.named) > forgetAfter })
	}
	for _, addr := range append([]string{found.leader}, found.replicas...) {
		if addr != "" {
			b.entries = slices.DeleteFunc(b.entries, func(e learnedAddress) bool { return e.addr == addr })
			b.entries = slices.Insert(b.entries, 0, learnedAddress{addr: addr, cluster: conn.Server.clusterID(), named: time.Now()})
		}
	}
}

// refresh keeps adding a stream's brokers until ctx or the connection ends.
func (b *addressBook) refresh(ctx context.Context, conn *Conn, stream string) {
	ctx, cancel := context.WithTimeout(ctx, forever) // or else requests would pile up behind a blocked callback
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return
		case <-conn.Done():
			return
		case <-time.After(refreshEvery):
		}
		if found, err := conn.topology(ctx, stream); err == nil {
			b.add(ctx, conn, found)
		}
	}
}

// withLearned appends the learned addresses of a cluster. An empty id stands for the one that was entered last.
func (c Config) withLearned(cluster string) Config {
	if c.book == nil {
		return c
	}
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	cluster = cmp.Or(cluster, c.book.cluster)
	c.Addrs = c.addresses()
	c.clusterAt = map[string]string{}
	for _, e := range c.book.entries {
		if e.cluster == cluster && !slices.Contains(c.Addrs, e.addr) {
			c.Addrs = append(c.Addrs, e.addr)
			c.clusterAt[e.addr] = cluster
		}
	}
	return c
}

func (b *addressBook) noteFailure(addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failed = addr
	b.failedAt = time.Now()
}

// forRequest is withLearned, but begins after the address that has just failed. A broker that is cut off from the
// others answers slowly, and could use up each caller's timeout.
func (c Config) forRequest() Config {
	c = c.withLearned("")
	c.usesBook = false
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	if time.Since(c.book.failedAt) < avoidFor {
		c.Addr = c.Addrs[(slices.Index(c.Addrs, c.book.failed)+1)%len(c.Addrs)]
	}
	return c
}

// atPeer is the configuration for an address that another broker has named.
func (c Config) atPeer(of *Conn, addr string) Config {
	c.clusterAt = map[string]string{addr: of.Server.clusterID()}
	return c.at(addr)
}

// checkCluster is the step of the handshake that keeps the login from another cluster.
func checkCluster(cfg Config, s *Server) error {
	if want, learned := cfg.clusterAt[cfg.Addr]; learned && want != s.clusterID() {
		return errOtherCluster
	}
	return nil
}
