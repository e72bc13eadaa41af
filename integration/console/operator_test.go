package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// An operator has signed in to a node with the Kafka port.
type operator struct {
	*browser
	node *harness.Node
}

func startOperator(t *testing.T) operator {
	o := operator{startBrowser(t), harness.Start(t, harness.WithKafka)}
	o.do("connect", o.node.HTTP)
	o.do("signIn", "guest", "guest")
	return o
}

// run runs a command, and checks that it succeeds and prints the parts.
func (o operator) run(line string, parts ...string) string {
	o.t.Helper()
	return o.node.Run(o.t, strings.Fields(line)...).Want(0, parts...)
}

func (o operator) deletedID(name string) string {
	deleted := rig.DeletedOn(o.t, o.node)
	return deleted[slices.IndexFunc(deleted, func(s admin.DeletedStream) bool { return s.Name == name })].ID
}

func (o operator) maxAge(stream string) string {
	return rig.GetJSON[admin.Stream](o.t, o.node, "/api/v1/streams/%2F/"+stream).Arguments["max-age"]
}

// poll reads a number of records with a Kafka client.
func poll(t *testing.T, c *kgo.Client, count int) (records []*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for len(records) < count {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(records), count, err)
		}
		records = append(records, fetches.Records()...)
	}
	return records
}

// TestOperator follows the steps at which a console easily does more or less than it says. One browser serves them all.
func TestOperator(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	undeletesAWholeTopic(o)
	followsTheAdviceOnOffsetZero(o)
	addsWithoutReplacing(o)
	seesWhatItReplaces(o)
	learnsOfACap(o)
	seesATopicsSettings(o)
	publishesAsKafkasLibraries(o)
}

func undeletesAWholeTopic(o operator) {
	o.run("super create sales --partitions 6")
	for i := range 6 {
		o.node.Publish(o.t, fmt.Sprint("sales-", i), fmt.Append(nil, i))
	}
	for _, undeletedAlone := range []int{0, 1, 6} {
		o.do("deleteTopic", "sales")
		first := o.deletedID("sales-0")
		switch undeletedAlone {
		case 0:
			o.do("undeleteTopic", "sales", first, 6)
		case 1:
			o.do("undeletePartition", "sales-3", o.deletedID("sales-3"))
			o.do("undeleteTopic", "sales", first, 5)
		default:
			for i := range 6 {
				o.run(fmt.Sprint("stream undelete sales-", i))
			}
			o.do("undeleteFromPartition", "sales-0", "sales", first)
		}
		c := rig.KafkaClient(o.t, o.node, kgo.ConsumeTopics("sales"))
		for _, r := range poll(o.t, c, 6) {
			if string(r.Value) != fmt.Sprint(r.Partition) {
				o.t.Errorf("partition %d has the record of partition %s", r.Partition, r.Value)
			}
		}
		c.Close()
	}
}

