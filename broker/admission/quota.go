package admission

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file decides whether a user or a virtual host may have one more connection, channel or stream.
//
// The limits are in the catalog. A channel is a publisher or a subscription; the word comes from
// RabbitMQ's name for the limit. Each node counts its own clients in Quotas. It counts a newcomer
// first and then asks the other nodes for their counts, so two nodes can't both take the last place.

// ErrQuota says that a limit of a user or a virtual host is reached.
var ErrQuota = errors.New("limit reached")

// ErrStreamsFull says that the cluster has reached its limit on streams.
var ErrStreamsFull = errors.New("the cluster has as many streams as stream.streams_per_node allows")

// QuotaCounts are the connections and channels of a user, and the connections to a virtual host.
type QuotaCounts struct{ Connections, Channels, InVHost int64 }

// Plus returns the sum.
func (c QuotaCounts) Plus(d QuotaCounts) QuotaCounts {
	return QuotaCounts{c.Connections + d.Connections, c.Channels + d.Channels, c.InVHost + d.InVHost}
}

// counter counts connections or channels. all includes those that are still being checked.
type counter struct{ all, open atomic.Int64 }

// usage is what one user or one virtual host has on this node.
type usage struct {
	connections, channels counter
	holders               int // connections that refer to it; guarded by Quotas.mu
}

// usages has an entry for a name as long as a connection holds it.
type usages map[string]*usage

func (u usages) hold(name string) *usage {
	if u[name] == nil {
		u[name] = &usage{}
	}
	u[name].holders++
	return u[name]
}

func (u usages) release(name string) {
	u[name].holders--
	if u[name].holders == 0 {
		delete(u, name)
	}
}

// Quotas counts the clients of one node.
type Quotas struct {
	node           string
	connectionsMax int // stream.connections

	mu            sync.Mutex // guards the maps
	users, vhosts usages
}

// NewQuotas returns the empty table of a node that takes at most connectionsMax connections.
func NewQuotas(node string, connectionsMax int) *Quotas {
	return &Quotas{node: node, connectionsMax: connectionsMax, users: usages{}, vhosts: usages{}}
}

