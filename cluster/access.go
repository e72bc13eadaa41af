package cluster

import (
	"context"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
)

// CreateVHost creates a virtual host. If the user exists, it gets all permissions there.
func (c *Cluster) CreateVHost(ctx context.Context, user, name string) error {
	return c.define(ctx, &catalog.CreateVHost{Name: name, Owner: user})
}

// DeleteVHost deletes a virtual host with all its streams. ForGood also purges the streams that
// were deleted from it earlier.
func (c *Cluster) DeleteVHost(ctx context.Context, name string, f Finality) error {
	deletion := &catalog.DeleteVHost{Name: name, KeepMillis: f.keepMillis(c)}
	if f != ForGood {
		return c.delete(ctx, deletion, f)
	}
	if err := c.Current(ctx); err != nil {
		return err
	}
	// Purge first, so that an interrupted call can be repeated. The second purge takes the
	// streams that were deleted in between.
	if v, exists := c.View().VHost(name); exists && !v.Metadata.Protected {
		if err := c.purgeIn(ctx, name); err != nil {
			return err
		}
	}
	if err := c.delete(ctx, deletion, f); err != nil {
		return err
	}
	return c.purgeIn(ctx, name)
}

// purgeIn purges the deleted streams of a virtual host.
func (c *Cluster) purgeIn(ctx context.Context, vhost string) error {
	purge := &catalog.ExpireDeleted{}
	for _, d := range c.View().DeletedStreams() {
		if d.Stream.VHost == vhost {
			purge.Streams = append(purge.Streams, catalog.Expiry{Deletion: d.Deletion()})
		}
	}
	if len(purge.Streams) == 0 {
		return nil
	}
	_, err := c.Propose(ctx, purge) // it refuses only streams that are no longer kept
	return err
}

// LimitVHost changes the given limits of a virtual host. A negative value removes the limit.
func (c *Cluster) LimitVHost(ctx context.Context, name string, limits []catalog.Limit) error {
	return c.define(ctx, &catalog.LimitVHost{Name: name, Limits: limits})
}

// LimitUser changes the given limits of a user. A negative value removes the limit.
func (c *Cluster) LimitUser(ctx context.Context, name string, limits []catalog.Limit) error {
	return c.define(ctx, &catalog.LimitUser{Name: name, Limits: limits})
}

// CreateUser creates a user, and fails if it exists.
func (c *Cluster) CreateUser(ctx context.Context, user catalog.User) error {
	if err := password.Check(user.Hash); err != nil {
		return err
	}
	return c.define(ctx, &catalog.PutUser{Name: user.Name, Hash: user.Hash, Tags: user.Tags, New: true})
}

// ChangeUser replaces a user's hash, tags or both. nil keeps the current value.
func (c *Cluster) ChangeUser(ctx context.Context, name string, hash *string, tags *[]string) error {
	if hash != nil {
		if err := password.Check(*hash); err != nil {
			return err
		}
	}
	return c.define(ctx, &catalog.ChangeUser{Name: name, Hash: hash, Tags: tags})
}

// DeleteUser deletes a user and its permissions.
func (c *Cluster) DeleteUser(ctx context.Context, name string) error {
	return c.define(ctx, &catalog.DeleteUser{Name: name})
}

// SetPermission sets what a user may do in a virtual host.
func (c *Cluster) SetPermission(ctx context.Context, p catalog.SetPermission) error {
	return c.define(ctx, &p)
}

// ClearPermission removes a user's access to a virtual host.
func (c *Cluster) ClearPermission(ctx context.Context, vhost, user string) error {
	return c.define(ctx, &catalog.ClearPermission{VHost: vhost, User: user})
}
