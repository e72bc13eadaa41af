//go:build cases

package kafka

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestTopics_names(t *testing.T) {
	n, c := start(t)
	stream := rig.Dial(t, n)
	c.create("orders", 3)
	c.create("both", 1)
	c.create("twice", 2)
	c.create("holed", 3)
	harness.Must(t, stream.CreateSuperStream(bounded(t), "sales", []string{"sales-eu", "sales-us"}, []string{"eu", "us"}, nil))
	for _, name := range []string{"single", "both", "namesake", "orders-7", "not legal"} {
		harness.Must(t, stream.Create(bounded(t), name, nil))
	}
	for _, line := range []string{
		"exchange create namesake --type direct", "exchange bind namesake namesake --binding-key k --yes",
		"exchange create alias --type direct", "exchange bind alias single --binding-key 0 --yes",
		"exchange bind twice twice-0 --binding-key 2 --yes",
	} {
		run(t, n, line)
	}
	harness.Must(t, stream.Delete(bounded(t), "holed-1"))
	for _, row := range []struct {
		topic             string
		partitions        int
		toRead, toProduce int16
	}{
		{topic: "both", toRead: 17, toProduce: 17},
		{topic: "twice", toRead: 17, toProduce: 17},
		{topic: "holed", toRead: 17, toProduce: 17},
		{topic: "orders-2", toRead: 17, toProduce: 17},
		{topic: "orders", partitions: 3},
		{topic: "orders-7", partitions: 1},
		{topic: "single", partitions: 1},
		{topic: "namesake", partitions: 1},
		{topic: "sales-eu", partitions: 1},
		{topic: "sales", partitions: 2, toProduce: 17},
	} {
		t.Run(row.topic, func(t *testing.T) {
			c := dial(t, n)
			same(t, "partitions", len(c.want(row.toRead, autoCreate(row.topic)).(*kmsg.MetadataResponse).Topics[0].Partitions), row.partitions)
			c.want(row.toProduce, produce(row.topic, batch(row.topic)))
			c.want(row.toRead, fetch(row.topic, 0))
		})
	}
	awaitLog(t, n, "both a stream and a super stream")
	c.wantLog("sales", 0, "0:sales-eu")
	c.want(17, deleteTopic("orders-2"))
	c.want(17, deleteTopic("sales-eu"))
	c.want(17, deleteTopic("alias"))
	harness.Must(t, stream.DeleteSuperStream(bounded(t), "twice"))
	harness.Must(t, stream.DeleteSuperStream(bounded(t), "holed"))
	same(t, "topics", c.topics(), "namesake orders orders-7 sales single")
}

func TestTopics_refusedCreationsLeaveNothing(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.create("super-1", 1)
	run(t, n, "stream create single-1")
	harness.Must(t, n.Call("PUT", "/api/v1/vhosts/%2F/limits", admin.Limits{"max-queues": 6}, nil))
	refused := func(code int16, why string, q *kmsg.CreateTopicsRequest) {
		t.Helper()
		for _, q.ValidateOnly = range []bool{true, false} {
			says(t, c.want(code, q).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage, why)
		}
	}
	refused(36, "orders", createTopic("orders", 1))
	refused(36, "single-1", createTopic("single-1", 1))
	refused(17, "single-1", createTopic("single", 2))
	refused(17, "super-1", createTopic("super", 2))
	refused(17, "partition", createTopic("orders-0", 1))
	for _, name := range []string{"", "..", "a b", "amq.x", strings.Repeat("n", 250)} {
		refused(17, "", createTopic(name, 1))
	}
	refused(37, "partitions", createTopic("new", 0))
	refused(37, "partitions", createTopic("new", math.MaxInt32))
	refused(44, "6", createTopic("new", 4))
	for _, config := range []string{"cleanup.policy=purge", "min.insync.replicas=2", "retention.ms=soon", "retention.ms=-2", "segment.bytes=x", "compression.type=brotli"} {
		refused(40, config, createTopic("new", 1, config))
	}
	q := createTopic("new", 1)
	q.Topics[0].ReplicationFactor = 3
	refused(38, "nodes", q)
	q = createTopic("new", -1)
	q.Topics[0].ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}
	refused(39, "replicas", q)
	q = createTopic("new", 3)
	q.ValidateOnly = true
	c.want(0, q)
	same(t, "topics", c.topics(), "orders single-1 super-1")
}

