package cluster

import (
	"context"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/catalog"
)

// A client may use a definition through any node as soon as it has the answer. So a change of
// definitions returns only when every node shows it; see metaraft.Raft.Propagate.

// changesDefinitions is false for elections, placement and consumer groups, which must not wait for a dead node.
func changesDefinitions(body catalog.Body) bool {
	switch body.(type) {
	case *catalog.CreateVHost, *catalog.UpdateVHostMetadata, *catalog.LimitVHost, *catalog.DeleteVHost,
		*catalog.PutUser, *catalog.ChangeUser, *catalog.ChangeScramKeys, *catalog.LimitUser, *catalog.DeleteUser,
		*catalog.SetPermission, *catalog.ClearPermission, *catalog.SetTopicPermission, *catalog.ClearTopicPermissions,
		*catalog.DeclareExchange, *catalog.DeleteExchange, *catalog.Bind, *catalog.Unbind,
		*catalog.CreateSuperStream, *catalog.DeleteSuperStream, *catalog.BindPartition, *catalog.BindPartitions, *catalog.UnbindPartition,
		*catalog.DeleteStreams, *catalog.UndeleteStreams, *catalog.RenameStream,
		*catalog.SetRetention, *catalog.ChangePolicies, *catalog.SetKafkaConfigs, *catalog.DeleteKafkaRecords,
		*catalog.StartCleaning, *catalog.RaiseStarts, *catalog.DeleteOrphans, *catalog.RecordSourceVHosts, *catalog.SwitchVHosts, *catalog.PromoteVHost:
		return true
	}
	return false
}

// define applies a command that changes definitions.
func (c *Cluster) define(ctx context.Context, body catalog.Body) error {
	return c.propagateUnless(ctx, c.raft.Do(ctx, body))
}

// propagateUnless waits for the other nodes, unless the change has failed. It returns that failure.
func (c *Cluster) propagateUnless(ctx context.Context, failure error) error {
	if failure != nil {
		return failure
	}
	if changed, inBulk := ctx.Value(bulkKey{}).(*atomic.Bool); inBulk {
		changed.Store(true)
	} else {
		c.raft.Propagate(ctx)
	}
	return nil
}

type bulkKey struct{}

// InBulk runs many changes of definitions, and waits for the other nodes once at the end.
func (c *Cluster) InBulk(ctx context.Context, changes func(context.Context) error) error {
	var changed atomic.Bool
	err := changes(context.WithValue(ctx, bulkKey{}, &changed))
	if changed.Load() {
		c.raft.Propagate(ctx)
	}
	return err
}

// AnnounceStop lets changes stop waiting for this node. Call it once the node serves no more requests.
func (c *Cluster) AnnounceStop(ctx context.Context) { c.raft.AnnounceStop(ctx) }
