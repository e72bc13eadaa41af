//go:build cases

package kafka

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

var oneReplica = map[string]string{"initial-cluster-size": "1", "stream-max-segment-size-bytes": "65536"}

func TestCluster(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest, "--retention-interval=100ms",
		"--bucket-url=file://"+t.TempDir(), "--bucket-streams=^tiered$", "--bucket-interval=500ms", "--bucket-uploads-per-second=50", "--bucket-local-max-bytes=131072")
	t.Run("records come back", func(t *testing.T) { recordsComeBack(t, cluster.Nodes) })
	t.Run("sequences are checked", func(t *testing.T) { sequencesAreChecked(t, cluster.Nodes) })
	t.Run("raised epochs are checked", func(t *testing.T) { raisedEpochsAreChecked(t, cluster.Nodes) })
	t.Run("nodes agree", func(t *testing.T) { nodesAgree(t, cluster) })
	t.Run("tiered messages and sub-batches", func(t *testing.T) { readsTiered(t, cluster) })
	t.Run("an offset gap", func(t *testing.T) { readsAcrossAGap(t, cluster) })
	t.Run("a partition without a leader", func(t *testing.T) { servesBesideALeaderlessPartition(t, cluster) })
	t.Run("a batch without a quorum", func(t *testing.T) { resendsWithoutAQuorum(t, cluster) })
	t.Run("a node alone", func(t *testing.T) { namesTheOthersWhenAlone(t, cluster) })
}

// withoutReplica returns a node that knows a stream, but has no replica of it.
func withoutReplica(t *testing.T, cluster *harness.Cluster, stream string) *harness.Node {
	t.Helper()
	n := cluster.Others(cluster.Leader(stream))[0]
	dial(t, n).await(0, listOffsets(stream, latest))
	same(t, "the node lacks a replica", n.Lacks(stream), true)
	return n
}

func nodesAgree(t *testing.T, cluster *harness.Cluster) {
	dial(t, cluster.Nodes[0]).create("agreed", 1, "min.insync.replicas=2")
	leader := cluster.Leader("agreed-0")
	coordinators := map[int32]bool{}
	for i, n := range cluster.Nodes {
		c := dial(t, n)
		c.want(0, commit("app", "agreed", 0)) // this call waits for the metadata
		c.store("agreed", "a")
		c.want(0, commit("app", "agreed", int64(i+1)))
		for _, other := range cluster.Nodes {
			c := dial(t, other)
			c.wantPosition("app", "agreed", int64(i+1))
			same(t, "K4: the end", c.offset("agreed", latest), int64(i+1))
			c.want(1, fetch("agreed", int64(i+2)))
		}
		a := c.want(0, metadata("agreed")).(*kmsg.MetadataResponse)
		p := a.Topics[0].Partitions[0]
		same(t, "brokers", len(a.Brokers), 3)
		same(t, "replicas for a factor of 1", len(p.Replicas), 3)
		for _, b := range a.Brokers {
			same(t, "a broker is named as the leader", b.NodeID == p.Leader, strings.HasSuffix(leader.Kafka, fmt.Sprint(":", b.Port)))
		}
		coordinators[c.want(0, calls[kmsg.FindCoordinator].request("")).(*kmsg.FindCoordinatorResponse).NodeID] = true
	}
	same(t, "coordinators", len(coordinators), 1)
}

