package admin

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/stream"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// Group is a group of single active consumers: those of one stream that share a name.
type Group struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	Name   string `json:"name"`
	// Partition is the stream's index, if the group consumes it as part of a super stream.
	Partition *int          `json:"partition,omitempty"`
	Members   []GroupMember `json:"members"` // in the order of joining
}

// GroupMember is one consumer of a group.
type GroupMember struct {
	Node         string `json:"node"`
	Connection   string `json:"connection"`
	Subscription int    `json:"subscription"`
	Role         string `json:"role"`  // active, waiting or deactivating
	Reach        string `json:"reach"` // connected, disconnected or presumed down
	Why          string `json:"why"`
	// Only members whose client sends an id have these.
	MemberID       string `json:"member_id,omitempty"`
	ConnectionName string `json:"connection_name,omitempty"`
	// Protocol is kafka for a Kafka consumer, whose Node took its last join, and whose Connection is its member id.
	Protocol string `json:"protocol,omitempty"`
	// GroupProtocol is a Kafka consumer's group.protocol: classic or consumer.
	GroupProtocol string `json:"group_protocol,omitempty"`
	// ClientHost is the address from which a Kafka consumer last joined.
	ClientHost string `json:"client_host,omitempty"`
}

// ActivateGroup is the request to choose a group's active consumer again, without waiting
// for a consumer that was told to stop and has not answered.
type ActivateGroup struct {
	Group string `json:"group"`
}

// groupsAPI shows and unblocks groups.
type groupsAPI struct {
	cluster *cluster.Cluster
	clients *Clients
}

func (a groupsAPI) routes() []Route {
	return []Route{
		{"GET", "/api/v1/groups", Tenant, here, a.list},
		{"POST", streamRoute + "/groups/activate", Administrator, here, withStreamAndBody(a.activate)},
	}
}

// list returns groups by virtual host, stream and name, with the members that the user may
// see. ?vhost=, ?stream= and ?name= narrow the list.
func (a groupsAPI) list(r *Request) (any, error) {
	vhost := r.Query("vhost")
	stream := r.Query("stream")
	name := r.Query("name")
	if _, err := r.VHost(vhost); vhost != "" && err != nil {
		return nil, err
	}
	var visible connectionSet
	if !r.SeesAll {
		own, err := a.clients.Connections(r)
		if err != nil {
			return nil, err
		}
		visible = connectionSet{}
		for _, c := range own.Items {
			visible[connectionAt{c.Node, c.Name}] = true
		}
		visible.addKafkaMembers(r)
	}
	list := []Group{}
	for g := range r.View.Groups() {
		if cmp.Or(vhost, g.VHost) != g.VHost || cmp.Or(stream, g.Stream) != g.Stream || cmp.Or(name, g.Name) != g.Name {
			continue
		}
		if out := groupOf(r.View, g, visible); len(out.Members) > 0 {
			list = append(list, out)
		}
	}
	return list, nil
}

func (a groupsAPI) activate(r *Request, stream *catalog.Stream, body ActivateGroup) (any, error) {
	if err := a.cluster.ActivateGroup(r.Context(), catalog.GroupRef{VHost: stream.VHost, Stream: stream.Name, Name: body.Group}); err != nil {
		return nil, err
	}
	view := a.cluster.View()
	g, ok := view.Group(stream.VHost, stream.Name, body.Group)
	if !ok {
		return nil, fmt.Errorf("%w: %q of stream %q", catalog.ErrGroupMissing, body.Group, stream.Name)
	}
	return groupOf(view, g, nil), nil
}

func groupOf(view *catalog.State, g *catalog.Group, visible connectionSet) Group {
	out := Group{VHost: g.VHost, Stream: g.Stream, Name: g.Name, Members: []GroupMember{}}
	if g.Partition != catalog.Plain {
		out.Partition = &g.Partition
	}
	why := reasons(g, visible)
	for i := range g.Members {
		m := &g.Members[i]
		if !visible.has(g, m) {
			continue
		}
		reach := string(m.Reach)
		if m.Reach == catalog.Connected {
			reach = "connected"
		}
		member := GroupMember{
			Node: string(m.Node), Connection: m.Connection, Subscription: int(m.Subscription),
			Role: string(m.Role), Reach: reach, Why: why[i], MemberID: m.Instance.ID, ConnectionName: m.Instance.ConnectionName,
		}
		if k, ok := kafkaMemberOf(view, g, m); ok {
			member.Protocol = broker.ProtocolKafka
			member.GroupProtocol = cmp.Or(when(k.SpeaksConsumerProtocol(), "consumer"), "classic")
			member.Node = k.Node
			member.ConnectionName = k.ClientID
			member.ClientHost = k.Host
		}
		out.Members = append(out.Members, member)
	}
	return out
}

// connectionSet holds the connections that a user may see. The nil set contains all.
type connectionSet map[connectionAt]bool

type connectionAt struct{ node, name string }

func (visible connectionSet) has(g *catalog.Group, m *catalog.Member) bool {
	if m.IsLedGroup() {
		return visible == nil || visible[ledGroupAt(g.VHost, g.Name)]
	}
	return visible == nil || visible[connectionAt{string(m.Node), m.Connection}]
}

// name says which member it is, as far as the user may see that.
func (visible connectionSet) name(g *catalog.Group, m *catalog.Member) string {
	switch {
	case m.IsLedGroup():
		return "a Kafka group with a custom assignor"
	case m.Kafka && visible.has(g, m):
		return "the Kafka consumer " + m.Instance.ID
	case m.Kafka:
		return "another user's Kafka consumer"
	case visible.has(g, m):
		return fmt.Sprintf("%s on node %s", m.Connection, m.Node)
	}
	return fmt.Sprintf("another user's connection on node %s", m.Node)
}

