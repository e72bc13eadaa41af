//go:build cases

package kafka

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

func TestFetch_waits(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1, unpacked)
	reader := dial(t, n)
	q := fetch("orders", 0)
	reader.send(q)
	awaitMetric(t, n, "subscriptions", 1)
	c.store("orders", "a", "b", "c")
	same(t, "V1: a long poll's records", listed(recordsOf(t, fetched(reader.receive(q))[0])), "0:a 1:b 2:c")

	q = fetch("orders", 2)
	q.MinBytes = 1000
	q.MaxWaitMillis = 200
	q.Topics[0].Partitions[0].CurrentLeaderEpoch = 99 // which the port ignores
	began := time.Now()
	p := fetched(reader.want(0, q))[0]
	same(t, "the Fetch has waited for min_bytes", time.Since(began) >= 200*time.Millisecond, true)
	same(t, "V1: records", listed(recordsOf(t, p)), "2:c")
	same(t, "the log start offset", p.LogStartOffset, 0)

	q.MaxWaitMillis = longPoll
	reader.send(q)
	c.store("orders", "d")
	c.store("orders", filler(1, 1000)...)
	same(t, "records up to min_bytes", len(recordsOf(t, fetched(reader.receive(q))[0])), 3)

	reader.send(fetch("orders", 5))
	harness.Must(t, reader.Close())
	awaitMetric(t, n, "subscriptions", 0)
}

func TestFetch_capsAnswersAndRotatesPartitions(t *testing.T) {
	_, c := start(t)
	c.create("orders", 3, unpacked)
	b := batch(filler(100, 10_000)...)
	for range 12 {
		c.want(0, produce("orders", b, b, b))
	}
	next := make([]int64, 3)
	for range next {
		q := fetch("orders", next...)
		q.MinBytes = 8 << 20 // the cap must end the wait too
		size := 0
		for i, p := range fetched(c.want(0, q)) {
			size += len(p.RecordBatches)
			next[i] += int64(len(recordsOf(t, p)))
		}
		if size == 0 || size > 4<<20 {
			t.Errorf("an answer has %d bytes", size)
		}
	}
	if slices.Contains(next, 0) {
		t.Errorf("the partitions have got %v records", next)
	}
	for limit, records := range map[int32]int{1: 1, 35_000: 3} {
		q := fetch("orders", 0)
		q.MaxBytes = limit
		same(t, "records within max_bytes", len(recordsOf(t, fetched(c.want(0, q))[0])), records)
		q = fetch("orders", 0)
		q.Topics[0].Partitions[0].PartitionMaxBytes = limit
		same(t, "records within the partition's limit", len(recordsOf(t, fetched(c.want(0, q))[0])), records)
	}
}

func TestFetch_outOfRange(t *testing.T) {
	n, c := start(t, rig.RetainOften...)
	c.create("orders", 1, "segment.bytes=65536", "retention.bytes=200000")
	c.store("orders", "a")
	overtaken := dial(t, n)
	overtaken.wantLog("orders", 0, "0:a")
	for range 10 {
		c.store("orders", filler(1, 70_000)...)
	}
	harness.Must(t, n.Call("POST", streamPath("orders-0")+"/retention/run", nil, nil))
	rig.Eventually(t, "retention deletes records", func() bool { return c.offset("orders", earliest) >= 7 })
	first := c.offset("orders", earliest)
	for _, offset := range []int64{-1, 0, first - 1} {
		c.want(1, fetch("orders", offset))
	}
	same(t, "the log start offset", fetched(c.want(0, fetch("orders", first)))[0].LogStartOffset, first)
	for next := int64(1); next < first; { // an open reader may still get deleted records, but must not skip any
		p := fetched(overtaken.ask(fetch("orders", next)))[0]
		if p.ErrorCode == 1 {
			break
		}
		for _, r := range recordsOf(t, p) {
			same(t, "V10: the offset", r.Offset, next)
			next++
		}
	}

	run(t, n, "stream trim orders-0 --all --yes")
	same(t, "the start of an emptied partition", c.offset("orders", earliest), 11)
	same(t, "K4: its end", c.offset("orders", latest), 11)
	same(t, "the offset for time 0", c.offset("orders", 0), -1)
	c.want(1, fetch("orders", 10))
	same(t, "the high watermark", c.wantNothing("orders", 11), 11)

	c.want(1, fetch("orders", 12))
	rig.AwaitProblem(t, n, "subscription_ahead")
	c.store("orders", "b")
	c.wantLog("orders", 11, "11:b")
}