func followsTheAdviceOnOffsetZero(o operator) {
	o.run("stream create plain")
	o.node.Publish(o.t, "plain", numbered(20)...)
	for _, name := range []string{"group", "streamer"} {
		o.run("tracking set plain " + name + " next")
		o.do("followOffsetAdvice", "plain", name)
	}
	c := rig.KafkaClient(o.t, o.node, kgo.ConsumerGroup("group"), kgo.ConsumeTopics("plain"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	defer c.Close()
	if first := poll(o.t, c, 20)[0].Offset; first != 0 {
		o.t.Errorf("the Kafka group begins at offset %d", first)
	}
	delivered := make(chan uint64, 20)
	_, err := dial(o.t, o.node, "").Subscribe(o.t.Context(), client.ConsumerConfig{
		Stream: "plain", Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Properties: map[string]string{"name": "streamer"},
		Deliver: func(d *client.Delivery) { delivered <- uint64(d.Header.BaseOffset) },
	})
	harness.Must(o.t, err)
	rig.Eventually(o.t, "the stream consumer gets offset 0", func() bool { return len(delivered) > 0 && <-delivered == 0 })
}

func addsWithoutReplacing(o operator) {
	o.run("super create logs --partitions 2")
	o.run("policy set week ^logs --max-age 7d --yes")
	o.do("addExistingPolicy")
	o.do("previewNewPolicy")
	o.run("policy set raced ^theirs --max-age 3d")
	o.do("submitInVain")
	o.run("policy list", "^theirs", "^logs")

	addUser(o.t, o.node, "raced")
	o.do("previewNewPermission")
	o.run("permission set raced / --read ^theirs")
	o.do("submitInVain")
	o.run("permission list", "^theirs")

	o.do("addExistingNames")
	if got := o.maxAge("logs-1") + "," + o.maxAge("plain"); got != "7D," || strings.Contains(o.run("stream list"), "logs-2") {
		o.t.Errorf("the streams have changed, and their ages are %q", got)
	}
}

func seesWhatItReplaces(o operator) {
	addUser(o.t, o.node, "app", "management")
	o.run("permission set app / --read ^a")
	o.run("permission topic set app / --exchange amq.topic --read ^eu")
	o.do("grantRead")
	o.do("seeOldValues")
	for user, want := range map[string]string{"guest": ".* .* .*", "app": "  .*"} {
		p := rig.GetJSON[[]admin.Permission](o.t, o.node, "/api/v1/permissions?user="+user)[0]
		if got := p.Configure + " " + p.Write + " " + p.Read; got != want {
			o.t.Errorf("%s has the patterns %q, want %q", user, got, want)
		}
	}
}

func learnsOfACap(o operator) {
	o.run("super create capped --partitions 2")
	o.run("policy set cap ^capped --operator --max-age 12h --yes")
	o.do("exceedCap")
	if got := o.maxAge("capped-1") + " " + o.maxAge("capped2"); got != "12h 12h" {
		o.t.Errorf("the dialogs have promised 12h, and the streams have %s", got)
	}
	o.run("stream retention capped --set max-age=40d", `"cap" keeps max-age at 12h, instead of 40d`)
}

func seesATopicsSettings(o operator) {
	c := rig.KafkaClient(o.t, o.node, kgo.DefaultProduceTopic("logs-table"))
	defer c.Close()
	table := kmsg.CreateTopicsRequestTopic{Topic: "logs-table", NumPartitions: 3, ReplicationFactor: -1}
	table.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}}
	_, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{table}, TimeoutMillis: 30_000}).RequestWith(o.t.Context(), c)
	harness.Must(o.t, err)
	for _, r := range []*kgo.Record{kgo.KeyStringRecord("a", "first"), kgo.KeyStringRecord("a", "second"), kgo.KeyStringRecord("b", "third")} {
		harness.Must(o.t, c.ProduceSync(o.t.Context(), r).FirstErr())
	}
	o.do("topicSettings")
	policies := rig.GetJSON[[]admin.ListedPolicy](o.t, o.node, admin.PoliciesPath)
	if week := policies[slices.IndexFunc(policies, func(p admin.ListedPolicy) bool { return p.Name == "week" })]; week.Streams != 2 || o.maxAge("logs-table-0") != "" {
		o.t.Errorf("the policy counts %d streams, or limits the compact topic", week.Streams)
	}
}

// The command sends every key of the libraries' vectors, and the console some.
func publishesAsKafkasLibraries(o operator) {
	o.run("super create keyed --partitions 48")
	want := map[string]string{} // partitions by body
	for i, partitioner := range []string{"java", "librdkafka"} {
		var lines string
		for line := range strings.Lines(string(rig.ReadFile(o.t, "../../wire/routing/testdata/kafka.tsv"))) {
			fields := strings.Split(strings.TrimSpace(line), "\t")
			if fields[0] != "48" {
				continue
			}
			key := fields[3]
			lines += fmt.Sprintf("%s\tcommand %s %[1]s\n", key, partitioner)
			want["command "+partitioner+" "+key] = fields[1+i]
			if key == "Müller" || key == "customer-7" {
				o.do("publishWith", "keyed", key, partitioner)
				want["console "+partitioner+" "+key] = fields[1+i]
				o.run("super route keyed "+key+" --routing "+partitioner, "keyed-"+fields[1+i]+"\n")
			}
		}
		o.node.Run(o.t, "publish", "keyed", rig.WriteFile(o.t, "lines", lines), "--routing-separator", "\t", "--store-key", "--routing", partitioner).Want(0)
	}
	for _, r := range poll(o.t, rig.KafkaClient(o.t, o.node, kgo.ConsumeTopics("keyed")), max(len(want), 1)) {
		if body := string(r.Value); want[body] != fmt.Sprint(r.Partition) || !strings.HasSuffix(body, " "+string(r.Key)) {
			o.t.Errorf("%q with the key %q is in partition %d, want %s", body, r.Key, r.Partition, want[body])
		}
	}
}

