package broker

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
)

// RequestContext bounds the time of one command, and names the client as the actor of its changes.
func (c *Client) RequestContext() (context.Context, context.CancelFunc) {
	by := catalog.Actor{User: c.User(), Address: c.conn.Peer.String(), Port: c.Protocol, Node: c.config.NodeName}
	return context.WithTimeout(actor.With(c.broker.context, by), c.config.RequestTimeout)
}

// InContact reports whether this node would know of a stream that was created a while ago.
func (c *Client) InContact() bool {
	return errors.Is(c.broker.router.Missing(), route.ErrStreamMissing)
}

// CatchUp waits until the catalog shows every change that any node has confirmed. It costs a raft entry.
// The node's connections have one such entry on its way at a time, and those that wait share the next.
func (c *Client) CatchUp() error {
	if !c.InContact() {
		return c.broker.router.Missing() // catching up would only time out
	}
	ctx, cancel := context.WithTimeout(c.broker.context, c.config.MetadataWait)
	defer cancel()
	shared := &c.broker.catchUps
	before := shared.begun.Load()
	select {
	case shared.turn <- struct{}{}:
		defer func() { <-shared.turn }()
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrMetadata, ctx.Err())
	}
	if shared.succeeded > before {
		return nil
	}
	number := shared.begun.Add(1)
	_, err := c.streams.CurrentView(ctx)
	if err == nil {
		shared.succeeded = number
	}
	return err
}

// CatchUpWithoutWrite is CatchUp for frequent callers that can do without it. It fails on a node that reaches the
// metadata's leader, but no quorum.
func (c *Client) CatchUpWithoutWrite() error {
	if !c.InContact() {
		return c.broker.router.Missing()
	}
	ctx, cancel := context.WithTimeout(c.broker.context, c.config.MetadataWait)
	defer cancel()
	return c.broker.directory.CatchUp(ctx)
}

// catchUps numbers the attempts of Client.CatchUp on a node.
type catchUps struct {
	turn      chan struct{} // holds a token during an attempt
	begun     atomic.Uint64
	succeeded uint64 // the number of the last successful attempt; guarded by turn
}