// readsTiered reads a stream client's simple entries and sub-batches of each codec. They are not AMQP 1.0, so they
// become values as they are.
func readsTiered(t *testing.T, cluster *harness.Cluster) {
	const topic, perEntry = "tiered", 10
	harness.Must(t, rig.Dial(t, cluster.Nodes[0]).Create(bounded(t), topic, oneReplica))
	leader := cluster.Leader(topic)
	stream := rig.Dial(t, leader)
	publisher, err := stream.DeclarePublisher(bounded(t), client.PublisherConfig{Stream: topic})
	harness.Must(t, err)
	count := 0
	next := func(int) []byte {
		count++
		return rig.NumberedMessage(count - 1)
	}
	for range 60 {
		for _, codec := range []chunk.Compression{chunk.CompressionNone, chunk.CompressionGzip, chunk.CompressionSnappy, chunk.CompressionLZ4, chunk.CompressionZstd} {
			harness.Must(t, publisher.SendSubBatch(publisher.Last()+1, codec, harness.Messages(perEntry, next)...))
			harness.Must(t, publisher.Send(publisher.Last()+1, next(0)))
		}
		harness.Must(t, publisher.Drain(bounded(t)))
	}
	all := rig.Messages(t, stream, topic, 0, uint64(count))
	rig.Eventually(t, "only the bucket has the older half", func() bool { return int(describe(t, leader, topic).History.Messages) > count/2 })

	for _, n := range []*harness.Node{withoutReplica(t, cluster, topic), leader} {
		for i, r := range consume(t, n, topic, count) {
			same(t, "V10: the offset", r.Offset, int64(i))
			same(t, "V2: the value", string(r.Value), string(rig.NumberedMessage(i)))
			same(t, "the time", r.Timestamp.UnixMilli(), all[i].Timestamp)
		}
		c := dial(t, n)
		same(t, "V1: the earliest offset", c.offset(topic, earliest), 0)
		for from := range 6 * perEntry { // each answer ends inside a sub-batch, and the next begins there
			q := fetch(topic, int64(from))
			q.MaxBytes = int32(from % 2 * 3 * rig.MessageBytes)
			p := fetched(c.want(0, q))[0]
			same(t, "V10: the first record", listed(recordsOf(t, p)[:1]), fmt.Sprintf("%d:%s", from, rig.NumberedMessage(from)))
			same(t, "the log start offset", p.LogStartOffset, 0)
		}
		for _, at := range []int64{0, all[count/4].Timestamp, all[count/3].Timestamp + 1, all[count-1].Timestamp} {
			want := all[slices.IndexFunc(all, func(m rig.Message) bool { return m.Timestamp >= at })]
			found := c.search(topic, at)
			same(t, "the offset for a time", found.Offset, int64(want.Offset))
			same(t, "its time", found.Timestamp, want.Timestamp)
		}
		same(t, "the offset for a later time", c.offset(topic, all[count-1].Timestamp+1), -1)
	}
}

func readsAcrossAGap(t *testing.T, cluster *harness.Cluster) {
	const topic = "restored"
	source := harness.Start(t)
	harness.Must(t, rig.Dial(t, source).Create(bounded(t), topic, oneReplica))
	source.Publish(t, topic, []byte("a"), []byte("b"))
	folder := t.TempDir()
	source.Run(t, "backup", folder).Want(0)
	cluster.Nodes[0].Run(t, "restore", "--only", topic, folder).Want(0)
	restored := time.Now().UnixMilli()
	nodes := []*harness.Node{withoutReplica(t, cluster, topic), cluster.Leader(topic)}

	// While nothing follows the gap, readers wait at its start, inside it, and at the reported end.
	waiting := map[*conn]kmsg.Request{}
	for _, n := range nodes {
		c := dial(t, n)
		same(t, "V1: the records before the gap", listed(recordsOf(t, fetched(c.want(0, fetch(topic, 0)))[0])), "0:a 1:b")
		same(t, "the offset for a later time", c.offset(topic, restored), -1)
		for _, from := range []int64{2, 1000, c.offset(topic, latest)} {
			if end := c.wantNothing(topic, from); end < from {
				t.Errorf("a Fetch at %d has the high watermark %d", from, end)
			}
			waiting[c] = fetch(topic, from)
			c.send(waiting[c])
			c = dial(t, n)
		}
	}
	after := dial(t, nodes[0]).store(topic, "c")
	same(t, "the gap is too wide for one batch", after > math.MaxInt32, true)
	last := fmt.Sprint(after, ":c")
	for c, q := range waiting {
		same(t, "V10: a waiting Fetch", listed(recordsOf(t, fetched(c.receive(q))[0])), last)
	}
	for _, n := range nodes {
		same(t, "V1: all records", listed(consume(t, n, topic, 3)), "0:a 1:b "+last)
		c := dial(t, n)
		for _, from := range []int64{2, 1000, after - 1, after} {
			c.wantLog(topic, from, last)
		}
		c.want(1, fetch(topic, after+2))
		same(t, "V1: the earliest offset", c.offset(topic, earliest), 0)
		same(t, "the offset for a time in the gap", c.offset(topic, restored), after)
	}
}

