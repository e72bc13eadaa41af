//go:build cases

package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The group's coordinator is drained, and then stopped, under a producer and a member.
func TestDrain_losesAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	const topic, partitions = "orders", 3
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	c := dial(t, cluster.Nodes[0])
	c.create(topic, partitions)
	rig.Eventually(t, "each node has its Kafka address", func() bool { return len(c.ask(metadata()).(*kmsg.MetadataResponse).Brokers) == 3 })
	cluster.Nodes[0].Run(t, "check", "advertised").Want(0, "reached the Kafka address of 3 nodes")
	findCoordinator := &kmsg.FindCoordinatorRequest{CoordinatorKey: "billing"}
	coordinator := c.want(0, findCoordinator).(*kmsg.FindCoordinatorResponse)
	drained := cluster.Nodes[slices.IndexFunc(cluster.Nodes, func(n *harness.Node) bool {
		return strings.HasSuffix(n.Kafka, fmt.Sprint(":", coordinator.Port))
	})]

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	var stops atomic.Bool
	var sent, read atomic.Int64
	eager := kgo.MetadataMinAge(50 * time.Millisecond) // by default, a young client waits 5 s to look for a new leader
	producer := franz(t, drained.Kafka, eager, kgo.DefaultProduceTopic(topic))
	produced := make(chan struct{})
	clients.Go(func() {
		defer close(produced)
		for round := 0; !stops.Load() && ctx.Err() == nil; round++ {
			var records []*kgo.Record
			for p := range int32(partitions) {
				records = append(records, &kgo.Record{Partition: p, Value: []byte(strconv.Itoa(round))})
			}
			if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
				t.Errorf("round %d: %v", round, err)
				return
			}
			sent.Add(partitions)
		}
	})
	member := franz(t, drained.Kafka, eager, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
	clients.Go(func() {
		var next [partitions]int
		for ctx.Err() == nil {
			for _, r := range member.PollFetches(ctx).Records() {
				if got := string(r.Value); got != strconv.Itoa(next[r.Partition]) {
					t.Errorf("K3: partition %d gives record %s, want %d", r.Partition, got, next[r.Partition])
					cancel()
				}
				next[r.Partition]++
				read.Add(1)
			}
			_ = member.CommitUncommittedOffsets(ctx) // a failure shows as a repeated record, if it matters
			member.AllowRebalance()
		}
	})
	flows := func() {
		t.Helper()
		goal := sent.Load() + 10*partitions
		rig.Eventually(t, "the member reads new records", func() bool { return read.Load() >= goal || t.Failed() })
	}

	flows()
	run(t, drained, "node drain "+drained.Name)
	for _, n := range cluster.Nodes {
		c := dial(t, n)
		rig.Eventually(t, n.Name+" sends no client to the drained node", func() bool {
			a := c.want(0, metadata(topic)).(*kmsg.MetadataResponse)
			leads := slices.ContainsFunc(a.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == coordinator.NodeID })
			return !leads && c.want(0, findCoordinator).(*kmsg.FindCoordinatorResponse).NodeID != coordinator.NodeID
		})
	}
	flows()
	drained.Stop()
	flows()
	stops.Store(true)
	<-produced
	rig.Eventually(t, "the member has read all records", func() bool { return read.Load() == sent.Load() || t.Failed() })
}
