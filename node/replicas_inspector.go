package node

import (
	"context"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// inspector is the cluster's Inspector. It waits for the HTTP API, which opens after the cluster.
type inspector struct {
	opened  chan struct{} // closed when streams is set
	streams *admin.Streams
}

func (i *inspector) open(streams *admin.Streams) {
	i.streams = streams
	close(i.opened)
}

func (i *inspector) Inspect(ctx context.Context, streams []*catalog.Stream) []catalog.Findings {
	select {
	case <-i.opened:
		return i.streams.Inspect(ctx, streams)
	case <-ctx.Done():
		return make([]catalog.Findings, len(streams)) // callers check ctx
	}
}

func (i *inspector) Verify(ctx context.Context, stream *catalog.Stream, node protocol.NodeID) error {
	select {
	case <-i.opened:
		return i.streams.Verify(ctx, stream, node)
	case <-ctx.Done():
		return ctx.Err()
	}
}