// The console and the command find the same, or refuse with the same reason.
func TestOperator_searches(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.run("super create people --partitions 2")
	const paid = `{"status":"paid","name":"M\u00fcller"}`
	harness.Must(t, rig.KafkaClient(t, o.node, kgo.DefaultProduceTopic("people")).ProduceSync(t.Context(),
		&kgo.Record{Key: []byte("c-7"), Value: []byte(paid), Headers: []kgo.RecordHeader{{Key: "trace.id", Value: []byte("tr-1")}}},
		&kgo.Record{Key: []byte("c-70"), Value: []byte(`{"status":"open"}`), Partition: 1},
		&kgo.Record{Key: []byte("blank"), Value: []byte{}},
		&kgo.Record{Key: []byte("gone"), Timestamp: time.Date(2020, 3, 1, 12, 0, 0, 0, time.UTC)},
	).FirstErr())
	for _, c := range []struct {
		label, flag, text, want string
		exit                    int
	}{
		{"Key", "--routing-key", "c-7", paid, 0},
		{"Header or property", "--header", "key=c-7", paid, 0},
		{"Header or property", "--header", "trace.id=tr-1", paid, 0},
		{"JSON field", "--field", "status='paid'", paid, 0},
		{"Body contains", "--match", "Müller", paid, 0},
		{"Body contains", "--match", "c-7", `the body contains "c-7"`, 0},
		{"JSON field", "--field", "name=van der", `"name" is "van", and the JSON field "der" exists`, 0},
		{"JSON field", "--field", "status:paid", "write name=value", 2},
	} {
		if shown := o.do("search", c.label, c.text); len(shown) != 1 || !strings.Contains(shown[0], c.want) || strings.Contains(shown[0], "openapi") {
			t.Errorf("%s %s shows %q, want %q", c.label, c.text, shown, c.want)
		}
		if out := o.node.Run(t, "consume", "people", c.flag, c.text).Want(c.exit, c.want); strings.Contains(out, `"open"`) {
			t.Errorf("%s %s prints %q", c.flag, c.text, out)
		}
	}
	if shown := o.do("search", "Record time before", "2021-01-01T00:00"); !slices.Equal(shown, []string{"null"}) {
		t.Errorf("the old records are %q", shown)
	}
	if out := o.run("consume people --record-until 30d -o json", "gone"); strings.Count(out, "\n") != 1 {
		t.Errorf("the old records are %s", out)
	}
	o.do("kafkasValues")

	key := []byte{0, 0, 0, 9}
	o.do("publishBinaryKey", fmt.Sprintf("0x%X", key))
	want := kgo.StickyKeyPartitioner(nil).ForTopic("people").Partition(&kgo.Record{Key: key}, 2)
	isCorrection := func(r *kgo.Record) bool { return slices.Equal(r.Key, key) && int(r.Partition) == want }
	if !slices.ContainsFunc(poll(t, rig.KafkaClient(t, o.node, kgo.ConsumeTopics("people")), 5), isCorrection) {
		t.Errorf("partition %d has no record with the binary key", want)
	}
}

