package goclient

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// startRabbitCluster starts three nodes, whose stream ports all advertise one balancer.
func startRabbitCluster(t *testing.T) (nodes []*rabbit, balancer string) {
	front, epmd := must(net.Listen("tcp", "127.0.0.1:0")), freePort()
	common := []string{
		"stream.advertised_host = 127.0.0.1", fmt.Sprint("stream.advertised_port = ", front.Addr().(*net.TCPAddr).Port),
		"cluster_formation.peer_discovery_backend = classic_config",
	}
	for i := range 3 {
		common = append(common, fmt.Sprintf("cluster_formation.classic_config.nodes.%d = r%d@localhost", i+1, i))
	}
	var addrs []string
	for i := range 3 {
		addrs = append(addrs, "127.0.0.1:"+freePort())
		r := prepareRabbit(t, fmt.Sprint("r", i), epmd, append(slices.Clone(common), "stream.listeners.tcp.1 = "+addrs[i])...)
		must(0, os.WriteFile(filepath.Join(r.dir, ".erlang.cookie"), []byte("ONETESTCLUSTER"), 0o400))
		nodes = append(nodes, r)
	}
	nodes[0].startEpmd(epmd)
	for _, r := range nodes {
		r.begin()
	}
	for _, r := range nodes {
		r.awaitAPI()
	}
	rig.Within(t, "the cluster has formed", 2*time.Minute, func() bool {
		list, err := nodes[0].ListNodes()
		return err == nil && len(list) == 3
	})
	harness.Balance(t, front, addrs...)
	return nodes, front.Addr().String()
}

// A shop is what applications can see of a broker.
type shop struct {
	t            *testing.T
	amqp, stream string // host:port
}

var (
	shopVHosts  = []string{"/", "eu", "us"}
	shopStreams = []string{"idle", "orders", "refunds", "tied", "unrouted"}
	shopUsers   = []string{"admin", "auditor", "clerk", "stranger"}
	shopRoutes  = [][2]string{{"events", "order.new"}, {"events", "order.refund"}, {"events", "other"}, {"all", ""}, {"amq.direct", "tied"}, {"", "idle"}}
)

func (m manager) openShop(vhost string) {
	if vhost != "/" {
		m.done(m.PutVhost(vhost, rabbithole.VhostSettings{}))
	}
	for user, p := range map[string]rabbithole.Permissions{
		"admin": {Configure: ".*", Write: ".*", Read: ".*"}, "mover": {Read: ".*"}, "auditor": {Read: "^(?!refunds)"}, "clerk": {Write: "^events$", Read: "^orders$"},
	} {
		if user != "clerk" || vhost != "us" {
			m.done(m.UpdatePermissionsIn(vhost, user, p))
		}
	}
	m.done(m.UpdateTopicPermissionsIn(vhost, "clerk", rabbithole.TopicPermissions{Exchange: "events", Write: `^order\.new$`, Read: ".*"}))
	// RabbitMQ's choice depends on the order of creation or on the names, so the virtual hosts differ in both.
	policies := []string{"a", "b", "c"}
	for i := range policies {
		name := policies[(i+slices.Index(shopVHosts, vhost))%3]
		m.done(m.PutPolicy(vhost, name, rabbithole.Policy{Pattern: "^tied$", ApplyTo: "queues", Definition: map[string]any{"max-length-bytes": 1_000_000 * int(name[0])}}))
	}
	for _, name := range shopStreams {
		arguments := map[string]any{"x-queue-type": "stream", "x-queue-leader-locator": "balanced"}
		if name == "idle" {
			arguments["x-max-age"] = "1s"
		}
		m.done(m.DeclareQueue(vhost, name, rabbithole.QueueSettings{Type: "stream", Durable: true, Arguments: arguments}))
	}
	m.done(m.DeclareExchange(vhost, "rest", rabbithole.ExchangeSettings{Type: "fanout", Durable: true}))
	m.done(m.DeclareExchange(vhost, "all", rabbithole.ExchangeSettings{Type: "fanout", Durable: true}))
	m.done(m.DeclareExchange(vhost, "events", rabbithole.ExchangeSettings{Type: "topic", Durable: true, Arguments: map[string]any{"alternate-exchange": "rest"}}))
	for _, b := range [][4]string{
		{"events", "queue", "orders", "order.*"}, {"events", "queue", "refunds", "#.refund"}, {"rest", "queue", "unrouted", ""},
		{"all", "exchange", "events", ""}, {"all", "queue", "refunds", ""}, {"amq.direct", "queue", "tied", "tied"},
	} {
		m.done(m.DeclareBinding(vhost, rabbithole.BindingInfo{Source: b[0], DestinationType: b[1], Destination: b[2], RoutingKey: b[3]}))
	}
}

