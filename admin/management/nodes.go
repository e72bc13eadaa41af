package management

import (
	"cmp"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// nodes serves the overview and the nodes.
type nodes struct{ *backend }

// nodeName returns NAME@HOST. Clients compare the host with the one in the stream's metadata.
func nodeName(view *catalog.State, node string) string {
	var host string
	if n, ok := view.Node(protocol.NodeID(node)); ok {
		host, _ = splitAddress(cmp.Or(n.Stream, n.StreamTLS))
	}
	return node + "@" + cmp.Or(host, node)
}

// nodeStatsPath keeps the word "figures", because nodes of 0.10 call this path.
const nodeStatsPath = "/management/figures"

// nodeStats is what a node tells the others about itself.
type nodeStats struct {
	Health      admin.Health `json:"health"`
	Disk        admin.Disk   `json:"disk"`
	UptimeMS    int64        `json:"uptime_ms"`
	PID         int          `json:"pid"`
	Processors  int          `json:"processors"`
	Connections int          `json:"connections"`
	Published   uint64       `json:"published"`
	Confirmed   uint64       `json:"confirmed"`
	Delivered   uint64       `json:"delivered"`
	Returned    uint64       `json:"returned"`
	Dropped     uint64       `json:"dropped"`
	// The catalog does not have the AMQP addresses.
	AMQP    string `json:"amqp,omitempty"`
	AMQPTLS string `json:"amqp_tls,omitempty"`
}

// stats returns the stats of the nodes that answer.
func (n nodes) stats(r *admin.Request) (admin.Across[nodeStats], error) {
	status := n.Server.Health.Own()
	traffic := n.Broker.Stats()
	return admin.AskAll(n.Server.Peers, r, nodeStatsPath, []nodeStats{{
		Health: status.Health, Disk: status.Disk, UptimeMS: time.Since(status.Started).Milliseconds(), PID: os.Getpid(), Processors: runtime.NumCPU(),
		Connections: traffic.Connections, Published: traffic.Published, Confirmed: traffic.Confirmed, Delivered: traffic.Delivered,
		Returned: traffic.Returned, Dropped: traffic.Dropped,
		AMQP: listenAddress(n.Config.AMQPAddr, status.Addresses.AMQP), AMQPTLS: listenAddress(n.Config.AMQPTLSAddr, status.Addresses.AMQPTLS),
	}})
}

// listenAddress returns the configured host, or :: for all, with the port that the node has taken.
func listenAddress(configured, taken string) string {
	host, _ := splitAddress(configured)
	_, port := splitAddress(taken)
	if port == 0 {
		return ""
	}
	return net.JoinHostPort(cmp.Or(host, "::"), strconv.Itoa(port))
}

func (n nodes) list(r *admin.Request) (list []object, err error) {
	stats, err := n.stats(r)
	for node := range r.View.Nodes() {
		name := nodeName(r.View, string(node.ID))
		if !selectsNode(r, node) {
			continue
		}
		o := object{"name": name, "type": "disc", "running": n.Cluster.Up(node.ID), "being_drained": node.Draining, "partitions": []string{}}
		for _, f := range stats.Items {
			if f.Health.Node != string(node.ID) {
				continue
			}
			maps.Copy(o, object{
				"uptime": f.UptimeMS, "os_pid": strconv.Itoa(f.PID), "processors": f.Processors, "sockets_used": f.Connections,
				"mem_used": f.Health.MemoryUsed, "mem_limit": f.Health.MemoryLimit, "mem_alarm": f.Health.Memory != "",
				"disk_free": f.Disk.FreeBytes, "disk_free_limit": f.Disk.AlarmBelowBytes, "disk_free_alarm": f.Disk.Level == "alarm",
				// rabbitmqadmin 2 can't decode a node without these.
				"rabbitmq_version": definitions.RabbitVersion, "rates_mode": "none", "enabled_plugins": []string{},
				"run_queue": 0, "fd_total": 0, "proc_total": 0,
			})
		}
		list = append(list, o)
	}
	return list, err
}

func selectsNode(r *admin.Request, node *catalog.Node) bool {
	return selects(r, "node", nodeName(r.View, string(node.ID))) || selects(r, "node", string(node.ID))
}

// memory answers null for a node that is silent. After an error, Telegraf would not even report
// that the node is down.
func (n nodes) memory(r *admin.Request) (list []object, err error) {
	stats, err := n.stats(r)
	for node := range r.View.Nodes() {
		if !selectsNode(r, node) {
			continue
		}
		o := object{"memory": nil}
		for _, f := range stats.Items {
			if f.Health.Node == string(node.ID) {
				o["memory"] = memoryOf(&f.Health)
			}
		}
		list = append(list, o)
	}
	return list, err
}

// erlangMemory lists the kinds of memory that Millrace lacks, and that rabbitmqadmin 2 requires.
var erlangMemory = strings.Fields(`allocated_unused atom binary code connection_channels connection_readers connection_writers
	metadata_store metadata_store_ets metrics mgmt_db mnesia msg_index other_ets other_proc plugins queue_procs quorum_ets
	quorum_queue_procs reserved_unallocated stream_queue_coordinator_procs stream_queue_procs stream_queue_replica_reader_procs`)

func memoryOf(h *admin.Health) object {
	used := h.MemoryUsed
	held := min(h.ConnectionsHold, h.MemoryUsed)
	o := object{
		"connection_other": held, "other_system": used - held,
		"strategy": "allocated", "total": object{"rss": used, "allocated": used, "erlang": used},
	}
	for _, kind := range erlangMemory {
		o[kind] = 0
	}
	return o
}

// overview counts what the user may see. Listeners and traffic need the monitoring tag.
func (n nodes) overview(r *admin.Request) ([]object, error) {
	streams, streamsErr := selectedStreams(r)
	exchanges, exchangesErr := selectedExchanges(r)
	connections, err := n.Server.Clients.Connections(r)
	consumers := 0
	channels := 0
	for _, c := range connections.Items {
		consumers += c.Subscriptions
		channels += c.Channels
	}
	self := n.Health()
	o := object{
		"product_name": "Millrace", "product_version": self.Version, "cluster_name": n.Cluster.ID(), "node": nodeName(r.View, self.Node),
		"rabbitmq_version": definitions.RabbitVersion, "management_version": definitions.RabbitVersion,
		"erlang_version": "", "erlang_full_version": "", "rates_mode": "none", "message_stats": object{},
		"exchange_types": []object{
			{"name": "direct", "description": "routes by equal keys", "enabled": true},
			{"name": "fanout", "description": "routes to all bindings", "enabled": true},
			{"name": "topic", "description": "routes by patterns", "enabled": true},
		},
		"queue_totals": messageCounts(n.Server.Streams.Describe(r, streams)...),
		"object_totals": object{
			"queues": len(streams), "exchanges": len(exchanges), "connections": len(connections.Items), "consumers": consumers, "channels": channels,
		},
	}
	if r.SeesAll {
		stats, err := n.stats(r)
		if err != nil {
			return nil, err
		}
		o["message_stats"] = trafficOf(stats.Items)
		o["listeners"] = listeners(r.View, stats.Items)
	}
	return []object{o}, cmp.Or(streamsErr, exchangesErr, err)
}

func trafficOf(nodes []nodeStats) object {
	var sum nodeStats
	for i := range nodes {
		sum.Published += nodes[i].Published
		sum.Confirmed += nodes[i].Confirmed
		sum.Delivered += nodes[i].Delivered
		sum.Returned += nodes[i].Returned
		sum.Dropped += nodes[i].Dropped
	}
	return object{
		"publish": sum.Published, "confirm": sum.Confirmed, "deliver": sum.Delivered, "deliver_get": sum.Delivered,
		"return_unroutable": sum.Returned, "drop_unroutable": sum.Dropped,
	}
}

// listeners lists the stream and Kafka ports of all nodes, and the AMQP ports of those that have answered.
func listeners(view *catalog.State, answers []nodeStats) []object {
	list := []object{}
	for node := range view.Nodes() {
		ports := [][2]string{{"stream", node.Stream}, {"stream/ssl", node.StreamTLS}, {"kafka", node.Kafka}, {"kafka/ssl", node.KafkaTLS}}
		for _, f := range answers {
			if f.Health.Node == string(node.ID) {
				ports = append(ports, [2]string{"amqp", f.AMQP}, [2]string{"amqp/ssl", f.AMQPTLS})
			}
		}
		for _, l := range ports {
			if host, port := splitAddress(l[1]); port != 0 {
				list = append(list, object{"node": nodeName(view, string(node.ID)), "protocol": l[0], "ip_address": host, "port": port})
			}
		}
	}
	return list
}

func (n nodes) clusterName(*admin.Request) (any, error) { return object{"name": n.Cluster.ID()}, nil }

// redirectToPage keeps the host that the browser used, and changes the port.
func (n nodes) redirectToPage(r *admin.Request) (any, error) {
	at := n.Server.Health.Own().Addresses
	page := url.URL{Scheme: "http", Path: "/"}
	address := at.HTTP
	if prefersTLS := r.TLS != nil || at.HTTP == ""; prefersTLS && at.HTTPTLS != "" {
		page.Scheme = "https"
		address = at.HTTPTLS
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, errNotFound
	}
	page.Host = net.JoinHostPort((&url.URL{Host: r.Host}).Hostname(), port)
	return http.RedirectHandler(page.String(), http.StatusFound), nil
}
