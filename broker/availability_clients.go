package broker

import (
	"iter"
	"maps"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file applies the rule in availability.go to a node's clients. Each port has its own way to send them away.

// SetObstacles says what keeps this node from serving streams, and sends their clients away. Consumers
// first read what is here, so the caller repeats the call while there are obstacles. Without any it
// costs nothing. The lists must not change afterwards.
func (b *Broker) SetObstacles(o Obstacles) {
	b.obstacles.Store(&o)
	b.router.SetBehind(o.Behind)
	if o.None() {
		return
	}
	for _, s := range b.Sessions() {
		s.RecheckService()
	}
}

// Obstacles returns the argument of the last SetObstacles. The caller must not change it.
func (b *Broker) Obstacles() *Obstacles { return b.obstacles.Load() }

// Service says what this node can do for a stream's clients.
func (b *Broker) Service(stream *catalog.Stream) Service {
	return b.Obstacles().Service(b.config.NodeName, stream)
}

// Service returns a stream, and what the node can do for its clients. Both are zero if the stream is
// deleted. Any goroutine may call it.
func (c *Client) Service(stream chunk.Incarnation) (*catalog.Stream, Service) {
	now, exists := c.broker.directory.View().Incarnation(stream)
	if !exists {
		return nil, Service{}
	}
	return now, c.broker.Service(now)
}

// returnedStay is how long a node that is cut off from the majority keeps a new consumer. The consumer may have
// come because all other nodes are dead, so the node serves it at first. But it may also have picked this node by
// chance while the others have newer messages, so the node sends it away after this time.
const returnedStay = time.Minute

// StaysUntil returns the earliest time at which a consumer that starts now may be sent away.
func (c *Client) StaysUntil(stream chunk.Incarnation) time.Time {
	if _, service := c.Service(stream); service.CutOff {
		return time.Now().Add(returnedStay)
	}
	return time.Time{}
}

// AwaitElections waits until none of the streams expects a leader, at most for MetadataWait.
func (c *Client) AwaitElections(names iter.Seq[string]) {
	timeout := time.After(c.config.MetadataWait)
	for {
		changed := c.broker.catalogChanged.Next()
		view := c.broker.directory.View()
		electing := map[string]bool{}
		for name := range names {
			if stream, ok := view.Stream(c.vhost, name); ok && c.broker.expectsLeader(stream) {
				electing[stream.Name] = true
			}
		}
		if len(electing) == 0 {
			return
		}
		if _, err := wait.For(&c.waiter, changed, timeout); err != nil {
			return
		}
		names = maps.Keys(electing)
	}
}

// expectsLeader reports whether a stream is about to get a leader. Either it has none, or the leader's node
// is down and a majority of the voters is up. A node that is cut off from the majority would not hear of it.
func (b *Broker) expectsLeader(stream *catalog.Stream) bool {
	if b.Service(stream).CutOff {
		return false
	}
	return !stream.Led() || !b.directory.Up(string(stream.Leader.Node)) && isMajority(stream, b.directory.Up)
}
