package admin

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
)

// Cluster describes all nodes, as the leader of the metadata sees them.
type Cluster struct {
	ID     string `json:"id"`
	Node   string `json:"node"`             // the node that answers
	Leader string `json:"leader,omitempty"` // of the metadata; empty while there is none
	Term   uint64 `json:"term"`
	// Seen is false if no leader answered. The other fields then show this node's own view.
	Seen bool `json:"seen"`
	// Removed is set if Node has left the cluster. The other fields then show its last view.
	Removed bool     `json:"removed,omitempty"`
	Members []Member `json:"members"`
	// CommonVersion is the newest release that all members support. The features of a later
	// release start working when the last member is upgraded.
	CommonVersion   string `json:"common_version"`
	Streams         int    `json:"streams"`
	WithoutLeader   int    `json:"without_leader"`   // streams
	UnderReplicated int    `json:"under_replicated"` // streams with a replica that is missing, down or catching up
	// Moving counts the streams with a replica that is on its way out, usually to another node.
	Moving int `json:"moving,omitempty"`
	// RemovalAwaits has the staying voters that must catch up before a leaving node that runs can go.
	RemovalAwaits []string `json:"removal_awaits,omitempty"`
	// Balancing is set while the cluster carries out an operator's request to rebalance the replicas.
	Balancing bool `json:"balancing,omitempty"`
	// StandbyVHosts and MovedVHosts belong to another site, so clients can't create or delete streams in them. A switch or a
	// takeover has moved the latter.
	StandbyVHosts []string `json:"standby_vhosts,omitempty"`
	MovedVHosts   []string `json:"moved_vhosts,omitempty"`
	// Primary is set if no virtual host belongs to another site, and the cluster mirrors nothing.
	Primary bool `json:"primary,omitempty"`
	// BlockedStreams counts the streams whose publishers wait or are refused. Blocked lists the first 10,000.
	BlockedStreams int             `json:"blocked_streams,omitempty"`
	Blocked        []BlockedStream `json:"blocked,omitempty"`
	// Problems lists why the cluster is degraded. ProblemDetails has the same for scripts.
	Problems       []string  `json:"problems"`
	ProblemDetails []Problem `json:"problem_details"`
	// Advice lists what could be better. It does not make the cluster degraded.
	Advice []Problem `json:"advice,omitempty"`
	// Applications lists the problems of applications, with their advice. They don't make it degraded either.
	Applications []Problem `json:"application_problems,omitempty"`

	needsRebalance                           bool        // the replicas stay unbalanced unless an operator rebalances them
	guestPassword                            bool        // guest has its default password
	sharedOffsets, mixedFilters, sharedNames []Subject   // see the functions of these names
	keptTopics                               string      // names the compact topics that keep all records
	hidden                                   streamTally // super streams with a stream of the same name
	behind                                   []string    // the nodes that are up, and have a voter that is behind
	leaderless                               []string    // the first namedMax streams without a leader
	restoring, held                          struct {    // held counts the blocked streams that no other problem names
		count int
		names []string // the first namedMax
	}
	stranded streamTally // streams that can get no majority from the nodes that are up
	census   replicaCounts
	idle     idleSettings
	misses   []catalog.Miss
	bucket   bucketReport

	lagging replication.Behind
	copies  copyReport
}

// AllKnow reports whether all nodes know a version of the metadata, such as catalog.Release011.
func (c *Cluster) AllKnow(version int) bool { return catalog.KnownBy(c.CommonVersion) >= version }

// namedMax bounds the streams that a problem names.
const namedMax = 5

// Member is one node of a cluster.
type Member struct {
	Node      string            `json:"node"`
	State     string            `json:"state"`  // up or down
	Leader    bool              `json:"leader"` // of the metadata
	Voter     bool              `json:"voter"`  // in the metadata's raft
	Draining  bool              `json:"draining"`
	DiskAlarm bool              `json:"disk_alarm"`          // a low disk has stopped its publishers
	DiskPace  string            `json:"disk_pace,omitempty"` // slow, stalled or recovering
	Stale     bool              `json:"stale,omitempty"`     // it runs, but may lack definitions, and so serves no clients
	Leaving   bool              `json:"leaving"`
	Leaders   int               `json:"leaders"`  // the streams that it leads
	Replicas  int               `json:"replicas"` // the streams that it holds
	Rack      string            `json:"rack,omitempty"`
	Version   string            `json:"version,omitempty"`
	Joined    time.Time         `json:"joined"`
	Addresses map[string]string `json:"addresses"` // stream, stream_tls, kafka, kafka_tls, http, node, gossip
}

// Values of Member.State.
const (
	memberUp   = "up"
	memberDown = "down"
)

// StateOf returns the value for Member.State.
func StateOf(up bool) string {
	if up {
		return memberUp
	}
	return memberDown
}

// Joining is the request to contact the node at an address.
type Joining struct {
	Address string `json:"address"`
}

// clusterAPI shows and changes the members of the cluster.
type clusterAPI struct {
	cluster *cluster.Cluster
	health  *HealthView
	streams *Streams
}

func (a clusterAPI) routes() []Route {
	return []Route{
		{"GET", "/api/v1/cluster", Monitor, here, a.show},
		{"POST", "/api/v1/cluster/transfer", Administrator, here, a.transfer},
		{"POST", "/api/v1/cluster/join", Administrator, here, withBody(a.join)},
		{"DELETE", "/api/v1/cluster/members/{node}", Administrator, here | previews, a.remove},
		{"GET", "/api/v1/cluster/members/{node}/stop", Monitor, here, a.stopCheck},
		{"PUT", "/api/v1/cluster/members/{node}/drain", Administrator, here | previews, a.drain},
		{"DELETE", "/api/v1/cluster/members/{node}/drain", Administrator, here, a.undrain},
	}
}

