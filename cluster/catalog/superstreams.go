package catalog

import (
	"cmp"
	"iter"
	"math"
	"slices"
)

// SuperStream is a named, ordered set of partitions with binding keys. It is a direct exchange
// for which IsSuperStream holds.
type SuperStream = Exchange

// Partition is a stream of a super stream and the key that routes to it.
type Partition struct {
	Stream string `json:"stream"`
	Key    string `json:"key"`
	// Order is absent until the list first changes. Read it with SuperStream.Order.
	Order Number `json:"order,omitzero" since:"3"`
}

// Order returns the number of the partition at index i. A partition keeps its number
// when others are added or removed. A group of single active consumers remembers that
// number, and would refuse every new member if it changed.
func (x *Exchange) Order(i int) int {
	if order := x.Partitions[i].Order; order.Given {
		return int(order.Value)
	}
	return i
}

// Index returns the index of the partition that binds a stream by a key, or −1.
func (x *Exchange) Index(stream, key string) int {
	return slices.IndexFunc(x.Partitions, func(part Partition) bool { return part.Stream == stream && part.Key == key })
}

// Route returns the streams whose binding key equals the routing key, in the
// partitions' order.
func (x *Exchange) Route(key string) []string {
	var streams []string
	for _, part := range x.Partitions {
		if part.Key == key {
			streams = append(streams, part.Stream)
		}
	}
	return streams
}

// Streams returns the partitions' streams, in order.
func (x *Exchange) Streams() []string {
	streams := make([]string, len(x.Partitions))
	for i, part := range x.Partitions {
		streams[i] = part.Stream
	}
	return streams
}

// SuperStream looks a super stream up.
func (s *State) SuperStream(vhost, name string) (*SuperStream, bool) {
	if x, ok := s.exchanges.get(key(vhost, name)); ok && x.IsSuperStream() {
		return x, true
	}
	return nil, false
}

// SuperStreamsOf yields the super streams of a virtual host by name.
func (s *State) SuperStreamsOf(vhost string) iter.Seq[*SuperStream] {
	return func(yield func(*SuperStream) bool) {
		for _, x := range within(s.exchanges, vhost) {
			if x.IsSuperStream() && !yield(x) {
				return
			}
		}
	}
}

// PartitionIndex returns a stream's number in a super stream, or Plain if there
// is no such super stream or the stream is not in it.
func (s *State) PartitionIndex(vhost, super, stream string) int {
	if p, ok := s.SuperStream(vhost, super); ok {
		if i := slices.Index(p.Streams(), stream); i >= 0 {
			return p.Order(i)
		}
	}
	return Plain
}

// NewPartition is one partition of a super stream to be created.
type NewPartition struct {
	NewStream
	Key string `json:"key"` // binding key
}

// CreateSuperStream creates a super stream and all its partitions, or nothing.
type CreateSuperStream struct {
	VHost      string         `json:"vhost"`
	Name       string         `json:"name"`
	Partitions []NewPartition `json:"partitions"` // all of the same virtual host
	// Kafka, if set, is for each partition. It stands here once, because there may be a thousand of them.
	Kafka KafkaConfigs `json:"kafka,omitzero" since:"10"`
}

func (*CreateSuperStream) kind() string { return "superstream.create" }

// apply answers one outcome for the whole.
func (c *CreateSuperStream) apply(e *edit) []Outcome {
	before := *e
	r := c.create(e)
	if r != nil {
		*e = before // trees are values: this takes everything back
	}
	return singleResult(r)
}

