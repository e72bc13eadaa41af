//go:build cases

package kafka

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// kafkaConfigs has each topic config of Kafka 4.4 and 3.9, with a value that Kafka takes and that is not our default, where
// there is one. The values after it are refused: Kafka refuses them too, or they promise what Millrace does not do.
var kafkaConfigs = []string{
	"cleanup.policy=delete compact,purge purge",
	"compression.gzip.level=6 0 10",
	"compression.lz4.level=17 18",
	"compression.type=zstd ZSTD none",
	"compression.zstd.level=-5 23",
	"delete.retention.ms=0 -1",
	"errors.deadletterqueue.group.enable=FALSE true",
	"file.delete.delay.ms=1 1s",
	"flush.messages=1 0",
	"flush.ms=+5 -5",
	"follower.replication.throttled.replicas=* *,0:1",
	"index.interval.bytes=1 2147483648",
	"leader.replication.throttled.replicas=0:1,1:2 0",
	"local.retention.bytes=5 -3",
	"local.retention.ms=5 -3",
	"max.compaction.lag.ms=86400000 0",
	"max.decompressed.message.bytes=2147483639 1000",
	"max.message.bytes=2147483647 -1",
	"message.downconversion.enable=false no",
	"message.format.version=2.8-IV1 latest",
	"message.timestamp.after.max.ms=9223372036854775807 3600000",
	"message.timestamp.before.max.ms=9223372036854775807 1",
	"message.timestamp.difference.max.ms=9223372036854775807 1",
	"message.timestamp.type=LogAppendTime createtime",
	"min.cleanable.dirty.ratio=0.010 1.5 NaN",
	"min.compaction.lag.ms=60000 -1",
	"min.insync.replicas=1 0 2",
	"preallocate=true 1",
	"remote.copy.lag.bytes=5 -2",
	"remote.copy.lag.ms=5 -2",
	"remote.log.copy.disable=true x",
	"remote.log.delete.on.disable=true x",
	"remote.storage.enable=false true",
	"retention.bytes=-2 1GB",
	"retention.ms=86400001 -2 7d",
	"segment.bytes=1048576 0",
	"segment.index.bytes=4 3",
	"segment.jitter.ms=7 -1",
	"segment.ms=600000 0",
	"unclean.leader.election.enable=true maybe",
}

