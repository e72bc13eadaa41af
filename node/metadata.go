package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// deferredCluster queues calls to the cluster until it is open. Replicas start first and
// may already have something to report. tell never waits for the cluster to open.
type deferredCluster struct {
	mu      sync.Mutex // guards all below
	cluster *cluster.Cluster
	waiting []func(*cluster.Cluster)
}

func (d *deferredCluster) tell(call func(*cluster.Cluster)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cluster == nil {
		d.waiting = append(d.waiting, call)
		return
	}
	call(d.cluster)
}

// opened returns the cluster, or nil before it is open.
func (d *deferredCluster) opened() *cluster.Cluster {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cluster
}

func (d *deferredCluster) open(c *cluster.Cluster) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cluster = c
	for _, call := range d.waiting {
		call(c)
	}
	d.waiting = nil
}

// directory implements broker.Directory.
type directory struct{ *cluster.Cluster }

func (d directory) CreateStream(ctx context.Context, q broker.CreateStream) error {
	return markRetriable(d.Cluster.CreateStream(ctx, cluster.CreateStream{VHost: q.VHost, Name: q.Name, Arguments: q.Arguments, Creator: q.Creator}))
}

func (d directory) DeleteStream(ctx context.Context, vhost, name string, now bool) error {
	return markRetriable(d.Cluster.DeleteStream(ctx, vhost, name, cluster.Finality(now)))
}

func (d directory) CreateSuperStream(ctx context.Context, q broker.CreateSuperStream) error {
	return markRetriable(d.Cluster.CreateSuperStream(ctx, cluster.NewSuperStream{
		VHost: q.VHost, Name: q.Name, Partitions: q.Partitions, Arguments: q.Arguments, Creator: q.Creator, Kafka: q.Kafka, Packing: q.Packing,
	}))
}

func (d directory) DeleteSuperStream(ctx context.Context, vhost, name string, now bool) error {
	return markRetriable(d.Cluster.DeleteSuperStream(ctx, vhost, name, cluster.Finality(now)))
}

func (d directory) Change(ctx context.Context, command catalog.Body) error {
	result, err := d.Propose(ctx, command)
	if err != nil {
		return markRetriable(err)
	}
	return result.Err()
}

func (d directory) Up(node string) bool { return d.Cluster.Up(protocol.NodeID(node)) }

// markRetriable wraps the errors after which a client may retry in broker.ErrMetadata.
func markRetriable(err error) error {
	for _, temporary := range []error{cluster.ErrUnavailable, cluster.ErrNoLeader, cluster.ErrStopped} {
		if errors.Is(err, temporary) {
			return fmt.Errorf("%w: %w", broker.ErrMetadata, err)
		}
	}
	return err
}
