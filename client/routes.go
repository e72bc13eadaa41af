package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/client/router"
	"github.com/millrace/millrace/wire"
)

// ErrNoRoute means that a message for a super stream has no routing key, or one that no partition is bound to.
var ErrNoRoute = errors.New("no partition for the message")

// routes holds the streams behind a name: a stream itself, or the partitions of a super stream.
type routes struct {
	router.Router
	super bool
}

// lookUp asks a broker what a name stands for. A stream hides a super stream of the same name.
func (c *Client) lookUp(ctx context.Context, name string) (r *routes, err error) {
	err = c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) error {
		r = &routes{Router: router.Router{Name: name, Partitions: []string{name}, Strategy: c.options.Routing}}
		found, err := conn.topology(ctx, name)
		if Code(err) == wire.CodeStreamDoesNotExist {
			partitions, failed := conn.Partitions(ctx, name)
			if failed != nil && isRetriable(failed) {
				return failed
			}
			if Code(failed) == wire.CodeAccessRefused {
				return fmt.Errorf("%w, or the user's permissions omit it or one of its partitions", err)
			}
			if len(partitions) == 0 {
				return err
			}
			r.Partitions = partitions
			r.super = true
			found, err = conn.topology(ctx, partitions[0])
		}
		if err == nil {
			c.cfg.book.enter(ctx, conn, found)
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
	switch {
	case !r.super:
		return r.Partitions, nil
	case key == "":
		return nil, fmt.Errorf("%w: a super stream needs Message.RoutingKey", ErrNoRoute)
	}
	streams, err = r.Route(key, func() (bound []string, err error) {
		err = c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) error {
			bound, err = conn.Route(ctx, r.Name, key)
			return err
		})
		return bound, err
	})
	if err == nil && len(streams) == 0 {
		err = fmt.Errorf("%w: none is bound to the key %q", ErrNoRoute, key)
	}
	return streams, err
}
