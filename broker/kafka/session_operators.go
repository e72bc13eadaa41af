package kafka

import (
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file has what the broker asks of a session, from any goroutine.

// Describe implements broker.Session.
func (s *session) Describe(c *broker.Connection) {
	s.login.describe(c)
	c.Publishers = s.produces.producers.describe()
	c.Consumers = s.fetches.readers.describe()
}

// NamedConsumers implements broker.Session. A Fetch carries no group's name, and the broker finds the members in the catalog.
func (s *session) NamedConsumers() []broker.NamedConsumer { return nil }

// EachAccessedName tells Broker.NamesInUse of the offsets that this connection commits, so that they are not evicted.
func (s *session) EachAccessedName(visit func(stream chunk.Incarnation, name string)) {
	s.handlers.names.each(visit)
}

// Publishing implements broker.Session.
func (s *session) Publishing() []chunk.Incarnation { return s.produces.producers.streams() }

// Dismiss implements broker.Session. Kafka's protocol has no place for the reason.
func (s *session) Dismiss(string) {
	s.client.Unlist()
	s.client.Stop()
}

// RecheckAccess implements broker.Session. Only a waiting Fetch outlasts the check of its request.
func (s *session) RecheckAccess() {
	if !s.client.MayStay() {
		s.client.Kill()
	}
	wait.Signal(s.out.wake)
}

// RecheckService implements broker.Session. A node with stale metadata would keep naming former leaders, so
// its clients must ask another one.
func (s *session) RecheckService() {
	if s.client.Broker().Obstacles().Stale {
		s.Dismiss(errOutOfContact.Error())
	}
}
