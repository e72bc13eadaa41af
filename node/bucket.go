package node

import (
	"context"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/history"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// openBucket makes no request, so a node starts without its bucket. A node without bucket.url gets a
// history too. Its readers then fail where they would otherwise skip messages.
func (n *Node) openBucket(context.Context) (err error) {
	if n.objects, err = bucket.Open(&n.config.Bucket); err != nil {
		return err
	}
	n.storage.history = bucket.NewHistory(n.tasks.ctx, history.Config{
		Stream: func(i chunk.Incarnation) *catalog.Stream { return n.storage.hosting.Known(i) },
		Bucket: func() *catalog.Bucket {
			if meta := n.startup.cluster.Load(); meta != nil {
				return meta.View().Bucket()
			}
			return nil
		},
		CatchUp: func(ctx context.Context) error {
			if meta := n.startup.cluster.Load(); meta != nil {
				return meta.Current(ctx)
			}
			return cluster.ErrUnavailable
		},
		HoldsLease: func() bool {
			b := n.startup.bucket.Load()
			return b != nil && b.HoldsLease()
		},
		Expiring: func(s *catalog.Stream) bool {
			b := n.startup.bucket.Load()
			return b == nil || b.Expiring(s)
		},
		Warn: n.log.Named("bucket").Warn,
	}, n.objects, n.limits.bucket)
	return nil
}

// saveBeforeDeletion does nothing while the node starts.
func (n *Node) saveBeforeDeletion(ctx context.Context, streams []*catalog.Stream, f cluster.Finality) error {
	if b := n.startup.bucket.Load(); b != nil {
		return b.SaveFirst(ctx, streams, f)
	}
	return nil
}