func TestConfigs_areKeptOrRefusedByName(t *testing.T) {
	n, c := start(t)
	c.create("altered", 2)
	var all []string
	refused := []string{"internal.segment.bytes=1000", "Retention.ms=1000", "retention.hours=1"}
	for _, row := range kafkaConfigs {
		words := strings.Fields(row)
		all = append(all, words[0])
		name, _, _ := strings.Cut(row, "=")
		for _, value := range words[1:] {
			refused = append(refused, name+"="+value)
		}
	}
	for _, config := range refused {
		says(t, c.want(40, createTopic("new", 1, config)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage, config)
		says(t, c.want(40, alterConfigs("altered", config)).(*kmsg.AlterConfigsResponse).Resources[0].ErrorMessage, config)
		c.want(40, editConfigs("altered", config))
	}
	same(t, "the configs after refusals", c.declared("altered"), "")

	defaults := strings.Fields(c.configs(describeConfigs("altered")))
	same(t, "the number of described configs", len(defaults), len(kafkaConfigs))
	c.create("copied", 1, defaults...)

	creation := createTopic("created", 48, all...)
	creation.Version = 7
	created := c.want(0, creation).(*kmsg.CreateTopicsResponse).Topics[0]
	var answered []string
	for _, config := range created.Configs {
		answered = append(answered, config.Name+"="+*config.Value)
	}
	same(t, "the creation's configs", strings.Join(answered, " "), strings.Join(all, " "))
	same(t, "its partitions and replicas", fmt.Sprint(created.NumPartitions, created.ReplicationFactor), "48 1")
	same(t, "its id", created.TopicID, c.want(0, metadata("created")).(*kmsg.MetadataResponse).Topics[0].TopicID)
	c.want(0, alterConfigs("altered", all...))

	n.Kill()
	n.Restart()
	c = dialOnceOpen(t, n, "created")
	for _, topic := range []string{"created", "altered"} {
		same(t, "the configs of "+topic, c.declared(topic), strings.Join(all, " "))
		same(t, "its max-age", describe(t, n, topic+"-1").Arguments["max-age"], "86401s")
	}
}

func TestConfigs_areReplacedOrEdited(t *testing.T) {
	const throttled = "leader.replication.throttled.replicas"
	n, c := start(t)
	c.create("orders", 2, "retention.ms=60000", "retention.bytes=5000000")
	limits := func() string {
		r := rig.GetJSON[admin.Retention](t, n, streamPath("orders-1")+"/retention")
		return fmt.Sprint(r.MaxAgeMS, r.MaxBytes)
	}
	wantLimits := func(want string) {
		t.Helper()
		rig.Eventually(t, "the leader has the limits "+want, func() bool { return limits() == want })
	}
	c.want(0, editConfigs("orders", "retention.ms=120000", throttled+"+=0:1,0:2", "cleanup.policy+=delete", "segment.ms", "of.another.broker"))
	c.want(0, editConfigs("orders", throttled+"-=0:1", "cleanup.policy"))
	same(t, "the edited configs", c.declared("orders"), throttled+"=0:2 retention.bytes=5000000 retention.ms=120000")
	wantLimits("120000 5000000")
	c.want(0, alterConfigs("orders", "retention.bytes=7000000"))
	wantLimits("0 7000000")
	// A client of another port repeats the declaration.
	declaration := map[string]string{"max-age": "60s", "max-length-bytes": "5000000"}
	same(t, "a repeated declaration", strings.Contains(fmt.Sprint(rig.Dial(t, n).Create(bounded(t), "orders-1", declaration)), "already exists"), true)

	before := len(rig.GetJSON[admin.EventList](t, n, admin.EventsPath).Events)
	validated := editConfigs("orders", "retention.ms=1")
	validated.ValidateOnly = true
	twice := editConfigs("orders", "retention.ms=1")
	twice.Resources = slices.Repeat(twice.Resources, 2)
	null := alterConfigs("orders", "retention.ms=1")
	null.Resources[0].Configs[0].Value = nil
	broker := editConfigs("", "num.partitions=3")
	broker.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
	for q, code := range map[kmsg.Request]int16{
		validated: 0, alterConfigs("orders", "retention.bytes=7000000"): 0, editConfigs("orders", "retention.ms"): 0,
		editConfigs("orders", "cleanup.policy+=purge"): 40, editConfigs("orders", "flush.ms+=1"): 40,
		editConfigs("orders", throttled+"="+strings.Repeat("0:1,", 1024)): 40,
		editConfigs("orders", "flush.ms=1", "flush.ms"):                   42, twice: 42, null: 42, broker: 44, editConfigs("orders-1", "flush.ms=1"): 17,
	} {
		c.want(code, q)
	}
	same(t, "the configs", c.declared("orders"), "retention.bytes=7000000")
	same(t, "audit entries", len(rig.GetJSON[admin.EventList](t, n, admin.EventsPath).Events), before)

	harness.Must(t, rig.Dial(t, n).Create(bounded(t), "plain", map[string]string{"max-age": "2D"}))
	c.want(0, editConfigs("plain", "flush.ms=1"))
	same(t, "the configs of another port's stream", c.declared("plain"), "flush.ms=1 retention.ms=172800000")
}

func TestConfigs_concurrentEditsAllCount(t *testing.T) {
	n, c := start(t)
	c.create("orders", 3)
	edits := []string{"delete.retention.ms=1", "file.delete.delay.ms=2", "flush.ms=3", "local.retention.ms=4", "segment.jitter.ms=5", "segment.ms=6"}
	together(t, len(edits), func(t *testing.T, i int) { dial(t, n).want(0, editConfigs("orders", edits[i])) })
	same(t, "the configs", c.declared("orders"), strings.Join(edits, " "))
}

// Strimzi and Terraform repeat their configs. An operator's limit must outlast that, and show.
func TestConfigs_yieldToAnOperator(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2, "retention.ms=7200000")
	described := func(name string) string {
		config := c.want(0, describeConfigs("orders", name)).(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0]
		return fmt.Sprint(*config.Value, " ", int(config.Source))
	}
	for _, row := range []struct {
		names       string
		refused     []string
		set, revoke func()
	}{{
		names:   "set on the stream",
		refused: []string{"7200000", "1000", "-1"},
		set:     func() { run(t, n, "stream retention orders --set max-age=1h") },
		revoke:  func() { run(t, n, "stream retention orders --set max-age=default") },
	}, {
		names:   `operator policy "hour"`,
		refused: []string{"7200000", "-1"},
		set:     func() { run(t, n, "policy set hour ^orders --operator --max-age 1h --yes") },
		revoke:  func() { harness.Must(t, n.Call("DELETE", n.Management+"/api/operator-policies/%2F/hour", nil, nil)) },
	}} {
		row.set()
		same(t, "a declared limit under "+row.names, described("retention.ms"), "3600000 1")
		for _, value := range row.refused {
			says(t, c.want(44, alterConfigs("orders", "retention.ms="+value)).(*kmsg.AlterConfigsResponse).Resources[0].ErrorMessage, row.names)
			c.want(44, editConfigs("orders", "retention.ms="+value))
		}
		c.want(0, editConfigs("orders", "flush.ms=1"))
		c.want(0, alterConfigs("orders"))
		same(t, "an undeclared limit under "+row.names, described("retention.ms"), "3600000 3")
		same(t, "the limit in force", describe(t, n, "orders-1").Arguments["max-age"], "1h")
		row.revoke()
		same(t, "no limit", described("retention.ms"), "-1 5")
		c.want(0, editConfigs("orders", "retention.ms=7200000"))
	}
}