// CountsFor returns this node's counts for another node. If clients arrive at two nodes at once,
// the node with the lower name wins: it is told only of clients that are open already. Without
// this rule both nodes could refuse although the limit allows one more client.
func (t *Quotas) CountsFor(node, user, vhost string) (c QuotaCounts) {
	number := func(n *counter) int64 {
		if t.node < node {
			return n.all.Load()
		}
		return n.open.Load()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if u := t.users[user]; u != nil {
		c.Connections = number(&u.connections)
		c.Channels = number(&u.channels)
	}
	if v := t.vhosts[vhost]; v != nil {
		c.InVHost = number(&v.connections)
	}
	return c
}

// QuotaUse is one connection's entry in Quotas. ChannelClosed may be called from any goroutine,
// even after Close. The other methods belong to the connection's reader goroutine.
type QuotaUse struct {
	table               *Quotas
	userName, vhostName string
	user, vhost         *usage
	remote              func() QuotaCounts
	reserved            bool // a channel is counted that is not open yet
}

// Connect counts a connection, or returns the limit that refuses it. remote returns the counts of
// the other nodes; it is called only if a limit applies.
func (t *Quotas) Connect(view *catalog.State, user, vhost string, remote func() QuotaCounts) (*QuotaUse, error) {
	t.mu.Lock()
	c := &QuotaUse{table: t, userName: user, vhostName: vhost, user: t.users.hold(user), vhost: t.vhosts.hold(vhost), remote: remote}
	t.mu.Unlock()
	here := QuotaCounts{Connections: c.user.connections.all.Add(1), InVHost: c.vhost.connections.all.Add(1)}
	userMax, userLimited := limitOfUser(view, user, catalog.MaxConnections)
	vhostMax := int64(0)
	vhostLimited := false
	if v, ok := view.VHost(vhost); ok {
		vhostMax, vhostLimited = v.Limits.Most(catalog.MaxConnections)
	}
	err := c.check(here, userLimited || vhostLimited, func(n QuotaCounts) error {
		switch {
		case userLimited && n.Connections > userMax:
			return fmt.Errorf("%w: user %q may have %d connections (%s)", ErrQuota, user, userMax, catalog.MaxConnections)
		case vhostLimited && n.InVHost > vhostMax:
			return fmt.Errorf("%w: virtual host %q may have %d connections (%s)", ErrQuota, vhost, vhostMax, catalog.MaxConnections)
		}
		return nil
	})
	_, local := view.User(user) // false for a token's user
	if most := shareOf(t.connectionsMax); err == nil && !userLimited && (view.UserCount() > 1 || !local) && here.Connections > int64(most) {
		err = fmt.Errorf("%w: user %q has %d of the node's connections (stream.connections is %d), and the rest is for other users",
			ErrQuota, user, most, t.connectionsMax)
		if local {
			err = fmt.Errorf("%w; %s of its own lifts this", err, catalog.MaxConnections)
		}
	}
	if err != nil {
		c.release()
		return nil, err
	}
	c.user.connections.open.Add(1)
	c.vhost.connections.open.Add(1)
	return c, nil
}

// check tests this node's counts first, which may save asking the other nodes.
func (c *QuotaUse) check(here QuotaCounts, limited bool, test func(QuotaCounts) error) error {
	if err := test(here); err != nil || !limited {
		return err
	}
	return test(here.Plus(c.remote()))
}

// Close removes the connection from the counts. Call it once.
func (c *QuotaUse) Close() {
	c.user.connections.open.Add(-1)
	c.vhost.connections.open.Add(-1)
	c.release()
}

func (c *QuotaUse) release() {
	c.user.connections.all.Add(-1)
	c.vhost.connections.all.Add(-1)
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.table.users.release(c.userName)
	c.table.vhosts.release(c.vhostName)
}

// ReserveChannel counts a channel that is about to open, or returns the limit that refuses it.
// EndReservation must follow in both cases.
func (c *QuotaUse) ReserveChannel(view *catalog.State) error {
	here := QuotaCounts{Channels: c.user.channels.all.Add(1)}
	c.reserved = true
	most, limited := limitOfUser(view, c.userName, catalog.MaxChannels)
	return c.check(here, limited, func(n QuotaCounts) error {
		if limited && n.Channels+int64(view.KafkaSubscriptionsOf(c.userName)) > most {
			return fmt.Errorf("%w: user %q may have %d publishers, subscriptions and AMQP channels (%s)", ErrQuota, c.userName, most, catalog.MaxChannels)
		}
		return nil
	})
}

// ChannelsLeft returns how many partitions the user's members of Kafka groups may subscribe to. The catalog counts
// those, because they outlive their connections. Any goroutine may call it.
func (c *QuotaUse) ChannelsLeft(view *catalog.State) (left int64, limited bool) {
	most, limited := limitOfUser(view, c.userName, catalog.MaxChannels)
	if !limited {
		return 0, false
	}
	return most - c.user.channels.all.Load() - c.remote().Channels, true
}

// EndReservation gives the reservation back, unless ChannelOpened has used it.
func (c *QuotaUse) EndReservation() {
	if c.reserved {
		c.reserved = false
		c.user.channels.all.Add(-1)
	}
}

// ChannelOpened turns the reservation into an open channel.
func (c *QuotaUse) ChannelOpened() {
	if !c.reserved { // an election undid the first attempt, which had used the reservation
		c.user.channels.all.Add(1)
	}
	c.reserved = false
	c.user.channels.open.Add(1)
}

// ChannelClosed removes an open channel from the counts.
func (c *QuotaUse) ChannelClosed() {
	c.user.channels.all.Add(-1)
	c.user.channels.open.Add(-1)
}

func limitOfUser(view *catalog.State, name, limit string) (most int64, limited bool) {
	if u, ok := view.User(name); ok {
		return u.Limits.Most(limit)
	}
	return 0, false
}

// shareOf is how much of a node's limit one user or virtual host may take if it has no limit of
// its own. A tenth stays free for the others, if there are any.
func shareOf(most int) int { return most - most/10 }

// CheckStreams returns the limit that refuses more new streams in a virtual host, if any. It
// passes a name that exists, so that the catalog can report the conflict.
func CheckStreams(view *catalog.State, vhost, name string, more, perNodeMax int) error {
	if _, exists := view.Stream(vhost, name); exists {
		return nil
	}
	most := perNodeMax * max(view.NodeCount(), 1)
	if view.StreamCount()+more > most {
		return fmt.Errorf("%w (%d)", ErrStreamsFull, most)
	}
	v, ok := view.VHost(vhost)
	if !ok || view.VHostCount() == 1 || view.StreamCountIn(vhost)+more <= shareOf(most) {
		return nil
	}
	if _, limited := v.Limits.Most(catalog.MaxQueues); limited {
		return nil
	}
	return fmt.Errorf("%w: virtual host %q has %d of %d streams (stream.streams_per_node), and the rest is for others; %s of its own lifts this",
		ErrQuota, vhost, view.StreamCountIn(vhost), most, catalog.MaxQueues)
}

// CheckSuperStream returns the limit that refuses a new super stream or another exchange, if any. An exchange without
// partitions adds no stream, so the limit on streams would never refuse it. The number of exchanges therefore has a
// bound of its own.
func CheckSuperStream(view *catalog.State, vhost, name string, partitions []catalog.Partition, perNodeMax int) error {
	if _, exists := view.Exchange(vhost, name); exists {
		return nil
	}
	count := 0
	for x := range view.ExchangesOf(vhost) {
		if !x.BuiltIn() {
			count++
		}
	}
	if count >= perNodeMax*max(view.NodeCount(), 1) {
		return fmt.Errorf("%w: virtual host %q has %d super streams and exchanges (stream.streams_per_node)", ErrQuota, vhost, count)
	}
	if len(partitions) == 0 {
		return nil
	}
	// If the first partition exists, the catalog refuses them all.
	return CheckStreams(view, vhost, partitions[0].Stream, len(partitions), perNodeMax)
}
