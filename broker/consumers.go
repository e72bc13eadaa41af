package broker

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file is the registry of the named consumers on all ports. It keeps no state: each question walks the open
// sessions and Kafka's groups, so no answer can outlive a consumer. No function here waits for the disk.

// NamedConsumer is a connected consumer that has a name.
type NamedConsumer struct {
	Stream *catalog.Stream // as it was when the consumer began
	Name   string
	Filter cursor.Filter
	// ResumeUser is its user, if catalog.ResumeTag has named it.
	ResumeUser string
	// Cancelled marks an AMQP consumer that gets no more messages, but may still acknowledge some.
	Cancelled bool

	SuperStream string // of which Stream is a partition, if the consumer says so
	Member      bool   // it belongs to a group
	Untracked   bool
	OwnClient   bool // it uses Millrace's client
	Implied     bool // only the connection's offset queries or stores give its name
}

func (b *Broker) namedConsumers() iter.Seq[NamedConsumer] {
	return func(yield func(NamedConsumer) bool) {
		for _, s := range b.Sessions() {
			for _, c := range s.NamedConsumers() {
				if !yield(c) {
					return
				}
			}
		}
		b.kafkaConsumers(yield)
	}
}

// kafkaConsumers yields one consumer for each partition of each Kafka group. Its members belong to no node or
// connection, so every node counts them as its own.
func (b *Broker) kafkaConsumers(yield func(NamedConsumer) bool) {
	view := b.directory.View()
	for g := range view.KafkaGroups() {
		untracked := b.Untracked(g.Name)
		for _, name := range g.Topics() {
			topic := view.KafkaTopic(g.VHost, name)
			c := NamedConsumer{Name: g.Name, Member: true, Untracked: untracked}
			if topic.Super {
				c.SuperStream = name
			}
			for _, partition := range topic.Streams {
				var exists bool
				if c.Stream, exists = view.Stream(g.VHost, partition); exists && !yield(c) {
					return
				}
			}
		}
	}
}

// connected reports whether a consumer of that name reads a stream through this node. It leaves out Millrace's own
// clients. Their applications form groups, and the command line must not find its own broken connection.
func (b *Broker) connected(stream chunk.Incarnation, consumerName string) bool {
	for c := range b.namedConsumers() {
		if c.Stream.Incarnation == stream && c.Name == consumerName && !c.OwnClient {
			return true
		}
	}
	return false
}

// offsetUser is a Session whose clients store and query offsets apart from their subscriptions.
type offsetUser interface {
	EachAccessedName(visit func(stream chunk.Incarnation, name string))
}

// NamesInUse returns the consumer names that this node's connections use in some streams. It never waits for the disk.
func (b *Broker) NamesInUse(streams []chunk.Incarnation) map[chunk.Incarnation]tracking.Uses {
	all := map[chunk.Incarnation]tracking.Uses{}
	for _, stream := range streams {
		all[stream] = tracking.Uses{}
	}
	add := func(stream chunk.Incarnation, name string, use tracking.Use) {
		if uses := all[stream]; uses != nil && len(name) <= tracking.ReferenceLengthMax {
			uses.Add(name, use)
		}
	}
	for c := range b.namedConsumers() {
		add(c.Stream.Incarnation, c.Name, tracking.Subscribed)
	}
	for _, open := range b.Sessions() {
		if s, ok := open.(offsetUser); ok {
			s.EachAccessedName(func(stream chunk.Incarnation, name string) { add(stream, name, tracking.Accessed) })
		}
	}
	return all
}

// listedMax bounds the lists below, because they are part of each health report between nodes.
const listedMax = 1000

// ResumePrefix and its user's name are the name of a consumer with catalog.ResumeTag. The prefix keeps a tool from
// overwriting the offset of a group that has the user's name.
const ResumePrefix = "user:"

// Resuming is a consumer that catalog.ResumeTag has named. Two equal ones share a stored offset.
type Resuming struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	User   string `json:"user"`
}

// Resuming lists those consumers in no order.
func (b *Broker) Resuming() (list []Resuming) {
	for c := range b.namedConsumers() {
		if c.ResumeUser != "" && !c.Cancelled && len(list) < listedMax {
			list = append(list, Resuming{VHost: c.Stream.VHost, Stream: c.Stream.Name, User: c.ResumeUser})
		}
	}
	return list
}

// StuckMember is an active member of a group that has a backlog, and has long been without credit. The stream port
// finds them. The type is here because package node exposes it.
type StuckMember struct {
	VHost      string `json:"vhost"`
	Stream     string `json:"stream"`
	Group      string `json:"group"`
	Connection string `json:"connection"`
}

// GroupFilter says that consumers of one name, in a group or not, have a certain filter, or none.
type GroupFilter struct {
	VHost      string `json:"vhost"`
	Stream     string `json:"stream"` // or the super stream
	Group      string `json:"group"`
	Digest     uint32 `json:"digest,omitempty"`   // see cursor.Filter.Digest
	Mistaken   bool   `json:"mistaken,omitempty"` // see cursor.Filter.Mistaken
	LacksField bool   `json:"lacks_field,omitempty"`
	Ungrouped  int    `json:"ungrouped,omitempty"` // how many of these consumers share an offset outside a group
}

// GroupFilters lists the distinct filters of this node's named consumers.
func (b *Broker) GroupFilters() []GroupFilter {
	distinct := map[GroupFilter]int{} // the values become Ungrouped
	for c := range b.namedConsumers() {
		if unnamed := c.Implied && c.OwnClient; unnamed || c.Cancelled { // that client sends its name if it has one
			continue
		}
		f := GroupFilter{
			VHost: c.Stream.VHost, Stream: cmp.Or(c.SuperStream, c.Stream.Name), Group: c.Name,
			Digest: c.Filter.Digest(), Mistaken: c.Filter.Mistaken(), LacksField: c.Filter.LacksField(),
		}
		ungrouped := 0
		switch {
		case c.Member:
		case c.Untracked: // it shares nothing with the others of its name
			f.Digest = 0
		case c.SuperStream == "":
			ungrouped = 1
		}
		distinct[f] += ungrouped
	}
	filteredFirst := slices.SortedFunc(maps.Keys(distinct), func(x, y GroupFilter) int { return cmp.Compare(y.Digest, x.Digest) })
	for i, filter := range filteredFirst {
		filteredFirst[i].Ungrouped = distinct[filter]
	}
	return filteredFirst[:min(len(filteredFirst), listedMax)]
}
