package cluster

import (
	"context"

	"github.com/millrace/millrace/cluster/gossip"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/cluster/password"
	"github.com/millrace/millrace/replication/protocol"
)

// These names have moved to the packages password and membership. They stay until their
// callers have followed.

const GuestHash = password.GuestHash

var (
	HashPassword, ImportHash, CheckHash = password.Hash, password.Import, password.Check
	NewProver, ErrBadHash               = password.NewProver, password.ErrBadHash
	PlanRecovery, Recover               = membership.PlanRecovery, membership.Recover
)

type (
	Recovery = membership.Recovery
	Overview = membership.Overview
	Member   = membership.Member
	Gossip   = gossip.Config
)

func (c *Cluster) Overview(ctx context.Context) Overview { return c.members.Overview(ctx) }
func (c *Cluster) Removed() bool                         { return c.members.Removed() }
func (c *Cluster) NoMajority() string                    { return c.members.NoMajority() }
func (c *Cluster) Transfer(ctx context.Context, n protocol.NodeID) error {
	return c.members.Transfer(ctx, n)
}
func (c *Cluster) Remove(ctx context.Context, n protocol.NodeID) error {
	return c.members.Remove(ctx, n)
}
func (c *Cluster) Drain(ctx context.Context, n protocol.NodeID, on bool) error {
	return c.members.Drain(ctx, n, on)
}
func (c *Cluster) Meet(ctx context.Context, addr string) (protocol.NodeID, error) {
	return c.members.Meet(ctx, addr)
}
