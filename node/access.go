package node

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
)

// These are metadata's methods by which operators change users, permissions and virtual hosts.

func (m metadata) CreateVHost(ctx context.Context, user, name string) error {
	return answered(m.Cluster.CreateVHost(ctx, user, name))
}

func (m metadata) DeleteVHost(ctx context.Context, name string) error {
	return answered(m.Cluster.DeleteVHost(ctx, name))
}

func (m metadata) CreateUser(ctx context.Context, name string, secret admin.Secret, tags []string) error {
	if _, exists := m.View().User(name); exists {
		return fmt.Errorf("%w: %q", catalog.ErrUserExists, name) // before the work of a hash
	}
	hash, err := secret.Stored()
	if err != nil {
		return err
	}
	return answered(m.Cluster.CreateUser(ctx, catalog.User{Name: name, Hash: hash, Tags: tags}))
}

func (m metadata) SetPassword(ctx context.Context, name string, secret admin.Secret) error {
	if _, exists := m.View().User(name); !exists {
		return fmt.Errorf("%w: %q", catalog.ErrUserMissing, name)
	}
	hash, err := secret.Stored()
	if err != nil {
		return err
	}
	return answered(m.ChangeUser(ctx, name, &hash, nil))
}

func (m metadata) SetTags(ctx context.Context, name string, tags []string) error {
	return answered(m.ChangeUser(ctx, name, nil, &tags))
}

func (m metadata) DeleteUser(ctx context.Context, name string) error {
	return answered(m.Cluster.DeleteUser(ctx, name))
}

func (m metadata) SetPermission(ctx context.Context, p admin.Permission) error {
	return answered(m.Cluster.SetPermission(ctx, catalog.SetPermission{
		VHost: p.VHost, User: p.User, Configure: p.Configure, Write: p.Write, Read: p.Read,
	}))
}

func (m metadata) ClearPermission(ctx context.Context, vhost, user string) error {
	return answered(m.Cluster.ClearPermission(ctx, vhost, user))
}

func (m metadata) LimitVHost(ctx context.Context, name string, limits []catalog.Limit) error {
	return answered(m.Cluster.LimitVHost(ctx, name, limits))
}

func (m metadata) LimitUser(ctx context.Context, name string, limits []catalog.Limit) error {
	return answered(m.Cluster.LimitUser(ctx, name, limits))
}
