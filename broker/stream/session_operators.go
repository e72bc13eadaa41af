package stream

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file tells operators what a connection does.

// Describe implements broker.Session.
func (s *session) Describe(c *broker.Connection) {
	h := &s.handshake
	c.Mechanism = h.mechanism
	c.Properties = maps.Clone(h.properties)
	c.FrameMax = h.frameMax
	c.Heartbeat = time.Duration(h.heartbeatSeconds) * time.Second
	c.Publishers, c.Consumers = s.uses.describe(!h.extended, s.Broker().Untracked) // Millrace's client sends the name if it has one
}

// describe lists the table. With inferNames, a subscription without a name gets the one that the connection implies.
func (us *streamUses) describe(inferNames bool, untracked func(consumerName string) bool) (publishers []broker.Publisher, consumers []broker.Consumer) {
	var consumerLogs []*route.ConsumerLog
	us.mu.Lock()
	for _, p := range us.publishers {
		publishers = append(publishers, broker.Publisher{
			ID: int(p.id), Stream: p.use.stream.Name, PublisherName: p.publisherName,
			Published: p.published.Load(), Confirmed: p.confirmed.Load(), Errored: p.errored.Load(),
		})
	}
	var implied map[chunk.Incarnation]string
	if inferNames && len(us.subscriptions) > 0 {
		implied = us.impliedNamesLocked()
	}
	for _, sub := range us.subscriptions {
		c := sub.describe()
		c.ConsumerName = cmp.Or(c.ConsumerName, implied[sub.use.stream.Incarnation])
		if c.Activity != "waiting" {
			c.Position = sub.progress.position(untracked(c.ConsumerName))
		}
		consumers = append(consumers, c)
		consumerLogs = append(consumerLogs, sub.consumerLog)
	}
	us.mu.Unlock()
	for i, consumerLog := range consumerLogs { // without the lock, because counting may wait for the disk
		if c := &consumers[i]; c.Position != nil {
			_, next := consumerLog.Committed()
			c.Lag = int64(consumerLog.Count(c.Position.ReadTo, next))
		}
	}
	slices.SortFunc(publishers, func(x, y broker.Publisher) int { return cmp.Compare(x.ID, y.ID) })
	slices.SortFunc(consumers, func(x, y broker.Consumer) int { return cmp.Compare(x.SubscriptionID, y.SubscriptionID) })
	return publishers, consumers
}

func (sub *subscription) describe() broker.Consumer {
	return broker.Consumer{
		SubscriptionID: int(sub.id), Stream: sub.use.stream.Name, ConsumerName: sub.properties[propertyName],
		Credits: int(sub.creditsLeft.Load()), Consumed: sub.consumed.Load(), Filter: sub.filter.String(), Skipped: sub.skipped.Load(),
		Offset: sub.last.Load(), Properties: sub.properties, Activity: sub.activity(), Source: sub.consumerLog.Source(),
	}
}

func (sub *subscription) activity() string {
	switch {
	case sub.member == nil:
		return "up"
	case sub.member.isActive():
		return "single_active"
	}
	return "waiting"
}

// NamedConsumers implements broker.Session.
func (s *session) NamedConsumers() (list []broker.NamedConsumer) {
	us := &s.uses
	us.mu.Lock()
	defer us.mu.Unlock()
	if len(us.subscriptions) == 0 {
		return nil
	}
	implied := us.impliedNamesLocked()
	for _, sub := range us.subscriptions {
		given := sub.properties[propertyName]
		if name := cmp.Or(given, implied[sub.use.stream.Incarnation]); name != "" {
			list = append(list, broker.NamedConsumer{
				Stream: sub.use.stream, Name: name, Filter: sub.filter, SuperStream: sub.properties[propertySuperStream],
				Member: sub.member != nil, Untracked: s.Broker().Untracked(name), OwnClient: s.handshake.extended, Implied: given == "",
			})
		}
	}
	return list
}

// Publishing implements broker.Session.
func (s *session) Publishing() (streams []chunk.Incarnation) {
	s.uses.mu.Lock()
	defer s.uses.mu.Unlock()
	for _, p := range s.uses.publishers {
		streams = append(streams, p.use.stream.Incarnation)
	}
	return streams
}