func (c *CreateSuperStream) create(e *edit) *Refusal {
	name, err := StreamName(c.Name)
	switch {
	case err != nil:
		return refusalOf(err)
	case name != c.Name:
		return refuse(ErrBadArgument, "super stream name %q holds a line break", c.Name)
	case len(c.Partitions) > PartitionsMax:
		return refuse(ErrBadArgument, "super stream %q has %d partitions, at most %d are allowed", c.Name, len(c.Partitions), PartitionsMax)
	}
	if _, ok := e.vhosts.get(c.VHost); !ok {
		return refuse(ErrVHostMissing, "%q", c.VHost)
	}
	if x, ok := e.Exchange(c.VHost, c.Name); ok && x.IsSuperStream() {
		return refuse(ErrSuperStreamExists, "%q in virtual host %q", c.Name, c.VHost)
	} else if ok {
		return refuse(ErrExchangeDiffers, "%q in virtual host %q is a %s exchange, and no super stream", c.Name, c.VHost, x.Traits.Kind())
	}
	super := &SuperStream{VHost: c.VHost, Name: c.Name, Created: e.at, Partitions: make([]Partition, len(c.Partitions))}
	named := make(map[string]bool, len(c.Partitions))
	for i, p := range c.Partitions {
		if named[p.Name] || p.VHost != c.VHost {
			return refuse(ErrBadArgument, "partition %q is named twice or of another virtual host", p.Name)
		}
		named[p.Name] = true
		if _, ok := e.Stream(p.VHost, p.Name); ok {
			return refuse(ErrStreamExists, "partition %q in virtual host %q", p.Name, p.VHost)
		}
		p.Kafka = cmp.Or(p.Kafka, c.Kafka)
		stream, r := e.newStream(p.NewStream)
		if r != nil {
			return r
		}
		e.putStream(stream)
		super.Partitions[i] = Partition{Stream: p.Name, Key: p.Key}
	}
	e.putExchange(super)
	return nil
}

// DeleteSuperStream deletes a super stream and those of its partitions that
// are still there, all at once.
type DeleteSuperStream struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	// OnlyIfNeverLed deletes the super stream only if none of its partitions ever had a leader.
	OnlyIfNeverLed bool `json:"unled,omitempty" since:"3"`
	// KeepStreams leaves the partitions as plain streams.
	KeepStreams bool `json:"keep-streams,omitempty" since:"3"`
	// KeepMillis is how long the streams can be undeleted. With 0 they go at once.
	KeepMillis int64 `json:"keep-ms,omitempty" since:"3"`
}

func (*DeleteSuperStream) kind() string { return "superstream.delete" }

func (c *DeleteSuperStream) apply(e *edit) []Outcome {
	super, ok := e.SuperStream(c.VHost, c.Name)
	if !ok {
		return singleResult(refuse(ErrSuperStreamMissing, "%q in virtual host %q", c.Name, c.VHost))
	}
	for _, p := range super.Partitions {
		if stream, ok := e.Stream(c.VHost, p.Stream); ok && c.OnlyIfNeverLed && !stream.NeverLed() {
			return singleResult(refuse(ErrUnsafe, "its partition %q has had a leader", p.Stream))
		}
	}
	if r := e.checkClient(c.VHost); r != nil && !c.OnlyIfNeverLed && !c.KeepStreams {
		return singleResult(r)
	}
	before := e.State
	e.dropExchange(c.VHost, c.Name)
	for _, p := range super.Partitions {
		if stream, ok := e.Stream(c.VHost, p.Stream); ok && !c.KeepStreams {
			e.dropStream(stream)
		}
	}
	e.keepDropped(&before, c.KeepMillis)
	return singleResult(nil)
}

// BindPartition makes an existing stream a partition of a super stream. If the stream
// is already bound by this key, only its order changes.
type BindPartition struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"` // of the super stream
	// A new partition without an order goes last.
	Partition Partition `json:"partition"`
}

func (*BindPartition) kind() string { return "superstream.bind" }

// keyBytesMax fits every binding key that CreateSuperStream can get from a client, so that a
// restore or an undelete can bind it again. Release 0.2 turned each byte that is not UTF-8 into three.
const keyBytesMax = 3 * math.MaxUint16

func (c *BindPartition) needs() int {
	if len(c.Partition.Key) > maxNameBytes {
		return Release03
	}
	return Release02
}

