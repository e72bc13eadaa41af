package catalog

import (
	"iter"
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/replication/protocol"
)

// Plain is the partition index of a group on a stream that is consumed for
// itself, not as a partition of a super stream.
const Plain = -1

// Group is the consumers of one stream that share a consumer name, of which one is
// active at a time. The time for which one is active is an activation.
type Group struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	Name   string `json:"name"`
	// Partition is the stream's place in the super stream that the members
	// consume, or Plain. The first member fixes it.
	Partition int `json:"partition"`
	// Slot, unless it is 0, is the stream's place among the partitions of all topics of a KafkaGroup, counted from 1. It
	// then chooses the active member. Partition can't do that, because stream consumers must name the same one.
	Slot int `json:"slot,omitempty" since:"9"`
	// Target, unless it is zero, is the member that should be active. A KafkaGroup sets it; see kafka_targets.go.
	Target MemberID `json:"target,omitzero" since:"11"`
	// Members are in the order of joining, but see sortMembers. The list is never empty. At most one connected member
	// is Active, and none is while another is Stopping. A PresumedDown member is never
	// Stopping.
	Members []Member `json:"members"`
}

// Member is one subscription in a group.
type Member struct {
	MemberID
	Role  Role  `json:"role"`
	Reach Reach `json:"reach,omitempty"`
	// Revoked counts the member's activations that ended without its answer. A node that
	// catches up skips states, so it may find the member Active both before and after another one's activation.
	Revoked  uint64   `json:"revoked,omitempty" since:"4"`
	Instance Instance `json:"instance,omitzero" since:"7"`
	// Kafka marks the entry of the KafkaMember whose ID is Instance.ID. It has no node, and is always Connected.
	Kafka bool `json:"kafka,omitempty" since:"9"`
	// Held means that this KafkaMember may be reading the stream. Without it, the member is never Stopping.
	Held bool `json:"held,omitempty" since:"9"`
}

// MemberID names a subscription: connections are named uniquely by their nodes.
type MemberID struct {
	Node         protocol.NodeID `json:"node"`
	Connection   string          `json:"connection"`
	Subscription uint8           `json:"subscription"`
}

// MemberAt names a subscription of a connection to a node.
func MemberAt(node, connection string, subscription uint8) MemberID {
	return MemberID{Node: protocol.NodeID(node), Connection: connection, Subscription: subscription}
}

// Role is what a member is doing.
type Role string

const (
	Waiting Role = "waiting"
	Active  Role = "active"
	// Stopping: the member was told to stop and has not answered yet. No other member
	// becomes active until it answers or is presumed down.
	Stopping Role = "deactivating"
)

// Reach says whether a member's node is in contact.
type Reach string

const (
	Connected Reach = ""
	// Disconnected: the node is unreachable. An active or stopping member may still be
	// consuming, so it is not replaced yet.
	Disconnected Reach = "disconnected"
	// PresumedDown: the node has been unreachable for so long that the member is replaced.
	// The only way out of this state is Connected.
	PresumedDown Reach = "presumed down"
)

// GroupName checks a group's name. Call it before proposing, because JSON could turn two
// different names with invalid UTF-8 into the same one. The empty name is valid.
func GroupName(name string) error {
	if len(name) > maxNameBytes || !utf8.ValidString(name) {
		return refuse(ErrBadArgument, "group name %q is not at most %d bytes of UTF-8", name, maxNameBytes)
	}
	return nil
}

// Groups yields all groups, by virtual host, stream and name.
func (s *State) Groups() iter.Seq[*Group] { return values(s.groups.all()) }

// Group looks a group up.
func (s *State) Group(vhost, stream, name string) (*Group, bool) {
	return s.groups.get(key(vhost, stream, name))
}

// GroupsOf yields the groups of a stream by name.
func (s *State) GroupsOf(vhost, stream string) iter.Seq[*Group] {
	return values(within(s.groups, vhost, stream))
}

// GroupsNamed yields the groups of one name, by stream.
func (s *State) GroupsNamed(vhost, name string) iter.Seq[*Group] {
	return func(yield func(*Group) bool) {
		for _, stream := range within(s.groupStreams, vhost, name) {
			if g, ok := s.Group(vhost, stream, name); ok && !yield(g) {
				return
			}
		}
	}
}

// Member returns a member of the group.
func (g *Group) Member(id MemberID) (Member, bool) {
	if at := g.member(id); at >= 0 {
		return g.Members[at], true
	}
	return Member{}, false
}

func (g *Group) member(id MemberID) int {
	for i := range g.Members {
		if g.Members[i].MemberID == id {
			return i
		}
	}
	return -1
}