// Many tools send back all that they have read. Whatever an operator has overridden, that must shorten no partition's limit,
// neither at once nor when the override ends.
func TestConfigs_thatAreWrittenBackShortenNothing(t *testing.T) {
	n, c := start(t)
	limits := func(stream string) string {
		arguments := describe(t, n, stream).Arguments
		delete(arguments, "compression.type") // the default is now declared
		return fmt.Sprint(arguments)
	}
	for i, row := range []struct {
		declared, set, lift string
		code                int16
	}{
		{"retention.ms=2592000000", "stream retention NAME --set max-age=1h", "stream retention NAME --set max-age=default", 0},
		{"retention.ms=2592000000", "stream retention NAME-1 --set max-age=1h", "stream retention NAME-1 --set max-age=default", 44},
		{"retention.bytes=-1", "stream retention NAME-0 --set max-bytes=1GB", "stream retention NAME-0 --set max-bytes=default", 44},
		{"retention.bytes=9000000000", "policy set brief ^NAME --operator --max-bytes 1GB --yes", "policy delete brief --operator --yes", 0},
		{"flush.ms=1", "policy set brief ^NAME --operator --max-age 1h --yes", "policy delete brief --operator --yes", 0},
	} {
		topic := fmt.Sprint("t", i)
		c.create(topic, 2, row.declared)
		before := limits(topic+"-0") + limits(topic+"-1")
		run(t, n, strings.ReplaceAll(row.set, "NAME", topic))
		shown := strings.Fields(strings.ReplaceAll(c.configs(describeConfigs(topic)), "*", ""))
		c.want(row.code, alterConfigs(topic, shown...))
		c.want(row.code, editConfigs(topic, shown...))
		run(t, n, strings.ReplaceAll(row.lift, "NAME", topic))
		same(t, "the limits after "+row.set, limits(topic+"-0")+limits(topic+"-1"), before)
	}

	// Terraform waits until it reads back what it has declared.
	c.create("undeclared", 2)
	run(t, n, "stream retention undeclared --set max-age=1h")
	c.want(0, alterConfigs("undeclared", "retention.ms=3600000"))
	same(t, "the limit", c.declared("undeclared"), "retention.ms=3600000")
	run(t, n, "stream retention undeclared --set max-age=default")
	same(t, "the limit afterwards", c.declared("undeclared"), "retention.ms=-1")

	// A longer limit is taken over, so that an operator can hand it to the topic's owner.
	c.create("longer", 2, "retention.ms=60000")
	run(t, n, "stream retention longer --set max-age=1h")
	c.want(0, editConfigs("longer", "retention.ms=3600000"))
	run(t, n, "stream retention longer --set max-age=default")
	same(t, "the limit", c.declared("longer"), "retention.ms=3600000")
}