// try reports whether a user may do something on a new channel.
func (s shop) try(user, vhost string, do func(*amqp091.Channel) error) bool {
	conn, err := amqp091.Dial("amqp://" + user + ":" + user + "@" + s.amqp + "/" + url.PathEscape(vhost))
	if err != nil {
		return false
	}
	defer conn.Close()
	return do(must(conn.Channel())) == nil
}

// rights lets each user send to each route, and read each stream. A message's body names the attempt and the round.
func (s shop) rights(round string) map[string]bool {
	may := map[string]bool{}
	for _, vhost := range shopVHosts {
		for _, user := range shopUsers {
			for _, route := range shopRoutes {
				attempt := fmt.Sprintf("%s sends to %q in %s", user, route, vhost)
				may[attempt] = s.try(user, vhost, func(c *amqp091.Channel) error {
					must(0, c.Confirm(false))
					if !must(c.PublishWithDeferredConfirm(route[0], route[1], false, false, amqp091.Publishing{Body: []byte(round + attempt)})).Wait() {
						return errors.New("not confirmed")
					}
					return nil
				})
			}
			for _, name := range shopStreams {
				may[fmt.Sprintf("%s reads %s in %s", user, name, vhost)] = s.try(user, vhost, func(c *amqp091.Channel) error {
					must(0, c.Qos(1, 0, false))
					_, err := c.Consume(name, "", false, false, false, false, nil)
					return err
				})
			}
		}
	}
	return may
}

// A reading is a message as a consumer gets it.
type reading struct {
	offset int64
	body   string
}

// mark sends a message straight to each stream, up to which read then goes.
func (s shop) mark(vhost, text string) {
	for _, name := range shopStreams {
		if !s.try("admin", vhost, func(c *amqp091.Channel) error {
			must(0, c.Confirm(false))
			must(c.PublishWithDeferredConfirm("", name, false, false, amqp091.Publishing{Body: []byte(text)})).Wait()
			return nil
		}) {
			s.t.Fatal("the administrator can't log in to ", vhost)
		}
	}
}

func (s shop) read(vhost, name string, from int64, mark string) (list []reading) {
	s.try("admin", vhost, func(c *amqp091.Channel) error {
		must(0, c.Qos(1000, 0, false))
		deliveries := must(c.Consume(name, "", false, false, false, false, amqp091.Table{"x-stream-offset": from}))
		for len(list) == 0 || list[len(list)-1].body != mark {
			d := await(s.t, deliveries, "a message of "+name)
			list = append(list, reading{d.Headers["x-stream-offset"].(int64), string(d.Body)})
		}
		return nil
	})
	return list
}

func (s shop) connect(vhost string) *client.Conn {
	conn := must(client.Dial(s.t.Context(), client.Config{Addr: s.stream, User: "admin", Password: "admin", VirtualHost: vhost, Timeout: time.Minute}))
	s.t.Cleanup(conn.Abort)
	return conn
}

func bodiesOf(list []reading, round string) (bodies []string) {
	for _, r := range list {
		if text, ok := strings.CutPrefix(r.body, round); ok {
			bodies = append(bodies, text)
		}
	}
	return bodies
}

