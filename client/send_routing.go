package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/client/router"
	"github.com/millrace/millrace/wire"
)

// ErrNoRoute means that a message for a super stream has no routing key, or one that no partition is bound to.
var ErrNoRoute = errors.New("no partition for the message")

// routes holds the streams behind a name: a stream itself, or the partitions of a super stream.
type routes struct {
	router.Router
	super   bool
	checked time.Time // guarded by Client.mu
}

func (c *Client) streamRoutes(name string) *routes {
	return &routes{Router: router.Router{Name: name, Partitions: []string{name}, Strategy: c.options.Routing}, checked: time.Now()}
}

// lookUp asks a broker what a name stands for. A stream hides a super stream of the same name.
func (c *Client) lookUp(ctx context.Context, name string) (r *routes, err error) {
	if c.streamsOnly {
		return c.streamRoutes(name), nil
	}
	err = c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) error {
		r = c.streamRoutes(name)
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
	var age time.Duration
	if r != nil && r.super && !c.closed {
		if age = time.Since(r.checked); age >= discoverEvery {
			r.checked = time.Now()
		}
	}
	wasIdle := age >= discoverEvery*3/2
	if age >= discoverEvery && !wasIdle { // a busy publisher must not wait
		c.running.Go(func() { c.refresh(c.life, r, discoverEvery) })
	}
	c.mu.Unlock()
	if wasIdle {
		return c.refresh(ctx, r, discoverTimeout), nil
	}
	if r != nil {
		return r, nil
	}
	found, err := c.lookUp(ctx, name)
	if err == nil {
		c.cacheRoutes(found)
	}
	return found, err
}

func (c *Client) cacheRoutes(r *routes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.routes[r.Name] = r
}

// refresh replaces the routes if the super stream's partitions have changed.
func (c *Client) refresh(ctx context.Context, old *routes, timeout time.Duration) *routes {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	found, err := c.lookUp(ctx, old.Name)
	if err != nil || !found.super || slices.Equal(found.Partitions, old.Partitions) {
		return old
	}
	c.cacheRoutes(found)
	return found
}

// pinnedRoutes are the routes of a super stream's messages that have a PublishingID.
type pinnedRoutes struct {
	*routes
	compared *routes // the last result of routesOf that had all these partitions
}

// routesForIDs is routesOf for messages with a PublishingID. It ignores added partitions, because each partition
// deduplicates by itself: a resend that hashes to another one would be stored twice, or dropped. It does follow a
// removal, because new consumers don't read that partition.
func (c *Client) routesForIDs(ctx context.Context, name string) (*routes, error) {
	current, err := c.routesOf(ctx, name)
	if err != nil || !current.super || !current.Hashes() {
		return current, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	pinned, known := c.pinned[name]
	if pinned.compared != current {
		if !known || !containsAll(current.Partitions, pinned.Partitions) {
			pinned.routes = current
		}
		pinned.compared = current
		c.pinned[name] = pinned
	}
	return pinned.routes, nil
}

// forgetRoutes follows the failure of a stream's outbox. Pinned routes stay unless the stream is gone. It needs mu.
func (c *Client) forgetRoutes(stream string, failure error) {
	clear(c.routes)
	if errors.Is(failure, ErrStreamReplaced) || Code(failure) == wire.CodeStreamDoesNotExist {
		maps.DeleteFunc(c.pinned, func(_ string, p pinnedRoutes) bool { return slices.Contains(p.Partitions, stream) })
	}
}

func containsAll(list, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(name string) bool { return !slices.Contains(list, name) })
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