// Nobody may rely on a retention that one partition lacks.
func TestConfigs_showThePartitionsLowestLimit(t *testing.T) {
	const month = "retention.ms=2592000000"
	n, c := start(t)
	c.create("orders", 2, month)
	file := t.TempDir() + "/definitions.json"
	run(t, n, "export definitions "+file)
	c.want(0, alterConfigs("orders", "retention.ms=3600000"))
	c.want(0, createPartitions("orders", 10))
	exported, err := os.ReadFile(file)
	harness.Must(t, err)
	last := bytes.LastIndex(exported, []byte("2592000000")) // of the second partition
	harness.Must(t, os.WriteFile(file, slices.Concat(exported[:last], bytes.Replace(exported[last:], []byte("2592000000"), []byte("3600000"), 1)), 0o600))
	run(t, n, "import definitions "+file)
	same(t, "the configs", c.declared("orders"), "retention.ms=3600000")
	n.Run(t, "stream", "describe", "orders").Want(0, "configs differ")
	says(t, c.want(44, alterConfigs("orders", "retention.ms=3600000")).(*kmsg.AlterConfigsResponse).Resources[0].ErrorMessage, `would shorten "orders-0"`)
	c.want(0, editConfigs("orders", month))
	same(t, "the repaired configs", c.declared("orders"), month)

	run(t, n, "stream retention orders-9 --set max-age=1m")
	same(t, "the configs with one set limit", c.declared("orders"), "retention.ms=60000")
	run(t, n, "stream retention orders-9 --set max-age=default")

	c.want(0, editConfigs("orders", "retention.ms"))
	run(t, n, "policy set others ^orders- --max-age 1d --priority -1 --yes")
	run(t, n, "policy set keep ^orders-[0-9]$ --max-age 365d")
	says(t, c.want(44, createPartitions("orders", 11)).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorMessage, `"orders-10" would keep less`)
	run(t, n, "policy set keep ^orders- --max-age 365d")
	c.want(0, createPartitions("orders", 11))
}

func TestConfigs_maxMessageBytesLimitsABatch(t *testing.T) {
	_, c := start(t)
	fits := sequenced(7, 0, filler(2, 100)...)
	c.create("orders", 1, fmt.Sprint("max.message.bytes=", len(fits.AppendTo(nil))))
	says(t, produced(c.want(10, produce("orders", sequenced(7, 0, filler(2, 101)...))))[0].ErrorMessage, "max.message.bytes")
	c.want(0, produce("orders", fits))
	c.want(0, produce("orders", compressed(t, "zstd", batch(filler(50, 100)...))))
	c.want(0, alterConfigs("orders"))
	c.want(0, produce("orders", sequenced(7, 2, filler(2, 101)...)))
	same(t, "the end", c.offset("orders", latest), 54)
}

// The answer is written in pieces.
func TestConfigs_ofManyTopicsAtOnce(t *testing.T) {
	_, c := start(t)
	q := describeConfigs("missing")
	for i := range 40 {
		c.create(fmt.Sprint("t", i), 1, fmt.Sprint("flush.ms=", i))
		q.Resources = append(q.Resources, describeConfigs(fmt.Sprint("t", i)).Resources[0])
	}
	for i := range 200 { // a length of two bytes
		q.Resources = append(q.Resources, describeConfigs(fmt.Sprint("missing", i)).Resources[0])
	}
	for q.Version = 0; q.Version <= 4; q.Version++ {
		resources := c.want(3, q).(*kmsg.DescribeConfigsResponse).Resources
		same(t, "resources", len(resources), len(q.Resources))
		for i, r := range resources[1:41] {
			at := slices.IndexFunc(r.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == "flush.ms" })
			same(t, r.ResourceName, *r.Configs[at].Value, fmt.Sprint(i))
		}
	}

	validated := createTopic("first", 1)
	validated.Version = 7
	validated.ValidateOnly = true
	for i := range 500 {
		validated.Topics = append(validated.Topics, createTopic(fmt.Sprint("new", i), 1).Topics[0])
	}
	answers := c.want(0, validated).(*kmsg.CreateTopicsResponse).Topics
	same(t, "the configs of topic 500", len(answers[499].Configs), len(kafkaConfigs))
	same(t, "the codes of topic 501", fmt.Sprint(answers[500].ErrorCode, answers[500].ConfigErrorCode), "0 44")
}