func TestTopics_configs(t *testing.T) {
	n, c := start(t)
	c.create("all", 2, "retention.ms=3600000", "retention.bytes=5000000", "segment.bytes=1000000", "cleanup.policy=delete", "min.insync.replicas=1")
	arguments := describe(t, n, "all-1").Arguments
	for name, want := range map[string]string{"max-age": "3600s", "max-length-bytes": "5000000", "stream-max-segment-size-bytes": "1000000"} {
		same(t, name, arguments[name], want)
	}
	same(t, "configs", c.configs(describeConfigs("all", "retention.bytes", "segment.bytes")), "retention.bytes=5000000* segment.bytes=1000000*")

	c.create("aged", 1, "retention.ms=60000")
	same(t, "the configs asked for", c.configs(describeConfigs("aged", "retention.ms", "unknown")), "retention.ms=60000*")
	same(t, "configs that are set on the topic", strings.Count(c.configs(describeConfigs("aged")), "*"), 1)
	policy := map[string]any{"pattern": "^aged", "definition": map[string]any{"max-length-bytes": 9_000_000_000}}
	harness.Must(t, n.Call("PUT", n.Management+"/api/policies/%2F/size", policy, nil))
	says(t, new(c.configs(describeConfigs("aged"))), "retention.bytes=9000000000")

	q := describeConfigs(fmt.Sprint(c.ask(metadata()).(*kmsg.MetadataResponse).Brokers[0].NodeID))
	q.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
	says(t, new(c.configs(q)), "auto.create.topics.enable=true")
}

func TestTopics_theLastValueOfAConfigCounts(t *testing.T) {
	_, c := start(t)
	c.create("orders", 1, "retention.ms=60000", "retention.bytes=many", "retention.ms=-1", "retention.bytes=-1")
	same(t, "the limits", c.configs(describeConfigs("orders", "retention.bytes", "retention.ms")), "retention.bytes=-1* retention.ms=-1*")
}

func TestTopics_autoCreationAndDeletion(t *testing.T) {
	n, c := start(t)
	c.want(3, metadata("orders"))
	c.want(3, deleteTopic("orders"))
	c.want(17, autoCreate("not legal"))
	same(t, "topics", c.topics(), "")
	together(t, 4, func(t *testing.T, _ int) { dial(t, n).want(0, autoCreate("orders")) })
	partitions, err := rig.Dial(t, n).Partitions(bounded(t), "orders")
	harness.Must(t, err)
	same(t, "partitions", fmt.Sprint(partitions), "[orders-0]")

	run(t, n, "stream create single")
	for topic, kind := range map[string]string{"orders": "super", "single": "stream"} {
		c.store(topic, "a")
		c.wantLog(topic, 0, "0:a")
		c.want(0, deleteTopic(topic))
		c.want(3, metadata(topic))
		run(t, n, kind+" undelete "+topic)
		c.await(0, produce(topic, batch("b")))
		c.await(0, fetch(topic, 1))
		c.wantLog(topic, 0, "0:a 1:b")
	}
}

// librdkafka joins no group while one of its topics is invalid, and repeats its Metadata request without a pause.
func TestTopics_anInvalidOneIsReportedWithoutAGroup(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	run(t, n, "stream delete orders-0 --yes")
	const asks = 3
	begin := time.Now()
	for range asks {
		c.want(17, metadata("orders"))
	}
	same(t, "the answers are paced", time.Since(begin) >= asks*100*time.Millisecond, true)
	remedy := rig.AwaitProblem(t, n, "topic_invalid")
	n.Run(t, "status").Want(0, `not in the order`)
	same(t, "check lag warns without a group", strings.Contains(n.Run(t, "check", "lag").Out, "not valid topics"), false)
	remedy.Run("stream undelete orders-0", "orders-0")
	remedy.Ends()
}

// Terraform's provider replaces a topic whose replication factor differs from its file, unless both calls are announced.
func TestTopics_refuseAReassignment(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	c.store("orders", "a")
	for _, key := range []kmsg.Key{kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments} {
		_, announced := c.announced()[key]
		same(t, key.Name()+" is announced", announced, true)
	}
	a := c.want(38, reassign("orders", 2)).(*kmsg.AlterPartitionAssignmentsResponse)
	says(t, a.ErrorMessage, "declare the replication factor that the topic has")
	same(t, "the refused partitions", len(a.Topics[0].Partitions), 2)
	for i, p := range a.Topics[0].Partitions {
		same(t, "the partition", p.Partition, int32(i))
		same(t, "its code", p.ErrorCode, 38)
	}
	awaitLog(t, n, "reassigns no partition")
	same(t, "reassignments", len(c.want(0, &kmsg.ListPartitionReassignmentsRequest{}).(*kmsg.ListPartitionReassignmentsResponse).Topics), 0)
	c.wantLog("orders", 0, "0:a")
}

// Clients retry an unknown topic, so a name that no Kafka client can create must get another code.
func TestTopics_withAnIllegalName(t *testing.T) {
	n, c := start(t, "--kafka-auto-create=off")
	c.want(3, metadata("missing"))
	for _, name := range []string{"my orders", "", "..", strings.Repeat("t", 250)} {
		c.want(17, metadata(name))
	}
	awaitLog(t, n, "my orders", "1 to 249")
	harness.Must(t, rig.Dial(t, n).Create(bounded(t), "my orders", nil))
	c.want(0, metadata("my orders"))
}
