package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

const (
	forgetPublishersPath = "/peer/forget-publishers"
	publisherBudgetEvery = 250 * time.Millisecond
	// publishersKeptMin is how many publishers every stream may remember, whatever the other streams do.
	publishersKeptMin = 64
	// forgetAtOnce bounds the streams of one round, because each writes a snapshot.
	forgetAtOnce = 100
)

// PublisherBudget bounds the memory that publisher names take on this node, over all its replicas.
// Replicas must agree on the names, so the node asks the streams' leaders to forget some.
type PublisherBudget struct {
	view  func() *catalog.State
	peers *Peers
	local *LocalReplicas
}

// forgetRequest names the size to shrink to, so a follower that lags can repeat it without harm.
type forgetRequest struct {
	Stream chunk.Incarnation `json:"stream"`
	Keep   int               `json:"keep"`
	Kafka  bool              `json:"kafka,omitempty"` // forget Kafka's producers, and not stream publishers
}

// publisherTable describes the stream publishers, or the Kafka producers, that one replica remembers.
type publisherTable struct {
	stream chunk.Incarnation
	names  int
	bytes  int64
	kafka  bool
}

// route makes this node's replicas forget idle publishers. It is for peers only.
func (b *PublisherBudget) route() Route {
	return NewRoute("POST", forgetPublishersPath, Administrator, func(r *Request) (any, error) {
		var requests []forgetRequest
		if err := r.ReadJSON(&requests); err != nil {
			return nil, err
		}
		for _, q := range requests {
			switch replica, ok := b.local.Running.Replica(q.Stream); {
			case !ok:
			case q.Kafka:
				replica.ForgetIdleKafkaProducers(max(q.Keep, publishersKeptMin))
			default:
				replica.ForgetIdlePublishers(max(q.Keep, publishersKeptMin))
			}
		}
		return nil, nil
	})
}

// Enforce keeps the names within budget, in bytes, until ctx ends. A budget of 0 means no limit.
func (b *PublisherBudget) Enforce(ctx context.Context, budget func() int64) {
	var freed int64 // bytes freed up to the last count, so growth-freed is an upper bound on the memory
	for wait.Sleep(ctx, publisherBudgetEvery) {
		most := budget()
		growth := b.local.Running.PublisherMemoryGrowth()
		if most == 0 || growth-freed <= most {
			continue
		}
		var usage publisherUsage
		b.local.Running.EachReplica(func(r *replication.Replica) { usage.add(r.Incarnation(), r.TrackingStats()) })
		freed = growth - usage.bytes
		b.send(ctx, usage.shrinkTo(most))
	}
}

// publisherUsage has the tables that may shrink, and the memory of all.
type publisherUsage struct {
	tables, kafkaTables []publisherTable
	bytes               int64
	kafkaBytes          int64 // a part of bytes
}

func (u *publisherUsage) add(stream chunk.Incarnation, stats tracking.Stats) {
	u.bytes += stats.PublisherMemory
	u.kafkaBytes += stats.KafkaMemory
	if names := max(stats.Publishers, stats.Owners); names >= 2*publishersKeptMin {
		u.tables = append(u.tables, publisherTable{stream: stream, names: names, bytes: stats.PublisherMemory - stats.KafkaMemory})
	}
	if stats.KafkaProducers >= 2*publishersKeptMin {
		u.kafkaTables = append(u.kafkaTables, publisherTable{stream: stream, names: stats.KafkaProducers, bytes: stats.KafkaMemory, kafka: true})
	}
}

// shrinkTo lets Kafka's producers have what the stream publishers leave of a budget. Stream publishers are forgotten
// only if they exceed it by themselves, so no number of Kafka's producers can cost them a sequence.
func (u *publisherUsage) shrinkTo(budget int64) []forgetRequest {
	return slices.Concat(halveLargest(u.kafkaTables, u.bytes-budget), halveLargest(u.tables, u.bytes-u.kafkaBytes-budget))
}

// halveLargest chooses tables until their older halves make up for the excess.
func halveLargest(tables []publisherTable, excess int64) (requests []forgetRequest) {
	slices.SortFunc(tables, func(x, y publisherTable) int { return cmp.Compare(y.bytes, x.bytes) })
	for _, table := range tables {
		if excess <= 0 || len(requests) == forgetAtOnce {
			break
		}
		requests = append(requests, forgetRequest{Stream: table.stream, Keep: table.names / 2, Kafka: table.kafka})
		excess -= table.bytes / 2
	}
	return requests
}

// send ignores failures, because the next round asks again.
func (b *PublisherBudget) send(ctx context.Context, requests []forgetRequest) {
	byLeader := map[string][]forgetRequest{}
	for _, q := range requests {
		stream, ok := b.view().Incarnation(q.Stream)
		if !ok || !stream.Led() {
			continue
		}
		leader := string(stream.Leader.Node)
		byLeader[leader] = append(byLeader[leader], q)
	}
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	inParallel(slices.Collect(maps.Keys(byLeader)), func(node string) (any, error) {
		return Post[any](ctx, b.peers, node, forgetPublishersPath, "", byLeader[node])
	})
}
