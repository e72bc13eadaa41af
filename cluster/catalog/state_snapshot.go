package catalog

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// snapshot is a State in JSON, all lists in the order of their keys: equal
// states give equal bytes.
type snapshot struct {
	// Format is the version that the cluster uses (State.Agreed), or 1 before it
	// has agreed on one.
	Format      int           `json:"format"`
	Version     uint64        `json:"version"`
	VHosts      []*VHost      `json:"vhosts"`
	Users       []*User       `json:"users"`
	Permissions []*Permission `json:"permissions"`
	Nodes       []*Node       `json:"nodes"`
	Streams     []*Stream     `json:"streams"`
	Exchanges   []*Exchange   `json:"super-streams"`
	Groups      []*Group      `json:"groups"`
	Requests    []request     `json:"requests"` // oldest first
	GossipKey   []byte        `json:"gossip-key,omitempty"`
	Deleted     []*Deleted    `json:"deleted,omitempty" since:"3"`
	Feeds       []*Feed       `json:"feeds,omitempty" since:"4"`

	Topics []*TopicPermission `json:"topic-permissions,omitempty" since:"5"`
	Copied []Item             `json:"copied,omitempty" since:"5"`
	Bucket *Bucket            `json:"bucket,omitempty" since:"5"`

	Promoted []string `json:"promoted,omitempty" since:"7"`

	CopiedFrom string     `json:"copied-from,omitempty" since:"8"`
	Baselines  []Baseline `json:"baselines,omitempty" since:"8"`

	Balancing Balancing       `json:"balancing,omitzero" since:"5"`
	Founded   int             `json:"founded,omitempty" since:"6"`
	IDSalt    chunk.Timestamp `json:"id-salt,omitempty" since:"9"`
	DecoyKey  []byte          `json:"decoy-key,omitempty" since:"11"`

	KafkaGroups   []*KafkaGroup `json:"kafka-groups,omitempty" since:"9"`
	LedGeneration int32         `json:"led-generation,omitempty" since:"10"`

	Events      []*Event                           `json:"events,omitempty" since:"5"`
	EventsSince [len(EventClasses)]chunk.Timestamp `json:"events-since,omitzero" since:"5"`
}

type request struct {
	ID     string `json:"id"`
	Result Result `json:"result"`
}

func (s *State) snapshot() *snapshot {
	shot := &snapshot{
		Format:      max(s.agreed, 1),
		Version:     s.version,
		VHosts:      collect(s.vhosts),
		Users:       collect(s.users),
		Permissions: collect(s.permissions),
		Nodes:       collect(s.nodes),
		Streams:     collect(s.streams),
		Exchanges:   collect(s.exchanges),
		Groups:      collect(s.groups),
		KafkaGroups: slices.Collect(s.KafkaGroups()),
		Requests:    make([]request, 0, s.requests.order.len()),
		GossipKey:   s.gossipKey,
		Balancing:   s.balancing,
		Founded:     s.founded,
		IDSalt:      s.idSalt,
		DecoyKey:    s.decoyKey,
		Deleted:     slices.Collect(values(s.deleted.all())),
		Feeds:       slices.Collect(s.Feeds()),
		Copied:      slices.Collect(s.CopiedItems()),
		CopiedFrom:  s.copiedFrom,
		Baselines:   slices.Collect(s.Baselines()),
		Promoted:    s.promoted,
		Topics:      slices.Collect(s.TopicPermissions()),
		Bucket:      s.bucket,
		Events:      slices.Collect(s.Events()),
		EventsSince: s.record.since,

		LedGeneration: s.topGeneration,
	}
	for _, id := range s.requests.order.all() {
		r, _ := s.requests.by.get(id)
		shot.Requests = append(shot.Requests, request{ID: id, Result: r.result})
	}
	return shot
}

func collect[K interface{ ~string | ~uint64 }, V any](t tree[K, V]) []V {
	all := make([]V, 0, t.len())
	for _, v := range t.all() {
		all = append(all, v)
	}
	return all
}

