package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Deleted is a deleted stream whose replicas keep their files. UndeleteStreams gives it a new
// epoch with the same voters, so an ordinary election finds every confirmed message (rule A4
// in replication/PROTOCOL.md).
//
// Invariant: the copies that may vote are a majority. Otherwise the record is dropped.
type Deleted struct {
	Stream *Stream         `json:"stream"` // as it was at the deletion
	At     chunk.Timestamp `json:"at"`     // only for display
	// By is the user who has deleted it, if that is known.
	By string `json:"by,omitempty" since:"5"`
	// Serial is the State.Version at the deletion. It orders deletions without a clock.
	Serial uint64 `json:"serial"`
	// LeftMillis is how much longer the stream is kept. ExpireDeleted counts it down.
	LeftMillis int64 `json:"left-ms"`
	// Lost lists the nodes that have given their copies up, or have a new disk.
	Lost []protocol.NodeID `json:"lost,omitempty"`
	// Partitions are its places in super streams, and Bindings those in other exchanges.
	Partitions []FormerPartition `json:"bindings,omitempty"`
	Bindings   []FormerBinding   `json:"exchange-bindings,omitempty" since:"4"`
	// Orphan means that the virtual host was deleted. Its name may belong to another tenant now.
	Orphan bool `json:"orphan,omitempty"`
	// Content decides which streams go first when too many are kept.
	Content Content `json:"content,omitempty" since:"5"`
}

// FormerBinding is a binding that led to a deleted stream.
type FormerBinding struct {
	Source  string          `json:"source"`
	Created chunk.Timestamp `json:"created"` // tells the exchange from a later one of its name
	Key     string          `json:"key"`
}

// Deletion names one deletion of a stream. An undelete raises the epoch, so a late command
// can't affect the next deletion.
type Deletion struct {
	Stream chunk.Incarnation `json:"stream"`
	Epoch  chunk.Epoch       `json:"epoch"`
}

// Deletion returns the name by which commands refer to d.
func (d *Deleted) Deletion() Deletion { return Deletion{d.Stream.Incarnation, d.Stream.Epoch} }

