package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// A deleted super stream has no record of its own. Each partition remembers its place: in its Deleted record, and in its
// Stream once it has been undeleted alone. So the super stream can return as long as no partition has been purged. The
// partitions' names would not do, because they give no order, and a new stream may have taken one.

// FormerPartition is the place that a deleted stream had in a super stream.
type FormerPartition struct {
	Super   string          `json:"super"`
	Created chunk.Timestamp `json:"created"` // tells the super stream from a later one of its name
	Key     string          `json:"key"`
	Order   int             `json:"order"`
	// Of is the number of partitions if the super stream was deleted too, and otherwise 0.
	Of int `json:"of,omitempty"`
	// Name is the one that the stream had as that partition. It is set once the stream has been undeleted alone.
	Name string `json:"name,omitempty" since:"11"`
}

// NameIn returns the name that the stream had as a partition of a deleted super stream. An undelete may have changed it.
func (d *Deleted) NameIn(super string) string {
	for _, b := range d.FormerPartitions() {
		if b.Super == super && b.Name != "" {
			return b.Name
		}
	}
	return d.Stream.Name
}

// placesToKeep returns what a stream must remember after an undelete with the given super stream, or without one.
func (d *Deleted) placesToKeep(super string) []FormerPartition {
	places := withoutSuper(d.FormerPartitions(), super)
	for i := range places {
		places[i].Name = cmp.Or(places[i].Name, d.Stream.Name)
	}
	return places
}

func (b FormerPartition) partition(stream string) Partition {
	return Partition{Stream: stream, Key: b.Key, Order: Given(int64(b.Order))}
}

func withoutSuper(places []FormerPartition, super string) (rest []FormerPartition) {
	for _, b := range places {
		if b.Super != super {
			rest = append(rest, b)
		}
	}
	return rest
}

// FormerPartitions returns the stream's places in deleted super streams. Of two with one name, the later one counts.
func (d *Deleted) FormerPartitions() []FormerPartition {
	earlier := d.Stream.FormerPartitions
	var latest []FormerPartition
	for _, b := range d.Partitions {
		earlier = withoutSuper(earlier, b.Super)
		if b.Of > 0 {
			latest = append(latest, b)
		}
	}
	return append(latest, earlier...)
}

func (e *edit) keepPartitions(super *SuperStream, dropped map[string]*Deleted) {
	b := FormerPartition{Super: super.Name, Created: super.Created}
	if _, stays := e.SuperStream(super.VHost, super.Name); !stays {
		b.Of = len(super.Partitions)
	}
	for i, p := range super.Partitions {
		if d := dropped[p.Stream]; d != nil {
			b.Key = p.Key
			b.Order = super.Order(i)
			d.Partitions = append(d.Partitions, b)
		}
	}
}

// DeletedTopic is what one deletion has left of a super stream or a plain stream. A plain one is the only entry of
// Deleted, and has no other field.
type DeletedTopic struct {
	Created chunk.Timestamp
	Deleted []*Deleted
	Back    []*Stream // the partitions that have been undeleted alone
	// Lacks counts the places whose partitions have been purged. It can return only if that is 0.
	Lacks int
}

// All lists its deleted partitions, and then the others in the same form.
func (x *DeletedTopic) All() []*Deleted {
	list := slices.Clone(x.Deleted)
	for _, s := range x.Back {
		list = append(list, &Deleted{Stream: s})
	}
	return list
}

// DeletedSuperStreams returns the deleted super streams of one name, oldest first.
func (s *State) DeletedSuperStreams(vhost, name string) []*DeletedTopic {
	var list []*DeletedTopic
	ownerOf := func(places []FormerPartition) *DeletedTopic {
		at := slices.IndexFunc(places, func(b FormerPartition) bool { return b.Super == name })
		if at < 0 {
			return nil
		}
		i, known := slices.BinarySearchFunc(list, places[at].Created, func(x *DeletedTopic, created chunk.Timestamp) int {
			return cmp.Compare(x.Created, created)
		})
		if !known {
			list = slices.Insert(list, i, &DeletedTopic{Created: places[at].Created, Lacks: places[at].Of})
		}
		list[i].Lacks -= len(places) - len(withoutSuper(places, name))
		return list[i]
	}
	for _, d := range s.DeletedStreams() {
		if d.Stream.VHost != vhost {
			continue
		}
		if x := ownerOf(d.FormerPartitions()); x != nil {
			x.Deleted = append(x.Deleted, d)
		}
	}
	for stream := range s.StreamsOf(vhost) {
		if x := ownerOf(stream.FormerPartitions); x != nil {
			x.Back = append(x.Back, stream)
		}
	}
	return list
}

// reviveSuper refuses to leave a partition out, because hashed keys would change partitions.
func (e *edit) reviveSuper(name string, partitions []Deleted, back []chunk.Incarnation) *Refusal {
	for _, id := range back {
		s, r := e.modify(id)
		if r != nil {
			return r
		}
		partitions = append(partitions, Deleted{Stream: new(*s)})
		s.FormerPartitions = withoutSuper(s.FormerPartitions, name)
		e.putStream(s)
	}
	super := &SuperStream{VHost: partitions[0].Stream.VHost, Name: name}
	had := 0
	if _, taken := e.Exchange(super.VHost, name); taken {
		return refuse(ErrNameTaken, "super stream %q in virtual host %q", name, super.VHost)
	}
	for _, d := range partitions {
		for _, b := range d.FormerPartitions() {
			sameDeletion := had == 0 || b.Created == super.Created
			if b.Super == name && d.Stream.VHost == super.VHost && sameDeletion {
				super.Created = b.Created
				had = b.Of
				super.Partitions = append(super.Partitions, b.partition(d.Stream.Name))
			}
		}
	}
	if had == 0 || len(super.Partitions) != had {
		return refuse(ErrNotKept, "super stream %q has only %d of its %d partitions left; undelete them as plain streams", name, len(super.Partitions), had)
	}
	slices.SortStableFunc(super.Partitions, func(a, b Partition) int { return cmp.Compare(a.Order.Value, b.Order.Value) })
	e.putExchange(super)
	return nil
}