func servesBesideALeaderlessPartition(t *testing.T, cluster *harness.Cluster) {
	n := cluster.MetaLeader()
	doomed := cluster.Others(n)[0]
	for stream, at := range map[string]*harness.Node{"lost": doomed, "sound": n} {
		harness.Must(t, rig.Dial(t, at).Create(bounded(t), stream, map[string]string{"initial-cluster-size": "1", "queue-leader-locator": "client-local"}))
		same(t, "the leader", cluster.Leader(stream).Name, at.Name)
		dial(t, at).store(stream, "a")
		dial(t, n).want(0, commit("app", stream, 1))
	}
	reading := dial(t, n)
	reading.wantLog("lost", 0, "0:a")
	doomed.Kill()

	// No answer may make a client skip.
	offsets := offsetFetch("app", "sound", 0)
	offsets.Topics = append(offsets.Topics, offsetFetch("app", "lost", 0).Topics...)
	checks := []func(*conn){
		func(c *conn) { same(c.t, "offsets", positions(c.want(14, offsets)), "sound/0=-1!14 lost/0=-1!14") },
		func(c *conn) {
			same(c.t, "the code for all topics", c.ask(&kmsg.OffsetFetchRequest{Version: 7, Group: "app"}).(*kmsg.OffsetFetchResponse).ErrorCode, 14)
		},
		func(c *conn) { c.want(14, commit("app", "lost", 0)) },
		func(c *conn) { c.want(6, listOffsets("lost", latest)) },
		func(c *conn) { c.want(6, fetch("lost", 5)) },
		func(c *conn) { c.want(6, produce("lost", sequenced(7, 0, "b"))) },
	}
	together(t, len(checks), func(t *testing.T, i int) { checks[i](dial(t, n)) })

	// Even a short wait in each request would add up.
	for _, c := range []*conn{reading, dial(t, n)} {
		began := time.Now()
		for range 40 {
			c.want(6, produce("lost", sequenced(7, 0, "b")))
			q := fetch("lost", 1)
			q.Topics = append(q.Topics, fetch("sound", c.store("sound", "b")).Topics...)
			a := c.ask(q).(*kmsg.FetchResponse)
			same(t, "records of the sound partition", len(recordsOf(t, a.Topics[1].Partitions[0])), 1)
			if code := codeOf(a); code != 0 {
				same(t, "the code of the other one", code, 6)
			}
		}
		if took := time.Since(began); took > 2*quick { // the first Produce may wait for an election
			t.Errorf("the requests took %v", took)
		}
	}
	doomed.Restart()
	reading.await(0, produce("lost", sequenced(7, 0, "b")))
	reading.await(0, fetch("lost", 1))
	reading.wantLog("lost", 0, "0:a 1:b")
}

// resendsWithoutAQuorum sends with acks=1, which must wait for the quorum too.
func resendsWithoutAQuorum(t *testing.T, cluster *harness.Cluster) {
	const topic = "unsure"
	dial(t, cluster.MetaLeader()).create(topic, 1)
	leader := cluster.Leader(topic + "-0")
	c := dial(t, leader)
	c.await(0, produce(topic, sequenced(7, 0, "a")))
	for _, n := range cluster.Others(leader) {
		n.Pause()
		rig.Eventually(t, "the signal has stopped the node", func() bool { return n.Request("GET", "/healthz", nil, harness.Within(300*time.Millisecond)).Err != nil })
	}
	q := produce(topic, sequenced(7, 1, "b"))
	q.Acks = 1
	q.TimeoutMillis = 1
	c.want(7, q)
	for _, n := range cluster.Others(leader) {
		n.Continue()
	}
	rig.Eventually(t, "the batch is acknowledged", func() bool { return codeOf(dial(t, leader).ask(q)) == 0 })
	same(t, "K1: records", listed(consume(t, leader, topic, 2)), "0:a 1:b")
}

// namesTheOthersWhenAlone asks until the node sends its clients away. They then need another node's address.
func namesTheOthersWhenAlone(t *testing.T, cluster *harness.Cluster) {
	n := cluster.MetaLeader()
	c := dial(t, n)
	for _, other := range cluster.Others(n) {
		other.Kill()
	}
	listed := 0
	rig.Eventually(t, "the node closes the connection", func() bool {
		_, _ = c.Write(c.frame(&kmsg.MetadataRequest{})) // the read fails too
		body, err := c.read(hangs)
		if err == nil {
			var a kmsg.MetadataResponse
			harness.Must(t, a.ReadFrom(body[4:]))
			listed = len(a.Brokers)
		}
		return err != nil
	})
	same(t, "the nodes in its last answer", listed, len(cluster.Nodes))
}