func TestFetch_ofAnUnreadableSubBatch(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a")
	stream := rig.Dial(t, n)
	publisher, err := stream.DeclarePublisher(bounded(t), client.PublisherConfig{Stream: "orders-0"})
	harness.Must(t, err)
	// Version 1 of Publish, with one entry that has the id 1.
	frame := binary.BigEndian.AppendUint64([]byte{0, byte(wire.KeyPublish), 0, 1, publisher.ID(), 0, 0, 0, 1}, 1)
	harness.Must(t, stream.SendFrames(sized(chunk.AppendSubBatch(frame, chunk.CompressionGzip, 2, 20, []byte("this is not gzip")))))
	rig.Eventually(t, "the sub-batch is stored", func() bool { return c.offset("orders", latest) == 3 })
	c.store("orders", "b")
	same(t, "V1: the records before it", listed(recordsOf(t, fetched(c.want(0, fetch("orders", 0)))[0])), "0:a")
	for _, offset := range []int64{1, 1, 2} {
		c.want(2, fetch("orders", offset))
	}
	c.wantLog("orders", 3, "3:b")
}

func TestFetch_ofATopicThatIsCreatedAgain(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.want(0, produce("orders", sequenced(7, 0, "old", "old")))
	c.want(0, commit("app", "orders", 2))
	c.wantLog("orders", 0, "0:old 1:old")
	waiting := dial(t, n)
	q := fetch("orders", 2)
	waiting.send(q)
	awaitMetric(t, n, "subscriptions", 2)
	c.want(0, deleteTopic("orders"))
	if code := codeOf(waiting.receive(q)); code != 3 && code != 6 {
		t.Errorf("a waiting Fetch ends with %d", code)
	}
	waiting.want(3, q)
	c.create("orders", 1)
	c.want(1, q)
	c.wantPosition("app", "orders", -1)
	c.want(59, produce("orders", sequenced(7, 2, "new")))
	c.want(0, produce("orders", sequenced(7, 0, "new")))
	c.wantLog("orders", 0, "0:new")
}

// The new topic is already longer than the former one when the readers ask again.
func TestFetch_goesOnFromNoPositionInAFormerTopic(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "old", "old")
	unaware, aware, seeking, java := dial(t, n), dial(t, n), dial(t, n), dial(t, n)
	aware.want(0, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "platformatic-kafka", ClientSoftwareVersion: "2.20.0"})
	java.want(0, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "apache-kafka-java", ClientSoftwareVersion: "4.4.0"})
	for _, reader := range []*conn{unaware, aware, seeking, java} {
		reader.wantLog("orders", 0, "0:old 1:old")
	}
	c.want(0, deleteTopic("orders"))
	aware.want(3, fetch("orders", 2))
	c.create("orders", 1)
	for _, value := range []string{"a", "b", "c"} {
		c.store("orders", value)
	}

	for _, reader := range []*conn{unaware, aware} {
		reader.want(1, fetch("orders", 2))
		reader.wantLog("orders", 2, "2:c")
	}
	seeking.wantLog("orders", 1, "1:b 2:c")
	java.wantLog("orders", 2, "2:c") // as on Kafka
}

// The releases 1.x of @platformatic/kafka fetch in this way.
func TestFetch_takesAnIDInPlaceOfAName(t *testing.T) {
	n, owner := start(t)
	ids := map[string]string{}
	for _, topic := range []string{"orders", "hidden"} {
		owner.create(topic, 1)
		owner.store(topic, topic)
		ids[topic] = uuid.UUID(owner.want(0, metadata(topic)).(*kmsg.MetadataResponse).Topics[0].TopicID).String()
	}
	wantRecords := func(c *conn, name, want string) {
		t.Helper()
		answer := c.want(0, fetch(name, 0))
		same(t, "the topic of the answer", answer.(*kmsg.FetchResponse).Topics[0].Topic, name)
		same(t, "V1: the records", listed(recordsOf(t, fetched(answer)[0])), want)
	}
	addUser(t, n, "app")
	permit(t, n, "/", "app", admin.Patterns{Read: "^orders"})
	c := login(t, n, "app")
	wantRecords(c, ids["orders"], "0:orders")
	c.want(29, fetch(ids["hidden"], 0))
	c.want(29, fetch(uuid.New().String(), 0))
	owner.want(3, fetch(uuid.New().String(), 0))

	wantRecords(owner, ids["hidden"], "0:hidden")
	owner.create(ids["hidden"], 1)
	owner.store(ids["hidden"], "namesake")
	wantRecords(owner, ids["hidden"], "0:namesake")

	permit(t, n, "/", "app", admin.Patterns{Read: "^(orders|hidden)"})
	wantRecords(c, ids["orders"], "0:orders")
	permit(t, n, "/", "app", admin.Patterns{Read: "^hidden"})
	c.want(29, fetch(ids["orders"], 0))
}

func TestFetch_closesReadersThatNoRequestNames(t *testing.T) {
	scaletest.FullOnly(t)
	n, c := start(t)
	c.create("orders", 2)
	c.store("orders", "a")
	c.want(0, fetch("orders", 0, 0))
	awaitMetric(t, n, "subscriptions", 2)
	rig.Within(t, "one reader is closed", 90*time.Second, func() bool {
		c.wantNothing("orders", 1)
		return metric(t, n, "subscriptions") == 1
	})
}