// changesOf has the calls that change a topic's configs or records.
func changesOf(topic string) []kmsg.Request {
	return []kmsg.Request{alterConfigs(topic, "retention.ms=7000000"), editConfigs(topic, "retention.ms=8000000"), deleteRecords(topic, 1)}
}

func TestAlterTag_isNeededEvenByAnAdministrator(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 1, "retention.ms=9000000")
	owner.store("orders", "a", "b")
	addUser(t, n, "app")
	run(t, n, "user tags app administrator")
	permit(t, n, "/", "app", everything)
	c := login(t, n, "app")
	for _, q := range changesOf("orders") {
		c.want(29, q)
	}
	says(t, c.ask(editConfigs("orders", "flush.ms=1")).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorMessage, "kafka-alter")
	same(t, "the configs", c.declared("orders"), "retention.ms=9000000")
	c.wantLog("orders", 0, "0:a 1:b")
	c.create("other", 1)
	c.want(0, deleteTopic("other"))

	remedy := rig.AwaitProblem(t, n, "kafka_alter_refused")
	n.Run(t, "status").Want(0, `DeleteRecords by "app" on "orders"`)
	same(t, "check lag warns", strings.Contains(n.Run(t, "check", "lag").Out, "kafka-alter"), false)
	remedy.Run("user tags app kafka-alter", "kafka-alter")
	remedy.Ends()
	for _, q := range changesOf("orders") {
		c.want(0, q)
	}
	var audited []string
	for _, e := range rig.GetJSON[admin.EventList](t, n, admin.EventsPath+"?name=orders-0").Events {
		if e.User == "app" && e.Port == "kafka" {
			audited = append(audited, e.Class+": "+e.Details)
		}
	}
	same(t, "the audit log", strings.Join(audited, "; "),
		"setting: retention.ms 7000000 (was 9000000); setting: retention.ms 8000000 (was 7000000); deletion: before partition:offset 0:1")
	same(t, "the HTTP API for the tag", n.Request("GET", "/api/v1/streams", nil, harness.As("app", "app")).Failure() != nil, true)
}

func TestAlterTag_changesNoMirror(t *testing.T) {
	primary, c := start(t)
	standby := rig.Site{T: t, Node: harness.Start(t, harness.WithKafka)}
	rig.Site{T: t, Node: primary}.Run("user add mover --tags administrator")
	c.create("orders", 1)
	c.store("orders", "a", "b")
	standby.Run("mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	standby.Await("orders-0", mirror.CaughtUp, 2)
	there := dial(t, standby.Node)
	there.await(0, metadata("orders"))
	for _, q := range changesOf("orders") {
		there.want(44, q)
	}
	there.wantLog("orders", 0, "0:a 1:b")
}

// As on Kafka, an empty cleanup.policy deletes nothing, and the limits return with delete.
func TestConfigs_emptyCleanupPolicyLiftsTheLimits(t *testing.T) {
	n, c := start(t)
	limits := func() string {
		arguments := describe(t, n, "orders-0").Arguments
		return arguments["max-age"] + " " + arguments["max-length-bytes"]
	}
	c.create("orders", 1, "cleanup.policy=", "retention.bytes=5000", "retention.ms=9000000")
	same(t, "V1: the limits", limits(), " ")
	c.store("orders", "without a key")
	c.want(0, editConfigs("orders", "retention.ms=8000000"))
	same(t, "the configs", c.declared("orders"), "cleanup.policy= retention.bytes=5000 retention.ms=8000000")
	c.want(0, editConfigs("orders", "cleanup.policy=delete"))
	same(t, "the limits with delete", limits(), "8000s 5000")
	c.want(0, editConfigs("orders", "cleanup.policy= "))
	same(t, "V1: the limits without it", limits(), " ")
}
