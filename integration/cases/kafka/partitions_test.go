//go:build cases

package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// refusesGrowth wants the same refusal with and without validate_only, and no new stream. It returns the message.
func (c *conn) refusesGrowth(code int16, q *kmsg.CreatePartitionsRequest, part string) (message string) {
	c.t.Helper()
	before := c.topics()
	for _, q.ValidateOnly = range []bool{true, false} {
		message = *c.want(code, q).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorMessage
		says(c.t, &message, part)
	}
	same(c.t, "topics", c.topics(), before)
	return message
}

func TestCreatePartitions_growsAsTheCommandDoes(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 1, "retention.ms=7200000")
	owner.want(0, produce("orders", sequenced(7, 0, "a"))) // an idempotent producer, which stays connected
	owner.want(0, commit("app", "orders", 1))
	member := dial(t, n).member("running", "range", "orders")
	member.wantJoin("orders/0")
	owner.wantLog("orders", 0, "0:a")

	addUser(t, n, "app")
	permit(t, n, "/", "app", everything)
	run(t, n, "user tags app administrator")
	c := login(t, n, "app")
	says(t, new(c.refusesGrowth(29, createPartitions("orders", 3), "kafka-alter")), "millrace stream grow orders --partitions 3")
	c.refusesGrowth(37, createPartitions("orders", 1), "1 partitions already")
	run(t, n, "user tags app kafka-alter")
	c.want(0, validateGrowth("orders", 3))
	same(t, "partitions", c.partitionCount("orders"), 1)
	same(t, "topics", c.topics(), "orders")
	same(t, "the audit log", changesBy(t, n, "app"), "")

	c.want(0, createPartitions("orders", 3))
	c.want(37, createPartitions("orders", 3))
	says(t, new(changesBy(t, n, "app")), "added a binding to exchange “orders”")
	says(t, new(changesBy(t, n, "app")), "created stream “orders-2”")
	for _, p := range produced(owner.ask(produce("orders", sequenced(7, 1, "b"), sequenced(7, 0, "c"), sequenced(7, 0, "d")))) {
		same(t, "the code of a partition", p.ErrorCode, 0)
	}
	owner.wantLog("orders", 0, "0:a 1:b")
	same(t, "K4: offsets", c.allPositions("app"), "orders/0=1 orders/1=0 orders/2=0")
	member.wantJoin("orders/0 orders/1 orders/2")
	same(t, "the limits", fmt.Sprint(describe(t, n, "orders-2").Arguments), fmt.Sprint(describe(t, n, "orders-0").Arguments))
}

// A topic shows the configs of its first partition. So the test unbinds the new one, and asks for it as a topic of its own.
func TestCreatePartitions_carriesTheConfigs(t *testing.T) {
	n, c := start(t)
	names := []string{"compression.type", "max.message.bytes", "retention.bytes", "retention.ms"}
	const declared = "compression.type=zstd* max.message.bytes=2000* retention.bytes=-1* retention.ms=7200500*"
	for topic, grow := range map[string]func(){
		"call":    func() { c.want(0, createPartitions("call", 2)) },
		"command": func() { run(t, n, "stream grow command --partitions 2 --yes") },
	} {
		c.create(topic, 1, "retention.ms=1000", "retention.bytes=1000000")
		r := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
		for config := range strings.FieldsSeq(strings.ReplaceAll(declared, "*", "")) {
			name, value, _ := strings.Cut(config, "=")
			r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
		}
		altered := c.ask(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{r}}).(*kmsg.AlterConfigsResponse)
		same(t, "the code of AlterConfigs", altered.Resources[0].ErrorCode, 0)
		grow()
		same(t, "the topic's configs", c.configs(describeConfigs(topic, names...)), declared)
		same(t, "the limits", fmt.Sprint(describe(t, n, topic+"-1").Arguments), fmt.Sprint(describe(t, n, topic+"-0").Arguments))
		same(t, "the code of a large batch", produced(c.ask(produce(topic, batch("a"), batch(filler(1, 3000)...))))[1].ErrorCode, 10)
		run(t, n, "exchange unbind "+topic+" "+topic+"-1 --binding-key 1 --yes")
		same(t, "the new partition's configs", c.configs(describeConfigs(topic+"-1", names...)), declared)
	}
}