// Three RabbitMQ nodes behind one address move to Millrace. Afterwards the rights, routes, limits
// and consumers' messages are the same.
func TestMove_aClusterInTwoCommands(t *testing.T) {
	nodes, balancer := startRabbitCluster(t)
	peer, old := nodes[0], shop{t, nodes[0].amqp, balancer}
	peer.done(peer.PutUser("mover", rabbithole.UserSettings{Password: rig.SourcePassword, Tags: rabbithole.UserTags{"administrator"}}))
	for _, user := range shopUsers {
		peer.done(peer.PutUser(user, rabbithole.UserSettings{Password: user}))
	}
	for _, vhost := range shopVHosts {
		peer.openShop(vhost)
	}
	rights, limitsThere := old.rights("old: "), peer.limits()
	// Each stream has a consumer that has read one message.
	history := map[[2]string][]reading{}
	for _, vhost := range shopVHosts {
		old.mark(vhost, "the last")
		conn := old.connect(vhost)
		for _, name := range shopStreams {
			history[[2]string{vhost, name}] = old.read(vhost, name, 0, "the last")
			must(0, conn.StoreOffset("slow", name, 0))
			rig.Tracking(t, conn, name, "slow")
		}
		must(0, conn.Close())
	}

	cluster := harness.StartCluster(t, 3, withAMQP)
	site, began := rig.Site{T: t, Node: cluster.Nodes[0]}, time.Now()
	site.Expect(0, "with 15 mirrors", "mirror create old --all", "--from", "rabbitmq-stream://mover@"+balancer, "--from-http", peer.Endpoint)
	site.Run("mirror status old --wait")
	t.Logf("FIGURE move: 15 mirrors are level after %v", time.Since(began).Round(time.Second))
	moveLeader(t, peer, site)
	site.Expect(7, "--lift-max-age", "mirror promote old")
	t.Log(site.Expect(0, "15 streams promoted", "mirror promote old --lift-max-age"))

	moved := shop{t, site.AMQP, site.Stream}
	if now := moved.rights("new: "); !maps.Equal(now, rights) {
		for attempt, may := range rights {
			if now[attempt] != may {
				t.Errorf("%s: that was %v, and is %v", attempt, may, !may)
			}
		}
	}
	messages := 0
	for _, vhost := range shopVHosts {
		moved.mark(vhost, "the end")
		conn := moved.connect(vhost)
		for _, name := range shopStreams {
			before := history[[2]string{vhost, name}]
			after := moved.read(vhost, name, int64(must(conn.QueryOffset(t.Context(), "slow", name)))+1, "the end")
			if unread := before[1:]; len(after) < len(unread) || !slices.Equal(after[:len(unread)], unread) {
				t.Errorf("the consumer of %s in %s gets %v, want %v first", name, vhost, after, unread)
			}
			if got, want := bodiesOf(after, "new: "), bodiesOf(before, "old: "); !slices.Equal(got, want) || len(want) == 0 {
				t.Errorf("%s in %s now gets %q, and got %q", name, vhost, got, want)
			}
			var ours limits
			must(0, site.Call("GET", "/api/v1/streams/"+url.PathEscape(vhost)+"/"+name+"/retention", nil, &ours))
			if theirs := limitsThere[vhost+"/"+name]; ours != theirs && name != "idle" {
				t.Errorf("%s in %s has the limits %+v, and had %+v", name, vhost, ours, theirs)
			}
			messages += len(before) - 1
		}
	}
	allowed := len(slices.DeleteFunc(slices.Collect(maps.Values(rights)), func(may bool) bool { return !may }))
	t.Logf("FIGURE move: %d attempts of users, %d of them allowed, and %d unread messages are the same", len(rights), allowed, messages)
}

// moveLeader restarts a stream with another leader. No mirror may look stopped meanwhile.
func moveLeader(t *testing.T, peer *rabbit, site rig.Site) {
	leader := func() string { return string(peer.get("queues/eu/orders?disable_stats=true&columns=leader")) }
	before, moved := leader(), make(chan error, 1)
	other := "r0@localhost"
	if strings.Contains(before, other) {
		other = "r1@localhost"
	}
	go func() {
		cmd := exec.Command(peer.prefix+"/lib/rabbitmq/sbin/rabbitmq-streams", "restart_stream", "orders", "--vhost", "eu", "--preferred-leader-node", other)
		cmd.Env = peer.env
		moved <- cmd.Run()
	}()
	var since time.Time
	rig.Within(t, "all mirrors are level under the new leader", 3*time.Minute, func() bool {
		select {
		case err := <-moved:
			must(0, err)
			since = time.Now()
		default:
		}
		level := !since.IsZero()
		for _, m := range rig.GetJSON[mirror.Report](t, site.Node, mirror.Path).Mirrors {
			if m.State == mirror.Diverged || m.State == mirror.Overtaken {
				t.Fatalf("a new leader makes a mirror %s: %s", m.State, m.Reason)
			}
			level = level && m.State == mirror.CaughtUp && m.Reason == "" && m.CaughtUpAt.After(since)
		}
		return level
	})
	t.Log("the leader was", before, "and is", leader())
}