func (shot *snapshot) state() (*State, error) {
	e := &edit{State: State{
		agreed: shot.Format, founded: shot.Founded, idSalt: shot.IDSalt, version: shot.Version,
		gossipKey: shot.GossipKey, decoyKey: shot.DecoyKey, bucket: shot.Bucket, balancing: shot.Balancing,
	}}
	if shot.Bucket != nil && shot.Bucket.compile() != nil {
		return nil, fmt.Errorf("%w: snapshot: the bucket has a bad pattern", ErrMalformed)
	}
	if n := len(shot.GossipKey); n != 0 && n != gossipKeyBytes {
		return nil, fmt.Errorf("%w: snapshot: a gossip key of %d bytes", ErrMalformed, n)
	}
	for _, v := range shot.VHosts {
		if err := v.Policies.compile(); err != nil {
			return nil, fmt.Errorf("%w: snapshot: a policy in %q: %v", ErrMalformed, v.Name, err)
		}
		e.vhosts = e.vhosts.put(v.Name, v)
	}
	for _, u := range shot.Users {
		e.putUser(u)
	}
	for _, p := range shot.Permissions {
		if r := p.compile(); r != nil {
			return nil, fmt.Errorf("%w: snapshot: permission of %q in %q: %v", ErrMalformed, p.User, p.VHost, r)
		}
		e.permissions = e.permissions.put(key(p.VHost, p.User), p)
	}
	for _, p := range shot.Topics {
		if p == nil || p.compile() != nil {
			return nil, fmt.Errorf("%w: snapshot: a topic permission is null, or has a bad pattern", ErrMalformed)
		}
		e.topics = e.topics.put(p.key(), p)
	}
	for _, n := range shot.Nodes {
		e.nodes = e.nodes.put(n.ID, n)
	}
	for _, s := range shot.Streams {
		if _, twice := e.streams.get(s.Incarnation); twice || len(s.Replicas) == 0 || s.Copies.Wanted < 0 {
			return nil, fmt.Errorf("%w: snapshot: stream %q of incarnation %s", ErrMalformed, s.Name, s.Incarnation)
		}
		e.putStream(s)
	}
	for _, d := range shot.Deleted {
		if d == nil || d.Stream == nil || len(d.Counting()) < d.Quorum() {
			return nil, fmt.Errorf("%w: snapshot: a deleted stream lacks its replicas", ErrMalformed)
		}
		_, live := e.streams.get(d.Stream.Incarnation)
		if _, twice := e.deleted.get(d.Stream.Incarnation); live || twice {
			return nil, fmt.Errorf("%w: snapshot: deleted stream %q is listed twice", ErrMalformed, d.Stream.Name)
		}
		e.putDeleted(d)
	}
	for _, x := range shot.Exchanges {
		if x == nil || x.Traits.check() != nil || !slices.IsSortedFunc(x.Bindings, Binding.compare) {
			return nil, fmt.Errorf("%w: snapshot: an exchange has bad traits, or bindings out of order", ErrMalformed)
		}
		e.exchanges = e.exchanges.put(key(x.VHost, x.Name), x)
	}
	for _, f := range shot.Feeds {
		if f == nil {
			return nil, fmt.Errorf("%w: snapshot: a feed is null", ErrMalformed)
		}
		e.feeds = e.feeds.put(f.Name, f)
	}
	e.promoted = shot.Promoted
	e.copiedFrom = shot.CopiedFrom
	for _, b := range shot.Baselines {
		e.baselines = e.baselines.put(b.Item.key(), b)
	}
	for _, i := range shot.Copied {
		e.copied = e.copied.put(i.key(), i)
	}
	for _, g := range shot.Groups {
		e.listGroup(g)
	}
	e.topGeneration = shot.LedGeneration
	for _, g := range shot.KafkaGroups {
		if g == nil || !g.isWellFormed() {
			return nil, fmt.Errorf("%w: snapshot: a Kafka group is empty or in no valid phase, or a member holds a partition outside its topics", ErrMalformed)
		}
		e.putKafkaRoles(g, newKafkaPlan(g, newKafkaTopics(&e.State)))
	}
	e.record.since = shot.EventsSince
	for _, event := range shot.Events {
		if event == nil || event.Class.index() < 0 || event.Serial <= e.record.last {
			return nil, fmt.Errorf("%w: snapshot: an event is null, of no class or out of order", ErrMalformed)
		}
		e.record.put(event)
	}
	for _, r := range shot.Requests {
		e.requests = e.requests.remember(r.ID, r.Result)
	}
	return &e.State, nil
}