// explainActivity fills in why each single active consumer is active or waiting.
func explainActivity(r *Request, list []Consumer) {
	var visible connectionSet
	if !r.SeesAll {
		visible = connectionSet{}
		for i := range list {
			visible[connectionAt{list[i].Node, list[i].Connection}] = true
		}
		visible.addKafkaMembers(r)
	}
	groups := map[catalog.GroupRef]map[catalog.MemberID]string{}
	for i := range list {
		c := &list[i]
		if c.Activity == "" {
			continue
		}
		ref := catalog.GroupRef{VHost: c.VHost, Stream: c.Stream, Name: c.Reference}
		why, cached := groups[ref]
		if !cached {
			why = map[catalog.MemberID]string{}
			if g, ok := r.View.Group(ref.VHost, ref.Stream, ref.Name); ok {
				for at, text := range reasons(g, visible) {
					why[g.Members[at].MemberID] = text
				}
			}
			groups[ref] = why
		}
		node := when(c.Protocol != broker.ProtocolKafka, c.Node)
		c.Why = why[catalog.MemberAt(node, c.Connection, uint8(c.ID))]
	}
}

// reasons explains the role of each member.
func reasons(g *catalog.Group, visible connectionSet) []string {
	list := make([]string, len(g.Members))
	contact := inContact(g)
	waits := waitsFor(g, visible)
	for i := range g.Members {
		list[i] = reason(g, &g.Members[i], contact)
		if list[i] == "" {
			list[i] = waits
		}
	}
	return list
}

// reason explains one member's role. It returns "" for a member that waits for another.
func reason(g *catalog.Group, m *catalog.Member, contact int) string {
	switch {
	case m.Reach == catalog.PresumedDown:
		return fmt.Sprintf("node %s has been out of contact for too long; the group continues without it", m.Node)
	case m.Reach == catalog.Disconnected && m.Role == catalog.Stopping:
		return fmt.Sprintf("was told to stop, but node %s is out of contact; it may still be reading", m.Node)
	case m.Reach == catalog.Disconnected && m.Role == catalog.Active:
		return fmt.Sprintf("node %s is out of contact; it may still be reading", m.Node)
	case m.Reach == catalog.Disconnected:
		return fmt.Sprintf("node %s is out of contact", m.Node)
	case m.Role == catalog.Stopping:
		return "was told to stop and has not answered; the next one waits for that"
	case m.Role == catalog.Active && m.IsLedGroup():
		return "the group's leader assigns this partition; kafka-consumer-groups shows to which member"
	case m.Role == catalog.Active && m.MemberID == g.Target:
		return "the Kafka group's assignment gives it this partition"
	case m.Role == catalog.Active && g.Slot > 0:
		return fmt.Sprintf("among the group's topics, this partition is assigned to reachable member %d, counted from 0", (g.Slot-1)%contact)
	case m.Role == catalog.Active && g.Partition != catalog.Plain:
		return fmt.Sprintf("partition %d is assigned to reachable member %d, counted from 0", g.Partition, g.Partition%contact)
	case m.Role == catalog.Active:
		return "is the oldest reachable member"
	}
	return ""
}

// waitsFor describes what the waiting members of a group wait for.
func waitsFor(g *catalog.Group, visible connectionSet) string {
	for i := range g.Members {
		m := &g.Members[i]
		switch {
		case m.Role != catalog.Waiting && m.Reach == catalog.Disconnected:
			return fmt.Sprintf("waits for node %s, which is out of contact and may still be reading", m.Node)
		case m.Role == catalog.Stopping:
			return fmt.Sprintf("waits for %s to answer that it has stopped", visible.name(g, m))
		case m.Role == catalog.Active && m.Reach == catalog.Connected:
			return visible.name(g, m) + " is active"
		}
	}
	return "nobody is active"
}

func inContact(g *catalog.Group) (n int) {
	for i := range g.Members {
		if g.Members[i].Reach == catalog.Connected {
			n++
		}
	}
	return n
}

// withConsumers adds what the broker knows to this node's report.
func withConsumers(h Health, b *broker.Broker, port *stream.Port) Health {
	stuck := port.StuckMembers()
	h.Resuming = b.Resuming()
	h.GroupFilters = b.GroupFilters()
	h.setPaused(port.PausedClients())
	h.StuckConsumers = len(stuck)
	h.StuckMembers = stuck[:min(len(stuck), namedMax)]
	return h
}

func (h *Health) stuckConsumers() (list []Subject) {
	for _, m := range h.StuckMembers {
		list = append(list, Subject{VHost: m.VHost, Stream: m.Stream, Consumer: m.Group})
	}
	return list
}

func (h *Health) stuckConsumersText() string {
	var names []string
	for _, m := range h.StuckMembers {
		names = append(names, fmt.Sprintf("%q on %q in %q (%s)", m.Group, m.Stream, m.VHost, clientAddress(m.Connection)))
	}
	return because("active consumers have unread messages, and have stopped asking for more", some(names, h.StuckConsumers))
}

func (h *Health) stuckConsumersRemedy() string {
	if len(h.StuckMembers) == 0 {
		return ""
	}
	return closeStuck + " " + clientAddress(h.StuckMembers[0].Connection) + " --node NODE"
}

const closeStuck = "unless the application is only slow, let the next member take over: millrace connection close"

// clientAddress returns the first half of a connection's name.
func clientAddress(connection string) string {
	address, _, _ := strings.Cut(connection, " -> ")
	return address
}