func (a clusterAPI) show(*Request) (any, error) { return a.health.collect().withProblems(), nil }

// transfer moves the leadership of the metadata to ?to=NODE, or to any other node.
func (a clusterAPI) transfer(r *Request) (any, error) {
	if err := a.cluster.Members().Transfer(r.Context(), protocol.NodeID(r.Query("to"))); err != nil {
		return nil, err
	}
	r.Record(catalog.AuditEntry{Class: catalog.RoutineEvent, Action: "moved the leadership of the metadata", Details: "to " + cmp.Or(r.Query("to"), "another node")})
	return a.show(r)
}

func (a clusterAPI) join(r *Request, body Joining) (any, error) {
	node, err := a.cluster.Members().Meet(r.Context(), body.Address)
	return map[string]string{"node": string(node)}, err
}

// httpAddress returns where a member serves HTTP. If it listens on all interfaces, that is the host
// at which other nodes or clients reach it.
func httpAddress(e catalog.Endpoints) string {
	_, port, _ := net.SplitHostPort(e.HTTP)
	for _, known := range []string{e.HTTP, e.Node, e.Stream} {
		if host, _, _ := net.SplitHostPort(known); port != "" && host != "" && !net.ParseIP(host).IsUnspecified() {
			return net.JoinHostPort(host, port)
		}
	}
	return e.HTTP
}

func clusterOf(o membership.Overview, self string, states map[protocol.NodeID]disks.State, behind replication.Behind, view *catalog.State) *Cluster {
	c := &Cluster{
		ID: o.Cluster, Node: self, Leader: string(o.Leader), Term: o.Term, Seen: o.Seen, Removed: o.Removed,
		Members: []Member{}, CommonVersion: view.CommonRelease(), lagging: behind,
	}
	for _, m := range o.Members {
		addresses := map[string]string{
			"stream": m.Endpoints.Stream, "stream_tls": m.Endpoints.StreamTLS, "kafka": m.Endpoints.Kafka, "kafka_tls": m.Endpoints.KafkaTLS,
			"http": httpAddress(m.Endpoints), "node": m.Endpoints.Node, "gossip": m.Endpoints.Gossip,
		}
		maps.DeleteFunc(addresses, func(_, address string) bool { return address == "" })
		c.Members = append(c.Members, Member{
			Node: string(m.ID), State: StateOf(m.Up), Leader: m.Leader, Voter: m.Voter, Draining: m.Draining, Leaving: m.Leaving,
			DiskAlarm: states[m.ID].Is(disks.Full), DiskPace: paceOf(states[m.ID]),
			Leaders: m.Load.Leaders, Replicas: m.Load.Replicas, Rack: m.Rack, Version: m.Version, Joined: timeOf(m.Joined), Addresses: addresses,
		})
	}
	for _, node := range o.RemovalAwaits {
		c.RemovalAwaits = append(c.RemovalAwaits, string(node))
	}
	if c.Removed {
		return c // this node's catalog is out of date
	}
	down := c.down()
	up := func(node protocol.NodeID) bool { return !slices.Contains(down, string(node)) }
	c.census = takeCensus(c.Members, view)
	c.hidden = findHidden(view)
	c.idle = findIdleSettings(view)
	c.misses = findMisses(view)
	c.keptTopics = keptTopicsText(view)
	c.Balancing = view.Balancing().Order != 0
	c.bucket = bucketReportOf(view)
	c.StandbyVHosts, c.MovedVHosts = findOtherSites(view)
	c.Primary = len(c.StandbyVHosts)+len(c.MovedVHosts) == 0 && !view.HasFeeds()
	for s := range view.Streams() {
		c.Streams++
		if !s.Led() || slices.Contains(down, string(s.Leader.Node)) {
			c.WithoutLeader++
			if len(c.leaderless) < namedMax {
				c.leaderless = append(c.leaderless, s.Name)
			}
		}
		if s.Stranded(up) {
			c.stranded.add(s)
		}
		if s.Restoring() {
			c.restoring.count++
			if c.restoring.count <= namedMax {
				c.restoring.names = append(c.restoring.names, s.Name)
			}
		}
		c.countReplicas(s, up)
	}
	slices.Sort(c.behind)
	c.behind = slices.Compact(c.behind)
	return c
}

// countReplicas counts a stream as under-replicated or moving. The old replica of a move votes
// until the new one does, so a move alone endangers nothing.
func (c *Cluster) countReplicas(s *catalog.Stream, up func(protocol.NodeID) bool) {
	good := 0
	staying := 0
	short := c.census.lacksReplicas(s)
	moving := false
	for _, r := range s.Replicas {
		moving = moving || r.Leaving
		if !r.Leaving {
			staying++
		}
		switch {
		case !r.Voter:
		case r.NonVoting || !up(r.Node):
			short = true
		case c.lagging.Has(r.Node, s.Incarnation):
			short = true
			c.behind = append(c.behind, string(r.Node))
		default:
			good++
		}
	}
	if short || good < staying {
		c.UnderReplicated++
	}
	if moving {
		c.Moving++
	}
}

// down lists the members that don't answer.
func (c *Cluster) down() (nodes []string) {
	for i := range c.Members {
		if m := &c.Members[i]; m.State != memberUp {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}