// Diff returns the changes between two states. Subscribers need it when a snapshot
// replaces the state.
func Diff(before, after *State) []Change {
	var changes []Change
	for old := range before.Streams() {
		if _, ok := after.Incarnation(old.Incarnation); !ok {
			changes = append(changes, Change{Kind: StreamChanged, Before: old})
		}
	}
	for s := range after.Streams() {
		old, ok := before.Incarnation(s.Incarnation)
		if !ok || !old.equal(s) {
			changes = append(changes, Change{Kind: StreamChanged, Before: old, Stream: s})
		}
	}
	for i, old := range before.deleted.all() {
		if d, ok := after.Deleted(i); !ok || d.Deletion() != old.Deletion() {
			changes = append(changes, Change{Kind: KeepingEnded, Before: old.Stream})
		}
	}
	for n := range before.Nodes() {
		if _, ok := after.Node(n.ID); !ok {
			changes = append(changes, Change{Kind: NodeChanged, Node: n.ID})
		}
	}
	for n := range after.Nodes() {
		if old, ok := before.Node(n.ID); !ok || *old != *n {
			changes = append(changes, Change{Kind: NodeChanged, Node: n.ID})
		}
	}
	changes = append(changes, diffGroups(before, after)...)
	// Users, permissions and exchanges are not compared, because they are few and subscribers look them up again.
	return append(changes, Change{Kind: AccessChanged}, Change{Kind: ExchangeChanged})
}

func diffGroups(before, after *State) []Change {
	var changes []Change
	for id, old := range before.groups.all() {
		if _, ok := after.groups.get(id); !ok {
			changes = append(changes, Change{Kind: GroupChanged, GroupBefore: old})
		}
	}
	for id, g := range after.groups.all() {
		old, ok := before.groups.get(id)
		if !ok || old.Partition != g.Partition || old.Slot != g.Slot || !slices.Equal(old.Members, g.Members) {
			changes = append(changes, Change{Kind: GroupChanged, GroupBefore: old, Group: g})
		}
	}
	return changes
}

func (s *Stream) equal(t *Stream) bool {
	return s.VHost == t.VHost && s.Name == t.Name && s.Incarnation == t.Incarnation &&
		s.Arguments == t.Arguments && s.Trim == t.Trim && s.Starts() == t.Starts() && s.Origin == t.Origin && s.Promotion == t.Promotion && s.Created == t.Created && s.Creator == t.Creator &&
		s.Kafka == t.Kafka && s.Cleaning == t.Cleaning && s.DefaultCompression == t.DefaultCompression && s.CompressionAsKafka == t.CompressionAsKafka &&
		s.Mirror == t.Mirror && slices.Equal(s.Gaps, t.Gaps) && s.Set == t.Set && s.ConfigsFirst == t.ConfigsFirst && s.Policy == t.Policy && s.OperatorPolicy == t.OperatorPolicy &&
		s.LaterTimeline == t.LaterTimeline && s.Stored.equal(t.Stored) && s.Copies == t.Copies && s.Epoch == t.Epoch && s.Leader == t.Leader && s.ConfigVersion == t.ConfigVersion &&
		s.WasCleaned == t.WasCleaned && s.Fenced == t.Fenced && s.Replaced == t.Replaced && s.KeptLimits == t.KeptLimits && s.Settled == t.Settled && s.Recovered == t.Recovered &&
		s.Preferred == t.Preferred && s.Target == t.Target && s.Pinned == t.Pinned && slices.Equal(s.Replicas, t.Replicas) &&
		slices.Equal(s.FormerPartitions, t.FormerPartitions) &&
		(s.Declared == nil) == (t.Declared == nil) && (s.Declared == nil || *s.Declared == *t.Declared)
}