func TestCreatePartitions_refusesWhatItsUserMayNotDo(t *testing.T) {
	n, owner := start(t, "--stream-streams-per-node=12")
	owner.create("orders", 2)
	c := loginToAlter(t, n, "app", admin.Patterns{Configure: "^orders(-[012])?$", Write: ".*", Read: ".*"})
	c.refusesGrowth(29, createPartitions("orders", 4), "lacks a permission")
	permit(t, n, "/", "app", everything)

	placed := createPartitions("orders", 3)
	placed.Topics[0].Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1}}}
	c.refusesGrowth(39, placed, "places replicas itself")
	twice := createPartitions("orders", 3)
	twice.Topics = append(twice.Topics, twice.Topics...)
	c.refusesGrowth(42, twice, "more than once")
	c.refusesGrowth(44, createPartitions("orders", 1<<31-1), "at most 1000")
	c.refusesGrowth(44, createPartitions("orders", 13), "12")

	run(t, n, "stream create plain")
	c.refusesGrowth(44, createPartitions("plain", 2), "single stream")
	run(t, n, "super create regions --binding-keys eu,us")
	c.refusesGrowth(44, createPartitions("regions", 3), "binding keys")
	owner.create("orders-3", 1)
	c.refusesGrowth(44, createPartitions("orders", 4), `"orders-3" is a super stream`)
	run(t, n, "stream create orders-2")
	owner.store("orders-2", "another application's")
	c.refusesGrowth(44, createPartitions("orders", 3), `"orders-2"`)
	owner.want(0, deleteTopic("orders-2"))
	run(t, n, "vhost limit set / --max-queues 6")
	c.refusesGrowth(44, createPartitions("orders", 3), "6")
	same(t, "partitions", c.partitionCount("orders"), 2)
	same(t, "the audit log", changesBy(t, n, "app"), "")
}

func TestCreatePartitions_acceptsNoFinding(t *testing.T) {
	n, c := start(t, "--amqp-addr=localhost:0")
	grow := createPartitions("orders", 2)
	c.create("orders", 1)
	addUser(t, n, "secret-user")
	permit(t, n, "/", "secret-user", admin.Patterns{Read: "^orders(-0)?$"})
	same(t, "the message names the user", strings.Contains(c.refusesGrowth(44, grow, "permissions cover"), "secret"), false)
	permit(t, n, "/", "secret-user", everything)

	publisher, err := rig.Dial(t, n).DeclarePublisher(bounded(t), client.PublisherConfig{Stream: "orders-0", Reference: "secret-publisher"})
	harness.Must(t, err)
	says(t, c.want(44, grow).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorMessage, `client publishes to "orders-0"`)
	harness.Must(t, publisher.Send(1, []byte("a")))
	harness.Must(t, publisher.Drain(bounded(t)))
	harness.Must(t, publisher.Close(bounded(t)))
	same(t, "the message names the publisher", strings.Contains(c.refusesGrowth(44, grow, "publisher name"), "secret"), false)
	run(t, n, "tracking delete orders-0 secret-publisher --kind writer --yes")

	stop := readOverAMQP(t, n, "orders-0", "app")
	c.want(44, grow)
	stop()
	stop = readAsStreamClient(t, n, "orders-0", nil)
	c.want(44, grow)
	same(t, "partitions", c.partitionCount("orders"), 1)
	stop()
	c.want(0, grow)
}

func TestCreatePartitions_upToTheLimit(t *testing.T) {
	_, c := start(t)
	c.create("orders", 1)
	c.want(0, commit("app", "orders", 0))
	for _, count := range []int{48, 1000} {
		began := time.Now()
		c.want(0, createPartitions("orders", int32(count)))
		t.Logf("the growth to %d took %v", count, time.Since(began))
		same(t, "partitions", c.partitionCount("orders"), count)
		same(t, "K4: offsets", strings.Count(c.allPositions("app"), "=0"), count)
	}
	same(t, "sizes", len(c.sizes()), 1000)
	began := time.Now()
	c.want(0, deleteGroups("app"))
	t.Logf("the deletion of a group took %v", time.Since(began))
	same(t, "offsets", c.allPositions("app"), "")
}

