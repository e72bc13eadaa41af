package broker

import (
	"context"
	"errors"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// Directory is the cluster's metadata: which streams exist, where they are, and who may use them.
// Package node implements it. The methods that create and delete return the catalog's errors, or ErrMetadata.
type Directory interface {
	route.Catalog
	// Subscribe calls notify with all changes, in order, once View shows them. notify must not block.
	Subscribe(notify func([]catalog.Change)) (cancel func())
	CreateStream(ctx context.Context, request CreateStream) error
	// DeleteStream deletes a stream. With now, it can't be undeleted.
	DeleteStream(ctx context.Context, vhost, name string, now bool) error
	// CreateSuperStream creates a super stream with all its partitions, or nothing.
	CreateSuperStream(ctx context.Context, request CreateSuperStream) error
	// DeleteSuperStream deletes a super stream and its partitions.
	DeleteSuperStream(ctx context.Context, vhost, name string, now bool) error
	// Change applies a command that creates or deletes no stream, such as one for an exchange.
	Change(ctx context.Context, command catalog.Body) error
	// ChangeGroups reports that single active consumers on this node join their group, leave it or
	// have stopped reading. It does not block, and changes take effect in the order of the calls. It
	// calls answered for each change once View shows it, from any goroutine and with no lock held. The
	// error is the catalog's refusal, or says that the outcome of a join is unknown. Every change
	// except a join is retried until the metadata answers or the node stops.
	ChangeGroups(changes []catalog.GroupChange, answered func(change int, err error))
	// Current waits until View shows everything that was decided before the call.
	Current(ctx context.Context) error
	// CatchUp is Current without a write. It asks a quorum of the metadata's voters in place of their leader.
	CatchUp(ctx context.Context) error
}

// ErrMetadata is returned by a Directory if the metadata could not be changed in time, or the
// outcome is unknown. Retrying is safe.
var ErrMetadata = errors.New("the cluster's metadata can't be changed now")

// CreateStream is a client's request for a new stream.
type CreateStream struct {
	VHost     string
	Name      string
	Arguments catalog.Arguments
	Creator   string // user name
}

// CreateSuperStream is a client's request for a new super stream. All partitions get the same arguments.
type CreateSuperStream struct {
	VHost      string
	Name       string
	Partitions []catalog.Partition
	Arguments  catalog.Arguments
	Creator    string               // user name
	Kafka      catalog.KafkaConfigs // the topic's configs, if the Kafka port creates it
	Packing    *catalog.Packing     // likewise
}

// ReplicasOf returns the replicas of a node.
func ReplicasOf(node *replication.Node) route.Replicas { return nodeReplicas{node} }

type nodeReplicas struct{ *replication.Node }

func (n nodeReplicas) Replica(stream chunk.Incarnation) (route.Replica, bool) {
	replica, ok := n.Node.Replica(stream)
	return replica, ok
}
