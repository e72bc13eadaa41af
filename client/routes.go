package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/routing"
)

// ErrNoRoute means that a message for a super stream has no routing key, or one that no partition is bound to.
var ErrNoRoute = errors.New("no partition for the message")

// routes holds the streams behind a name: a stream itself, or the partitions of a super stream.
type routes struct {
	name    string
	streams []string
	super   bool
	bound   sync.Map // the partitions of each binding key that was used
}

// lookUp asks a broker what a name stands for. A stream hides a super stream of the same name.
func (c *Client) lookUp(ctx context.Context, name string) (r *routes, err error) {
	err = c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) error {
		r = &routes{name: name, streams: []string{name}}
		found, err := conn.topology(ctx, name)
		if Code(err) == wire.CodeStreamDoesNotExist {
			partitions, failed := conn.Partitions(ctx, name)
			if failed != nil && mayPass(failed) {
				return failed
			}
			if len(partitions) == 0 {
				return err
			}
			r.streams, r.super = partitions, true
			found, err = conn.topology(ctx, partitions[0])
		}
		if err == nil {
			c.learn(ctx, conn, found)
		}
		return err
	})
	return r, err
}

// routesOf is lookUp with a cache. An outbox that fails empties the cache.
func (c *Client) routesOf(ctx context.Context, name string) (*routes, error) {
	c.mu.Lock()
	r := c.routes[name]
	c.mu.Unlock()
	if r != nil {
		return r, nil
	}
	r, err := c.lookUp(ctx, name)
	if err == nil {
		c.mu.Lock()
		c.routes[name] = r
		c.mu.Unlock()
	}
	return r, err
}

// route returns the streams that get a message with this key.
func (c *Client) route(ctx context.Context, r *routes, key string) (streams []string, err error) {
	strategy := c.options.Routing
	switch {
	case !r.super:
		return r.streams, nil
	case key == "":
		return nil, fmt.Errorf("%w: a super stream needs Message.RoutingKey", ErrNoRoute)
	case strategy == routing.Hash, strategy == "" && routing.Default(r.name, r.streams) == routing.Hash:
		return routing.ByHash(key, r.streams), nil
	}
	if known, ok := r.bound.Load(key); ok {
		return known.([]string), nil
	}
	return c.lookUpKey(ctx, r, key)
}

func (c *Client) lookUpKey(ctx context.Context, r *routes, key string) (streams []string, err error) {
	if err := c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) error {
		streams, err = conn.Route(ctx, r.name, key)
		return err
	}); err != nil {
		return nil, err
	}
	if len(streams) == 0 {
		return nil, fmt.Errorf("%w: none is bound to the key %q", ErrNoRoute, key)
	}
	r.bound.Store(key, streams)
	return streams, nil
}