// Release 0.10 ignores a search by key, and forgets the place of a partition that it undeletes.
func TestOperator_duringAnUpgrade(t *testing.T) {
	t.Parallel()
	b, c := startBrowser(t), harness.LastRelease.StartCluster(t, 2)
	harness.Must(t, dial(t, c.Nodes[0], "").Create(t.Context(), "old", map[string]string{"initial-cluster-size": "1", "queue-leader-locator": "client-local"}))
	c.Nodes[0].Publish(t, "old", numbered(3)...)
	o := operator{b, c.Nodes[1]}
	o.node.Stop()
	harness.Must(t, o.node.TryUpgrade())
	o.do("connect", o.node.HTTP)
	o.do("signIn", "guest", "guest")
	o.do("searchAtOldLeader")

	o.run("super create sales --partitions 2")
	o.run("super delete sales --yes")
	o.node.Run(t, "stream", "undelete", "sales-0").Want(7, "could not return any more")
	o.run("stream undelete sales", "2 partitions")
}

// A proxy cuts the connection after the node has stored the message. Chromium then sends it again by itself.
func TestOperator_publishesOnce(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.run("stream create notes")
	target, err := url.Parse(o.node.HTTP)
	harness.Must(t, err)
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ModifyResponse: func(r *http.Response) error {
			if r.Request.Method == http.MethodPost && strings.HasSuffix(r.Request.URL.Path, "/messages") {
				panic(http.ErrAbortHandler)
			}
			return nil
		},
	})
	defer proxy.Close()
	o.do("connect", proxy.URL)
	o.do("signIn", "guest", "guest")
	o.do("publishUnanswered")
	if out := o.run("consume notes"); out != "once\n" {
		t.Errorf("the stream has %q", out)
	}
}

func TestOperator_seesWhatIsMissing(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	o := operator{startBrowser(t), c.Nodes[0]}
	o.run("super create single --partitions 3 --replicas 1")
	for i := range 3 {
		o.node.Publish(t, fmt.Sprint("single-", i), numbered(100)...)
		o.run(fmt.Sprint("tracking set single-", i, " billing 9"))
	}
	o.run("stream create other")
	o.node.Publish(t, "other", numbered(10)...)
	o.run("tracking set other elsewhere 0")
	c.Nodes[2].Kill()
	o.do("connect", o.node.HTTP)
	o.do("signIn", "guest", "guest")
	o.do("deadPartition")
	o.run("super describe single", "n3 (down)")
	o.node.Kill()
	o.do("see", "Node n1 does not answer. Try the console of n2 at "+strings.TrimPrefix(c.Nodes[1].HTTP, "http://"))
}

func TestOperator_groupsAndUsers(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.run("super create left --partitions 2")
	o.run("stream create right")
	o.run("super create wide --partitions 1")
	o.run("stream create wide-2024")
	o.run("super create pay --partitions 1")
	o.run("super create pay-2024 --partitions 1")
	for _, stream := range []string{"left-0", "left-1", "right"} {
		o.node.Publish(t, stream, numbered(20)...)
		o.run("tracking set " + stream + " audit 4")
	}
	c := rig.KafkaClient(t, o.node)
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group = "zero"
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "right", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}}
	_, err := commit.RequestWith(t.Context(), c)
	harness.Must(t, err)

	o.do("groupTotal")
	o.do("committedZero")
	for path, want := range map[string]uint64{"left-0/tracking/audit": 20, "left-1/tracking/audit": 20, "right/tracking/audit": 20, "right/tracking/zero": 5} {
		if got := *rig.GetJSON[admin.TrackingEntry](t, o.node, "/api/v1/streams/%2F/"+path).Committed; got != want {
			t.Errorf("%s has the committed offset %d, want %d", path, got, want)
		}
	}
	o.do("addReader")
	reader, err := client.Dial(t.Context(), client.Config{Addr: o.node.Stream, User: "reader", Password: "reader"})
	harness.Must(t, err)
	defer reader.Abort()
	for stream, allowed := range map[string]bool{"left-0": true, "left-1": true, "right": false} {
		if _, err := reader.Subscribe(t.Context(), client.ConsumerConfig{Stream: stream, Offset: client.First(), Deliver: func(*client.Delivery) {}}); (err == nil) != allowed {
			t.Errorf("the new user reads %s: %v", stream, err)
		}
	}
}
