package broker

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// Any goroutine may call the methods in this file.

// MayStay reports whether the user still exists, and may still use the connection's virtual host.
func (c *Client) MayStay() bool { return c.mayEnter(c.vhost) }

func (c *Client) mayEnter(vhost string) bool {
	return c.login.Identity().MayEnter(c.Directory().View(), vhost)
}

// May reports whether the user has a permission on a stream or an exchange.
func (c *Client) May(action catalog.Action, name string) bool {
	return c.login.Identity().Allowed(c.Directory().View(), c.vhost, action, name)
}

// MaySee reports whether the user may read or write a stream or an exchange, and so learn that it exists.
func (c *Client) MaySee(name string) bool {
	return c.May(catalog.Read, name) || c.May(catalog.Write, name)
}

// MayOwn reports whether the user may create or delete a super stream.
func (c *Client) MayOwn(name string, partitions []string) bool {
	isForbidden := func(partition string) bool {
		return !c.May(catalog.Configure, partition) || !c.May(catalog.Write, partition)
	}
	return c.May(catalog.Configure, name) && c.May(catalog.Read, name) && !slices.ContainsFunc(partitions, isForbidden)
}