// awaitsMember reports whether a member may still be consuming, although it was told to stop or
// is disconnected. Its answer or its next Reach causes another evaluation.
func (g *Group) awaitsMember() bool {
	return slices.ContainsFunc(g.Members, func(m Member) bool {
		return m.Role == Stopping || m.Role == Active && m.Reach == Disconnected
	})
}

// evaluate decides which member should be active, and changes the roles as far as is safe
// now.
func (g *Group) evaluate() {
	g.stopUnheld()
	g.step()
	if g.stopUnheld() {
		g.step()
	}
}

// stopUnheld stops the Kafka members that are not reading, and so need not be asked. It reports whether there was one.
// A led group is not asked either, because it will be elected again.
func (g *Group) stopUnheld() (stopped bool) {
	for i := range g.Members {
		if m := &g.Members[i]; m.Role == Stopping && m.Kafka && (!m.Held || m.IsLedGroup()) {
			m.Role = Waiting
			stopped = true
		}
	}
	return stopped
}

func (g *Group) step() {
	if g.awaitsMember() {
		return
	}
	var active []int
	for i, m := range g.Members {
		if m.Role == Active && m.Reach == Connected {
			active = append(active, i)
		}
	}
	if len(active) > 1 { // one was presumed down and is back
		for _, i := range active {
			g.Members[i].Role = Stopping
		}
		return
	}
	present := -1
	if len(active) == 1 {
		present = active[0]
	}
	switch next := g.elect(present); {
	case next == present:
	case present >= 0:
		g.Members[present].Role = Stopping
	default:
		g.Members[next].Role = Active
	}
}

// elect returns the index of the member that should be active, or −1. A plain group keeps
// its active member. The partitions of a super stream are spread over the members. A led group
// always wins, because its leader gives the partition to one of its own members.
func (g *Group) elect(active int) int {
	if led := g.ledEntry(); led >= 0 {
		return led
	}
	if g.Target != (MemberID{}) {
		if at := g.member(g.Target); at >= 0 && g.Members[at].Reach == Connected {
			return at
		}
		return active // it has gone in this command, at whose end followStreamConsumers sets another target
	}
	var fit []int
	for i, m := range g.Members {
		if m.Reach == Connected {
			fit = append(fit, i)
		}
	}
	switch {
	case len(fit) == 0:
		return -1
	case g.number() != Plain:
		return fit[g.number()%len(fit)]
	case active >= 0:
		return active
	}
	return fit[0]
}

// number returns the number which, modulo the count of members, names the active one. It is Plain if there is none.
func (g *Group) number() int {
	if g.Slot > 0 {
		return g.Slot - 1
	}
	return g.Partition
}

// GroupRef names a group.
type GroupRef struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	Name   string `json:"name"`
}

// JoinGroup adds a member to a group, which is made with its first one.
type JoinGroup struct {
	Group     GroupRef `json:"group"`
	Partition int      `json:"partition"`
	Member    MemberID `json:"member"`
}

func (*JoinGroup) kind() string { return "group.join" }

func (c *JoinGroup) apply(e *edit) []Outcome {
	return e.changeGroups([]GroupChange{{Do: Join, Group: c.Group, Partition: c.Partition, Member: c.Member}})
}

// LeaveGroups removes one subscription, or all subscriptions of some connections from all
// groups. They all leave before another member becomes active.
type LeaveGroups struct {
	// Member, with its group, is one subscription.
	Group  GroupRef `json:"group,omitzero"`
	Member MemberID `json:"member,omitzero"`
	// Connections are all subscriptions of these connections of Node.
	Node        protocol.NodeID `json:"node,omitempty"`
	Connections []string        `json:"connections,omitempty"`
}

func (*LeaveGroups) kind() string { return "group.leave" }

func (c *LeaveGroups) apply(e *edit) []Outcome {
	if len(c.Connections) > 0 {
		gone := func(m Member) bool { return m.Node == c.Node && slices.Contains(c.Connections, m.Connection) }
		before := e.State
		for _, old := range before.groups.all() {
			if slices.ContainsFunc(old.Members, gone) {
				g := old.clone()
				g.Members = slices.DeleteFunc(g.Members, gone)
				e.putGroup(g)
			}
		}
		return singleResult(nil)
	}
	return e.changeGroups([]GroupChange{{Do: Leave, Group: c.Group, Member: c.Member}})
}

// StoppedMember is a member's answer that it is not active any more.
type StoppedMember struct {
	Group  GroupRef `json:"group"`
	Member MemberID `json:"member"`
}

func (*StoppedMember) kind() string { return "group.stopped" }

func (c *StoppedMember) apply(e *edit) []Outcome {
	return e.changeGroups([]GroupChange{{Do: Stopped, Group: c.Group, Member: c.Member}})
}

// ActivateGroup chooses a group's active member again, without waiting any longer for
// stopping members.
type ActivateGroup struct {
	Group GroupRef `json:"group"`
}

