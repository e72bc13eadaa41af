package admin

import (
	"fmt"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/kafka"
	"github.com/millrace/millrace/cluster/catalog"
)

// The members of Kafka's groups outlive their connections, so the lists of clients take them from the catalog.

// kafkaMemberOf returns the member behind an entry of a partition's group, unless that is a stream consumer. The
// entry of a led group gets the user and the node of its oldest member, and no client, because any member may be reading.
func kafkaMemberOf(view *catalog.State, g *catalog.Group, entry *catalog.Member) (*catalog.KafkaMember, bool) {
	if !entry.Kafka {
		return nil, false
	}
	if led, exists := view.KafkaGroup(g.VHost, g.Name); exists && entry.IsLedGroup() {
		oldest := &led.Members[0]
		return &catalog.KafkaMember{KafkaConsumer: catalog.KafkaConsumer{User: oldest.User, Node: oldest.Node}}, true
	}
	return view.KafkaMember(catalog.KafkaMemberRef{VHost: g.VHost, Group: g.Name, ID: entry.Instance.ID})
}

// kafkaConsumers lists the members in the chosen partitions. ?node= keeps those whose last join came to that node.
func kafkaConsumers(r *Request, chosen func(*catalog.Group) bool) (list []Consumer) {
	only := r.Query("node")
	for g := range r.View.Groups() {
		if !chosen(g) {
			continue
		}
		for i := range g.Members {
			entry := &g.Members[i]
			m, ok := kafkaMemberOf(r.View, g, entry)
			if !ok || only != "" && only != m.Node {
				continue
			}
			c := Consumer{
				AtStream: AtStream{
					Stream: g.Stream, VHost: g.VHost, Reference: g.Name,
					Node: m.Node, Connection: entry.Connection, Protocol: broker.ProtocolKafka, User: m.User,
				},
				Activity:   "waiting",
				Properties: map[string]string{"name": g.Name, "client_id": m.ClientID, "client_host": m.Host},
			}
			if entry.Role != catalog.Waiting {
				c.Activity = "single_active"
			}
			list = append(list, c)
		}
	}
	return list
}

// kafkaConsumerCount is the most that kafkaConsumers adds to a user's list.
func kafkaConsumerCount(r *Request) (n int) {
	if r.fromPeer {
		return 0
	}
	for g := range r.View.KafkaGroups() {
		for i := range g.Members {
			n += g.Members[i].Subscriptions + len(g.Members[i].Roles()) // a partition that moves has two entries
		}
	}
	return n
}

// withInvalidTopics adds the topics that Kafka's groups can't read. Their members have no partitions, so no list shows them.
func withInvalidTopics(h Health, view *catalog.State) Health {
	count := 0
	for g := range view.KafkaGroups() {
		for _, topic := range g.Topics() {
			why := view.KafkaTopic(g.VHost, topic).Invalid
			if why == "" || count == subjectsMax {
				continue
			}
			count++
			h.Notices = append(h.Notices, Notice{Kind: "topic_invalid", Subject: Subject{VHost: g.VHost, Stream: topic, Consumer: g.Name}})
			h.InvalidTopics = appendNamed(h.InvalidTopics, fmt.Sprintf("%q in %q (%s)", g.Name, g.VHost, why))
		}
	}
	return h
}

// addInvalidTopic adds a name that a client has asked for, unless it has become valid since.
func (h *Health) addInvalidTopic(name kafka.TopicName, view *catalog.State) {
	if why := view.KafkaTopic(name.VHost, name.Topic).Invalid; why != "" {
		h.Notices = append(h.Notices, Notice{Kind: kafka.InvalidTopic.Code, Subject: Subject{VHost: name.VHost, Stream: name.Topic}})
		h.InvalidTopics = appendNamed(h.InvalidTopics, fmt.Sprintf("a client in %q within the last minute (%s)", name.VHost, why))
	}
}

// addKafkaMembers adds the user's own. Their entries have no node.
func (visible connectionSet) addKafkaMembers(r *Request) {
	for g := range r.View.KafkaGroups() {
		for i := range g.Members {
			if m := &g.Members[i]; m.User == r.User {
				visible[connectionAt{name: m.ID}] = true
				visible[ledGroupAt(g.VHost, g.Name)] = true
			}
		}
	}
}

// ledGroupAt stands for the entries of a led group, which have the same name in all groups. No node's name has a space.
func ledGroupAt(vhost, group string) connectionAt {
	return connectionAt{node: " " + vhost, name: group}
}
