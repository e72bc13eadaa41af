package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// Behind a load balancer all nodes of RabbitMQ may advertise one address. The stream protocol then does not
// tell a leader from a replica, and only the management API names the nodes of streams and connections.
const (
	// exploreDials connections are enough to reach each node of a small cluster, even if the balancer picks at random.
	exploreDials = 12
	// namedWithin covers two rounds of RabbitMQ's statistics, which list a new connection.
	namedWithin = 11 * time.Second
	// missedFor is how long a node that was not found is not looked for again.
	missedFor = time.Minute
)

// errMaybeReplica means that the connection may lead to a lagging replica. Copying goes on, but a
// promotion must not trust the end that it shows.
var errMaybeReplica = errors.New("the feed may be reading from a replica that lags, because the advertised addresses don't tell RabbitMQ's nodes apart")

// leader returns a connection for a short look at a stream. The caller must release it.
func (p *pool) leader(ctx context.Context, stream string) (*client.Conn, error) {
	return p.leaderIn(ctx, stream, copying)
}

// leaderIn returns a connection to the leader of a stream, or to a node that can't be told from it.
func (p *pool) leaderIn(ctx context.Context, stream string, lane lane) (*client.Conn, error) {
	entry, err := p.connect(ctx, connRequest{})
	if err != nil {
		return nil, rabbitFailed(err)
	}
	leader, err := p.leaderOf(ctx, entry, stream)
	p.release(entry)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	misled := time.Since(p.misledAt) < missedFor
	p.mu.Unlock()
	var conn *client.Conn
	if p.misnamed.Load() {
		conn = p.byNode(ctx, stream, connRequest{lane: lane})
	} else if leader.shared || leader.hasNoReplica && misled {
		conn = p.byNode(ctx, stream, connRequest{addr: leader.addr, lane: lane})
	}
	if conn != nil {
		return conn, nil
	}
	if conn, err = p.connect(ctx, connRequest{addr: leader.addr, lane: lane}); err == nil {
		return conn, nil
	}
	if leader.unlisted {
		conn = p.byNode(ctx, stream, connRequest{lane: lane})
		if conn != nil {
			p.misnamed.Store(conn.Server.AdvertisedAddr != leader.addr)
			return conn, nil
		}
	}
	return nil, rabbitFailed(fmt.Errorf("the stream's leader is %s: %w", leader.addr, err))
}

// byNode returns a connection to the node that the management API calls a stream's leader, or nil.
func (p *pool) byNode(ctx context.Context, stream string, w connRequest) (conn *client.Conn) {
	var err error
	if w.node, err = p.leaderNode(ctx, stream); err == nil {
		conn, _ = p.connect(ctx, w) // the caller falls back on addresses
	}
	return conn
}

// advertisedLeader is what the stream protocol tells about a stream's leader.
type advertisedLeader struct {
	addr         string
	shared       bool // a replica has the same address
	hasNoReplica bool // there is no replica, so nothing shows whether other nodes have that address
	// unlisted means that the node which has answered advertises none of the stream's addresses.
	unlisted bool
}

func (p *pool) leaderOf(ctx context.Context, conn *client.Conn, stream string) (leader advertisedLeader, _ error) {
	m, err := whileReceiving(ctx, conn, func(ctx context.Context) (*wire.MetadataResponse, error) { return conn.Metadata(ctx, stream) })
	if err != nil {
		return leader, p.failed(conn, err)
	}
	addrs := map[uint16]string{}
	for b := range m.Brokers.All() {
		addrs[b.Reference] = net.JoinHostPort(b.Host, strconv.FormatUint(uint64(b.Port), 10))
	}
	for s := range m.Streams.All() {
		if s.Code == wire.CodeStreamDoesNotExist {
			return leader, errMissing
		}
		if s.Code == wire.CodeOK {
			leader = advertisedLeader{addr: addrs[s.Leader], hasNoReplica: len(s.Replicas) == 0}
		}
		for _, replica := range s.Replicas {
			leader.shared = leader.shared || addrs[replica] == leader.addr
		}
	}
	leader.unlisted = !slices.Contains(slices.Collect(maps.Values(addrs)), conn.Server.AdvertisedAddr)
	if leader.addr == "" {
		return leader, sourceFailed(client.ErrNoLeader)
	}
	return leader, nil
}

func (p *pool) leaderNode(ctx context.Context, stream string) (string, error) {
	var queue struct{ Leader string }
	err := p.ask(ctx, "/api/queues/"+url.PathEscape(p.config.VirtualHost)+"/"+url.PathEscape(stream)+"?disable_stats=true&columns=leader", &queue)
	if err == nil && queue.Leader == "" {
		err = errors.New("its management API names no leader")
	}
	return queue.Leader, err
}

// explore opens several connections, and learns their nodes. The caller must hold dialing.
func (p *pool) explore(ctx context.Context, w connRequest) (*client.Conn, error) {
	errMissed := fmt.Errorf("no address leads to %s", w.node)
	if time.Since(p.missed[w.node]) < missedFor {
		return nil, errMissed
	}
	addrs := append(slices.Clip(p.addrs), cmp.Or(w.addr, p.addrs[0]))
	dials, cancel := context.WithTimeout(ctx, 2*hedgeAfter)
	defer cancel()
	each(max(exploreDials, len(addrs)), func(i int) { _, _ = p.dial(dials, addrs[i%len(addrs)]) }) // some may fail
	for until := time.Now().Add(namedWithin); ; {
		unnamed, err := p.learnNodes(ctx)
		if conn := p.share(w); conn != nil {
			return conn, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err != nil || unnamed == 0 || time.Now().After(until) {
			p.missed[w.node] = time.Now()
			return nil, errMissed
		}
		time.Sleep(time.Second)
	}
}

// learnNodes returns the number of connections whose node is still unknown.
func (p *pool) learnNodes(ctx context.Context) (unnamed int, _ error) {
	var list []struct {
		Node       string
		Properties struct {
			Name string `json:"connection_name"`
		} `json:"client_properties"`
	}
	if err := p.ask(ctx, "/api/vhosts/"+url.PathEscape(p.config.VirtualHost)+"/connections?columns=node,client_properties.connection_name", &list); err != nil {
		return 0, err
	}
	nodes := map[string]string{}
	for _, c := range list {
		nodes[c.Properties.Name] = c.Node
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.node = cmp.Or(c.node, nodes[c.name])
		if c.node == "" {
			unnamed++
		}
	}
	return unnamed, nil
}

func (p *pool) nodeOf(conn *client.Conn) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.conns[conn]; c != nil {
		return c.node
	}
	return ""
}

// doubt returns an errMaybeReplica unless a connection leads to the node that the management API calls the leader.
func (p *pool) doubt(ctx context.Context, conn *client.Conn, stream string) error {
	switch leader, err := p.leaderNode(ctx, stream); {
	case err != nil:
		return fmt.Errorf("%w, and its leader is unknown: %v", errMaybeReplica, err)
	case p.nodeOf(conn) != leader:
		return fmt.Errorf("%w, and no connection is known to reach the leader %s; give the nodes' own addresses, and turn RabbitMQ's statistics on", errMaybeReplica, leader)
	}
	return nil
}