func (*ActivateGroup) kind() string { return "group.activate" }

func (c *ActivateGroup) apply(e *edit) []Outcome {
	g := e.modifyGroup(c.Group)
	if g == nil {
		return singleResult(refuse(ErrGroupMissing, "%q of stream %q", c.Group.Name, c.Group.Stream))
	}
	var overruled []string
	for i := range g.Members {
		switch m := &g.Members[i]; {
		case m.Role != Stopping:
		case m.Kafka:
			overruled = append(overruled, m.Instance.ID)
		default:
			e.revokeActivation(m)
		}
	}
	e.putGroup(g)
	for _, id := range overruled {
		e.dropKafkaMember(KafkaMemberRef{VHost: g.VHost, Group: g.Name, ID: id})
	}
	return singleResult(nil)
}

// ReachMembers sets the Reach of all members on a node.
type ReachMembers struct {
	Node  protocol.NodeID `json:"node"`
	Reach Reach           `json:"reach"`
}

func (*ReachMembers) kind() string { return "group.reach" }

func (c *ReachMembers) apply(e *edit) []Outcome {
	switch c.Reach {
	case Connected, Disconnected, PresumedDown:
	default:
		return singleResult(refuse(ErrBadArgument, "reach %q", c.Reach))
	}
	before := e.State
	for _, old := range before.groups.all() {
		g := old.clone()
		if e.reach(g, c.Node, c.Reach) {
			e.putGroup(g)
		}
	}
	return singleResult(nil)
}

// reach sets the Reach of a node's members and reports whether any changed. A member that
// is presumed down need not confirm its stop: it can't answer, and its node has stopped
// delivering by then. A disconnected member is still awaited. It may never have received
// the order to stop, and would consume beside its successor.
func (e *edit) reach(g *Group, node protocol.NodeID, r Reach) (changed bool) {
	for i := range g.Members {
		m := &g.Members[i]
		if m.Node != node || !m.reaches(r) {
			continue
		}
		changed = true
		if m.Reach == PresumedDown && e.Agreed() >= Release03 && g.awaitsMember() {
			m.Role = Waiting // its successor may still be consuming
		}
		m.Reach = r
		if r == PresumedDown && m.Role != Waiting {
			e.revokeActivation(m)
		}
	}
	return changed
}

// revokeActivation records that a group goes on without a member's answer.
func (e *edit) revokeActivation(m *Member) {
	if m.Role == Stopping {
		m.Role = Waiting
	}
	if e.Agreed() >= Release03 {
		m.Revoked++
	}
}

// reaches tells whether r changes the member's Reach. PresumedDown never goes back to
// Disconnected.
func (m *Member) reaches(r Reach) bool {
	return m.Reach != r && !(m.Reach == PresumedDown && r == Disconnected)
}

// modifyGroup returns a copy of a group to change, or nil.
func (e *edit) modifyGroup(r GroupRef) *Group {
	old, ok := e.Group(r.VHost, r.Stream, r.Name)
	if !ok {
		return nil
	}
	return old.clone()
}

func (g *Group) clone() *Group {
	c := *g
	c.Members = slices.Clone(g.Members)
	return &c
}

// putGroup stores a group whose stream consumers have changed.
func (e *edit) putGroup(g *Group) {
	e.storeGroup(g)
	e.revisitKafkaGroup(g.VHost, g.Name)
}

// storeGroup evaluates and stores a group, or drops it with its last member.
func (e *edit) storeGroup(g *Group) {
	before, _ := e.Group(g.VHost, g.Stream, g.Name)
	g.evaluate()
	change := Change{Kind: GroupChanged, GroupBefore: before}
	if len(g.Members) == 0 {
		e.unlistGroup(g)
	} else {
		e.listGroup(g)
		change.Group = g
	}
	e.changes = append(e.changes, change)
}

func (e *edit) listGroup(g *Group) {
	count := e.groups.len()
	e.groups = e.groups.put(key(g.VHost, g.Stream, g.Name), g)
	if e.groups.len() > count {
		e.groupStreams = e.groupStreams.put(key(g.VHost, g.Name, g.Stream), g.Stream)
	}
}

func (e *edit) unlistGroup(g *Group) {
	e.groups = e.groups.remove(key(g.VHost, g.Stream, g.Name))
	e.groupStreams = e.groupStreams.remove(key(g.VHost, g.Name, g.Stream))
}

// dropGroups ends the groups of a stream that is gone.
func (e *edit) dropGroups(s *Stream) {
	before := e.State
	for g := range before.GroupsOf(s.VHost, s.Name) {
		e.unlistGroup(g)
		e.changes = append(e.changes, Change{Kind: GroupChanged, GroupBefore: g})
	}
}