func (c *BindPartition) apply(e *edit) []Outcome {
	p := c.Partition
	old, ok := e.SuperStream(c.VHost, c.Name)
	if !ok {
		return singleResult(refuse(ErrSuperStreamMissing, "%q in virtual host %q", c.Name, c.VHost))
	}
	if _, ok := e.Stream(c.VHost, p.Stream); !ok {
		return singleResult(refuse(ErrStreamMissing, "%q in virtual host %q", p.Stream, c.VHost))
	}
	super := old.numbered()
	switch at, count := super.Index(p.Stream, p.Key), len(super.Partitions); {
	case p.Order.Value < 0 || p.Order.Value > math.MaxInt32:
		return singleResult(refuse(ErrBadArgument, "the partition order is %d, but must be from 0 to %d", p.Order.Value, math.MaxInt32))
	case at >= 0:
		super.Partitions[at].Order = cmp.Or(p.Order, super.Partitions[at].Order)
	case len(p.Key) > keyBytesMax:
		return singleResult(refuse(ErrBadArgument, "the binding key has %d bytes, but at most %d are allowed", len(p.Key), keyBytesMax))
	case c.needs() == Release03 && e.Agreed() < Release03:
		return singleResult(refuse(ErrBadArgument, "the binding key has %d bytes, but at most %d are allowed until all nodes run %s", len(p.Key), maxNameBytes, ReleaseOf(Release03)))
	case count >= PartitionsMax:
		return singleResult(refuse(ErrLimit, "super stream %q has %d partitions, which is the most", c.Name, count))
	default:
		var next int64
		if count > 0 {
			next = min(super.Partitions[count-1].Order.Value+1, math.MaxInt32)
		}
		p.Order = cmp.Or(p.Order, Given(next))
		super.Partitions = append(super.Partitions, p)
	}
	slices.SortStableFunc(super.Partitions, func(a, b Partition) int { return cmp.Compare(a.Order.Value, b.Order.Value) })
	e.putExchange(super)
	return singleResult(nil)
}

// BindPartitions is BindPartition for several streams. It binds all or none, so hashed keys move only once.
type BindPartitions struct {
	VHost      string      `json:"vhost"`
	Name       string      `json:"name"` // of the super stream
	Partitions []Partition `json:"partitions"`
	// Grows gives the new partitions the Kafka configs of the last old one.
	Grows bool `json:"grows,omitempty" since:"10"`
}

func (*BindPartitions) kind() string { return "superstream.bind-all" }

func (c *BindPartitions) apply(e *edit) []Outcome {
	before := *e
	for _, p := range c.Partitions {
		bind := BindPartition{VHost: c.VHost, Name: c.Name, Partition: p}
		if outcomes := bind.apply(e); outcomes[0].Refusal != nil {
			*e = before
			return outcomes
		}
		if old, _ := before.SuperStream(c.VHost, c.Name); c.Grows && len(old.Partitions) > 0 && old.Index(p.Stream, p.Key) < 0 {
			e.inheritKafkaConfigs(c.VHost, p.Stream, old.Partitions[len(old.Partitions)-1].Stream)
		}
	}
	return singleResult(nil)
}

// UnbindPartition takes a partition out of a super stream and keeps its stream. It
// succeeds if there is no such partition.
type UnbindPartition struct {
	VHost  string `json:"vhost"`
	Name   string `json:"name"` // of the super stream
	Stream string `json:"stream"`
	Key    string `json:"key"`
}

func (*UnbindPartition) kind() string { return "superstream.unbind" }

func (c *UnbindPartition) apply(e *edit) []Outcome {
	super, ok := e.SuperStream(c.VHost, c.Name)
	if !ok {
		return singleResult(refuse(ErrSuperStreamMissing, "%q in virtual host %q", c.Name, c.VHost))
	}
	e.unbind(super, func(p Partition) bool { return p.Stream == c.Stream && p.Key == c.Key })
	return singleResult(nil)
}

// unbindDeleted removes the partitions whose streams no longer exist. Nodes of release
// 0.1 keep such partitions, so every node must keep them until the version rises.
func (e *edit) unbindDeleted() {
	if e.Agreed() < Release02 {
		return
	}
	for _, super := range e.exchanges.all() {
		e.unbind(super, func(p Partition) bool {
			_, exists := e.Stream(super.VHost, p.Stream)
			return !exists
		})
	}
}

// unbindStream is unbindDeleted for one stream. It needs no look-up for each partition.
func (e *edit) unbindStream(s *Stream) {
	if e.Agreed() < Release02 {
		return
	}
	for super := range e.SuperStreamsOf(s.VHost) {
		e.unbind(super, func(p Partition) bool { return p.Stream == s.Name })
	}
}

func (e *edit) unbind(super *SuperStream, matches func(Partition) bool) {
	if slices.ContainsFunc(super.Partitions, matches) {
		super = super.numbered()
		super.Partitions = slices.DeleteFunc(super.Partitions, matches)
		e.putExchange(super)
	}
}

// numbered returns a copy to change, in which every partition states its order.
func (x *Exchange) numbered() *SuperStream {
	c := *x
	c.Partitions = slices.Clone(x.Partitions)
	for i := range c.Partitions {
		c.Partitions[i].Order = Given(int64(x.Order(i)))
	}
	return &c
}