// growsAtOnce sends the same count, as the instances of a Spring application do, and then different ones.
func growsAtOnce(t *testing.T, cluster *harness.Cluster) {
	dial(t, cluster.Nodes[0]).create("growing", 2)
	for _, counts := range [][]int32{{6, 6, 6}, {8, 12, 10}} {
		together(t, len(counts), func(t *testing.T, i int) {
			c := dial(t, cluster.Nodes[i])
			if a := c.ask(createPartitions("growing", counts[i])).(*kmsg.CreatePartitionsResponse).Topics[0]; a.ErrorCode != 0 && a.ErrorCode != 37 {
				t.Errorf("code %d: %s", a.ErrorCode, *a.ErrorMessage)
			}
		})
		c := dial(t, cluster.Nodes[0])
		same(t, "partitions", c.partitionCount("growing"), int(slices.Max(counts)))
		c.store("growing", "a") // which needs the partitions in their order
	}
	stop := readAsStreamClient(t, cluster.Nodes[1], "growing-1", nil)
	defer stop()
	dial(t, cluster.Nodes[2]).want(44, createPartitions("growing", 13))
}

func sortedKeys(sizes map[string]int64) string {
	return strings.Join(slices.Sorted(maps.Keys(sizes)), " ")
}

func TestDescribeLogDirs_listsTheReadablePartitions(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 3)
	owner.create("hidden", 1)
	owner.store("orders", filler(100, 1000)...)
	rig.Eventually(t, "the size counts the records", func() bool { return owner.sizes()["orders/0"] >= 100_000 })
	same(t, "an empty partition is small", owner.sizes()["orders/1"] < 10_000, true)

	addUser(t, n, "app")
	permit(t, n, "/", "app", admin.Patterns{Write: ".*", Read: "^orders(-[01])?$"})
	c := login(t, n, "app")
	same(t, "all", sortedKeys(c.sizes()), "orders/0 orders/1")
	type topic = kmsg.DescribeLogDirsRequestTopic
	named := []topic{{Topic: "orders", Partitions: []int32{1, 1, 2, 7, -1}}, {Topic: "orders", Partitions: []int32{1}}, {Topic: "hidden", Partitions: []int32{0}}, {Topic: "missing"}}
	same(t, "named ones", sortedKeys(c.sizes(named...)), "orders/1")
	same(t, "none", sortedKeys(c.sizes([]topic{}...)), "")

	run(t, n, "vhost add shop")
	permit(t, n, "shop", "app", everything)
	same(t, "another tenant's", sortedKeys(login(t, n, "shop:app").sizes()), "")
}

// listsOwnReplicas ends with all nodes behind one address.
func listsOwnReplicas(t *testing.T, cluster *harness.Cluster) {
	harness.Must(t, rig.Dial(t, cluster.Nodes[0]).Create(bounded(t), "single", oneReplica))
	holder := cluster.Leader("single")
	dial(t, holder).store("single", filler(10, 1000)...)
	for _, n := range cluster.Nodes {
		sizes := dial(t, n).sizes()
		_, hasSingle := sizes["single/0"]
		same(t, n.Name+" lists the single replica", hasSingle, n == holder)
		says(t, new(sortedKeys(sizes)), "growing/11")
	}
	for _, n := range cluster.Nodes {
		n.Kill()
		n.AddArgs("--kafka-advertised=" + holder.Kafka)
	}
	cluster.Restart(cluster.Nodes...)
	for _, n := range cluster.Nodes {
		c := dialOnceOpen(t, n, "single")
		rig.Eventually(t, n.Name+" lists it behind one address", func() bool { return c.sizes()["single/0"] >= 10_000 })
	}
}