// Counting returns the nodes whose copies would count towards the quorum of an election.
func (d *Deleted) Counting() (nodes []protocol.NodeID) {
	sole := len(d.Stream.Voters()) == 1 // a sole voter may lead even while it is marked NonVoting
	for _, r := range d.Stream.Replicas {
		if r.Voter && (!r.NonVoting || sole) && !slices.Contains(d.Lost, r.Node) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// Quorum returns the number of copies that an undelete needs.
func (d *Deleted) Quorum() int { return d.Stream.Configuration().Quorum() }

// Deleted looks up a deleted stream that is still kept.
func (s *State) Deleted(i chunk.Incarnation) (*Deleted, bool) { return s.deleted.get(i) }

// DeletedStreams returns the deleted streams that are still kept, oldest first.
func (s *State) DeletedStreams() []*Deleted {
	list := collect(s.deleted)
	slices.SortFunc(list, func(a, b *Deleted) int {
		return cmp.Or(cmp.Compare(a.Serial, b.Serial), cmp.Compare(a.Stream.Name, b.Stream.Name), cmp.Compare(a.Stream.VHost, b.Stream.VHost))
	})
	return list
}

// keepDropped records the streams that the command has dropped since the state before.
func (e *edit) keepDropped(before *State, millis int64) {
	if millis <= 0 {
		return
	}
	var vhosts []string
	dropped := map[string]map[string]*Deleted{} // by virtual host and name
	for _, c := range e.changes {
		if s := c.Before; c.Kind == StreamChanged && c.Stream == nil {
			if dropped[s.VHost] == nil {
				vhosts = append(vhosts, s.VHost)
				dropped[s.VHost] = map[string]*Deleted{}
			}
			d := &Deleted{Stream: s, At: e.at, By: e.by.User, Serial: e.version, LeftMillis: millis}
			dropped[s.VHost][s.Name] = d
			e.putDeleted(d)
		}
	}
	for _, vhost := range vhosts {
		for _, x := range within(before.exchanges, vhost) {
			e.keepPartitions(x, dropped[vhost])
			e.keepBindings(x, dropped[vhost])
		}
	}
	e.limitDeleted()
}

func (e *edit) keepBindings(x *Exchange, dropped map[string]*Deleted) {
	if _, stays := e.Exchange(x.VHost, x.Name); !stays {
		return
	}
	for _, b := range x.Bindings {
		if d := dropped[b.To]; d != nil && !b.ToExchange {
			d.Bindings = append(d.Bindings, FormerBinding{x.Name, x.Created, b.Key})
		}
	}
}

// putDeleted stores a record, or drops it if too few copies are left for an election.
func (e *edit) putDeleted(d *Deleted) {
	if len(d.Counting()) < d.Quorum() {
		e.purge(d)
		return
	}
	e.deleted = e.deleted.put(d.Stream.Incarnation, d)
}

func (e *edit) purge(d *Deleted) {
	e.deleted = e.deleted.remove(d.Stream.Incarnation)
	e.changes = append(e.changes, Change{Kind: KeepingEnded, Before: d.Stream})
}

// findDeleted returns a copy of a record for the caller to change.
func (e *edit) findDeleted(x Deletion) (Deleted, *Refusal) {
	d, ok := e.deleted.get(x.Stream)
	if !ok || d.Deletion() != x {
		return Deleted{}, refuse(ErrNotKept, "id %s", x.Stream)
	}
	return *d, nil
}

func (e *edit) loseCopy(d Deleted, node protocol.NodeID) {
	if d.Stream.replica(node) >= 0 && !slices.Contains(d.Lost, node) {
		d.Lost = append(slices.Clip(d.Lost), node)
		e.putDeleted(&d)
	}
}

// dropCopies takes a former member out of all records.
func (e *edit) dropCopies(node protocol.NodeID) {
	for _, old := range e.deleted.all() {
		if d, survives := old.without(node); survives {
			e.putDeleted(d)
		} else {
			e.purge(old)
		}
	}
}

// without returns the record without a node's copy, and whether an election would still find every
// confirmed message. If the removal lowers the quorum, the new quorum might consist of replicas
// that lag. That is ruled out only if the voters were settled: a leader had confirmed that a
// majority of them holds its commit (D3). This covers the removal of one voter only, because a
// deleted stream has no leader to confirm the remaining ones.
func (d *Deleted) without(node protocol.NodeID) (_ *Deleted, survives bool) {
	at := d.Stream.replica(node)
	if at < 0 {
		return d, true
	}
	after := *d
	s := *d.Stream
	s.Settled = s.Settled && !s.Replicas[at].Voter
	s.Replicas = slices.Clone(s.Replicas)
	s.leave(at)
	s.Replicas = slices.Delete(s.Replicas, at, at+1)
	s.ConfigVersion++
	after.Stream = &s
	return &after, len(after.Counting()) >= after.Quorum() && (after.Quorum() == d.Quorum() || d.Stream.Settled)
}

// SurvivesRemoval tells whether the stream is still kept after any one node is removed.
func (d *Deleted) SurvivesRemoval() bool {
	return !slices.ContainsFunc(d.Stream.Replicas, func(r Replica) bool {
		_, survives := d.without(r.Node)
		return !survives
	})
}

func (e *edit) orphanDeleted(vhost string) {
	for _, old := range e.deleted.all() {
		if d := *old; d.Stream.VHost == vhost {
			d.Orphan = true
			e.putDeleted(&d)
		}
	}
}

// Expiry is the time that a deleted stream has left. 0 purges it.
type Expiry struct {
	Deletion   Deletion `json:"deletion"`
	LeftMillis int64    `json:"left-ms,omitempty"`
}

// ExpireDeleted shortens the time of many deleted streams independently. It never extends it.
type ExpireDeleted struct {
	Streams []Expiry `json:"streams"`
}

func (*ExpireDeleted) kind() string { return "deleted.expire" }

func (c *ExpireDeleted) apply(e *edit) []Outcome {
	var first *Refusal
	for _, x := range c.Streams {
		switch d, r := e.findDeleted(x.Deletion); {
		case r != nil:
			first = cmp.Or(first, r)
		case x.LeftMillis <= 0:
			e.purge(&d)
		default:
			d.LeftMillis = min(d.LeftMillis, x.LeftMillis)
			e.putDeleted(&d)
		}
	}
	return singleResult(first)
}

// LoseCopies records that a node no longer has the files of some deleted streams.
type LoseCopies struct {
	Node    protocol.NodeID `json:"node"`
	Streams []Deletion      `json:"streams"`
}

func (*LoseCopies) kind() string { return "deleted.lose" }

func (c *LoseCopies) apply(e *edit) []Outcome {
	for _, x := range c.Streams {
		if d, r := e.findDeleted(x); r == nil {
			e.loseCopy(d, c.Node)
		}
	}
	return singleResult(nil)
}

// UndeleteStreams brings back all of the given streams, or none. A stream that keeps its
// name also returns to those of its super streams and exchanges that exist.
type UndeleteStreams struct {
	Streams []Deletion `json:"streams"`
	// As is a new name for a single stream.
	As string `json:"as,omitempty"`
	// Super names a super stream that was deleted with these streams, and returns with them.
	Super string `json:"super,omitempty"`
	// Back lists those of its partitions that were undeleted earlier. Streams may then be empty.
	Back []chunk.Incarnation `json:"back,omitempty" since:"11"`
	// Shorten allows today's policies to give a stream lower limits than it had. Without it that
	// is an ErrShortens.
	Shorten bool `json:"shorten,omitempty" since:"4"`
	// LiftMaxAge sets the streams' max-age to none, so that messages stay that are too old by now.
	LiftMaxAge bool `json:"lift-max-age,omitempty" since:"4"`
}

func (*UndeleteStreams) kind() string { return "streams.undelete" }

func (c *UndeleteStreams) apply(e *edit) []Outcome {
	before := *e
	r := c.undelete(e)
	if r != nil {
		*e = before
	}
	return singleResult(r)
}

func (c *UndeleteStreams) undelete(e *edit) *Refusal {
	isEmpty := len(c.Streams) == 0 && (c.Super == "" || len(c.Back) == 0)
	renamesSeveral := c.As != "" && (len(c.Streams) > 1 || c.Super != "")
	if isEmpty || renamesSeveral {
		return refuse(ErrBadArgument, "an undelete needs a stream, and only a single stream can get a new name")
	}
	var list []Deleted
	var loweredLimits []string
	for _, x := range c.Streams {
		d, r := e.findDeleted(x)
		if r == nil && c.LiftMaxAge {
			d.Stream = d.Stream.With(RetentionChange{MaxAge: new("")})
		}
		deleted := d.Stream
		if r == nil && c.As != "" && d.Stream.Replaced { // it returns to use
			d.Stream = d.Stream.With(RetentionChange{Unset: d.Stream.KeptLimits})
			d.Stream.Replaced = false
		}
		if r == nil {
			r = e.revive(&d, cmp.Or(c.As, d.Stream.Name), c.Super)
		}
		if r != nil {
			return r
		}
		list = append(list, d)
		back, _ := e.streams.get(x.Stream)
		if lowered := back.Retention().LoweredLimits(deleted.Retention()); lowered != "" && !c.Shorten {
			loweredLimits = append(loweredLimits, fmt.Sprintf("%q would get %s", back.Name, lowered))
		}
	}
	if len(loweredLimits) > 0 {
		return refuseLoweredLimits(loweredLimits)
	}
	for _, d := range list {
		if c.As != "" && c.As != d.Stream.Name {
			continue
		}
		if r := e.rebind(&d); r != nil {
			return &Refusal{Code: r.Code, Text: r.Text + "; remove bindings, or undelete the stream under a new name, which leaves its own out"}
		}
	}
	if c.Super != "" {
		return e.reviveSuper(c.Super, list, c.Back)
	}
	return nil
}

// revive brings a stream back. super names the super stream that returns with it, if any.
func (e *edit) revive(d *Deleted, name, super string) *Refusal {
	s := *d.Stream
	if _, taken := e.Stream(s.VHost, name); taken {
		return refuse(ErrNameTaken, "stream %q in virtual host %q", name, s.VHost)
	}
	e.deleted = e.deleted.remove(s.Incarnation)
	// The rules for names and the limits are those of a new stream.
	n := NewStream{VHost: s.VHost, Name: name, Incarnation: s.Incarnation, Replicas: s.Voters()}
	if s.Replaced {
		n.Replaces = Replacement{s.Incarnation, name}
	}
	if _, r := e.newStream(n); r != nil {
		return r
	}
	if name != s.Name {
		s.Mirror = Mirror{} // the source has no stream of the new name
	}
	s.Name = name
	s.Fenced = e.Fenced()
	s.Preferred = s.place()
	s.Target = ""
	s.Epoch++
	s.Leader = Leader{}
	if e.Agreed() >= Release05 {
		s.Stored.RestorePoint.Sum = 0 // its leader writes a new one, which tells a restore that the stream is back
	}
	if e.Agreed() >= Release011 {
		s.FormerPartitions = d.placesToKeep(super)
	}
	e.PoliciesOf(s.VHost).Govern(&s)
	if name != d.Stream.Name { // it keeps its own size limit too
		s = *s.PackingLike(d.Stream.decidingCompression(), d.Stream.Packing())
	}
	s.Replicas = slices.Clone(s.Replicas)
	for at, r := range s.Replicas {
		if slices.Contains(d.Lost, r.Node) {
			s.setNonVoting(at) // an empty replica must not vote (D1)
		}
	}
	e.putStream(&s)
	return nil
}

func (e *edit) rebind(d *Deleted) *Refusal {
	for _, b := range d.Bindings {
		if x, ok := e.Exchange(d.Stream.VHost, b.Source); ok && x.Created == b.Created {
			bind := Bind{VHost: x.VHost, Source: x.Name, Binding: Binding{Key: b.Key, To: d.Stream.Name}}
			if r := bind.apply(e)[0].Refusal; r != nil {
				return r
			}
		}
	}
	for _, b := range d.Partitions {
		if super, ok := e.SuperStream(d.Stream.VHost, b.Super); ok && super.Created == b.Created {
			bind := BindPartition{VHost: super.VHost, Name: super.Name, Partition: b.partition(d.Stream.Name)}
			if r := bind.apply(e)[0].Refusal; r != nil {
				return r
			}
		}
	}
	return nil
}
