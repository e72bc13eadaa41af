//go:build cases

package kafka

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	compact       = "cleanup.policy=compact"
	compactDelete = "cleanup.policy=compact,delete"
)

// tableRecords is how many records createTable stores. Each fills a segment, so retention can delete it.
const tableRecords = 8

func keyed(key, value string) *kgo.Record {
	return &kgo.Record{Key: []byte(key), Value: []byte(value), Timestamp: time.Now()}
}

// createTable makes a topic of one partition, in which only the first record has the key quiet. Its records are too young
// for the cleaner.
func (c *conn) createTable(topic string, configs ...string) {
	c.t.Helper()
	c.create(topic, 1, append(configs, "segment.bytes=65536", "min.compaction.lag.ms=3600000")...)
	key := "quiet"
	for i := range tableRecords {
		b := encodedBatch(c.t, "none", keyed(key, strings.Repeat("v", 70_000)))
		c.await(0, produce(topic, numbered(b, i))) // a bucket's first upload begins an epoch
		key = "busy"
	}
}

// wantTable checks that the leader's retention leaves all records of createTable.
func wantTable(s rig.Site, topic string) {
	s.T.Helper()
	c := dialOnceOpen(s.T, s.Node, topic)
	s.Run("stream retention --run", topic)
	var keys []string
	c.each(topic, c.offset(topic, earliest), func(r *kgo.Record) { keys = append(keys, string(r.Key)) })
	same(s.T, "V1: the keys of "+topic, strings.Join(keys, " "), "quiet"+strings.Repeat(" busy", tableRecords-1))
}

func awaitLoss(s rig.Site, topic string) {
	s.T.Helper()
	c := dialOnceOpen(s.T, s.Node, topic)
	rig.Eventually(s.T, topic+" loses its first record", func() bool {
		s.Run("stream retention --run", topic)
		return c.offset(topic, earliest) > 0
	})
}

func TestCompact_needsNoSetting(t *testing.T) {
	n, c := start(t, "--kafka-compact-topics=refuse")
	awaitLog(t, n, "kafka.compact_topics is ignored")
	c.create("table", 1, compact, "max.compaction.lag.ms=60000")
	c.create("orders", 1)
	c.want(0, editConfigs("orders", "cleanup.policy+=compact"))
	for _, stream := range []string{"table-0", "orders-0"} {
		d := describe(t, n, stream)
		same(t, stream+" is cleaned", d.Compact && !d.KeepsAllRecords, true)
	}
	c.want(40, editConfigs("table", "min.compaction.lag.ms=60001"))
}

// The export of release 0.10 has promised that the topic keeps every record.
func TestCompact_anOldTopicWaitsForAnOperator(t *testing.T) {
	n, c := start(t)
	s := rig.Site{T: t, Node: n}
	file := filepath.Join(t.TempDir(), "old.json")
	harness.Must(t, os.WriteFile(file, []byte(`{"queues": [
		{"name": "table", "vhost": "/", "durable": true, "type": "stream", "millrace_kafka_configs": {"cleanup.policy": "compact"}},
		{"name": "windows", "vhost": "/", "durable": true, "type": "stream", "millrace_kafka_configs": {"cleanup.policy": "compact,delete", "retention.bytes": "5000"}}]}`), 0o600))
	s.Expect(0, "keeps all records", "import definitions", file)
	s.Expect(0, "keeps all records", "stream describe table")
	says(t, c.want(40, editConfigs("table", "max.compaction.lag.ms=60000")).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorMessage, "stream compact")
	c.want(0, editConfigs("table", "segment.ms=1000"))
	same(t, "it keeps all records after a tool's change", describe(t, n, "table").KeepsAllRecords, true)
	same(t, "the size limit", describe(t, n, "windows").Arguments["max-length-bytes"], "")

	remedy := rig.AwaitProblem(t, n, "keeps_all_records")
	s.Expect(0, `would start to compact "table"`, "stream compact table --dry-run")
	s.Expect(terminal.Unsafe, "--accept retention", "stream compact --all --yes")
	same(t, "it keeps all records after a refusal", describe(t, n, "table").KeepsAllRecords, true)
	remedy.Run("stream compact table --yes", `started to compact "table"`)
	remedy.Run("stream compact --all --yes --accept retention", `started to compact "windows"`)
	remedy.Ends()
	s.Expect(0, "nothing to change", "stream compact table --yes")
	same(t, "the size limit afterwards", describe(t, n, "windows").Arguments["max-length-bytes"], "5000")
	c.want(0, editConfigs("table", "max.compaction.lag.ms=60000"))
}

func TestCompact_anOperatorPolicyRefusesWhatExceedsIt(t *testing.T) {
	n, c := start(t)
	s := rig.Site{T: t, Node: n}
	c.create("earlier", 1, compact)
	s.Run("policy set cap .* --yes --operator --max-age 1h")
	c.want(0, editConfigs("earlier", "segment.ms=1000"))
	c.create("windows", 1, compactDelete, "retention.ms=3600000")
	c.want(44, editConfigs("windows", "retention.ms=7200000"))
	c.want(44, editConfigs("windows", compact))
	says(t, new(fmt.Sprint(s.Call("PUT", streamPath("windows-0")+"/retention", map[string]string{"max-age": "2h"}, nil))), "operator policy")

	message := c.want(44, createTopic("table", 2, compact)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage
	exemption := regexp.MustCompile(`pattern (\S+), the priority (\d+) and the max-age (\w+)`).FindStringSubmatch(*message)
	s.Run("policy set tables --operator --yes", exemption[1], "--priority", exemption[2], "--max-age", exemption[3])
	c.create("table", 2, compact)
}

// Connect and Kafka Streams read their topics' configs back, and refuse to start if those differ.
func TestCompact_remembersTheLimitsThatItDoesNotApply(t *testing.T) {
	n, c := start(t)
	const limits = " retention.bytes=5000 retention.ms=60000"
	inForce := func() string {
		arguments := describe(t, n, "table-1").Arguments
		return arguments["max-length-bytes"] + "/" + arguments["max-age"]
	}
	c.create("table", 2, compact, "retention.bytes=5000", "retention.ms=60000")
	for _, row := range []struct{ edit, declared, inForce string }{
		{compact, compact + limits, "/"},
		{"cleanup.policy+=delete", compactDelete + limits, "5000/60s"},
		{"retention.bytes=7000", compactDelete + " retention.bytes=7000 retention.ms=60000", "7000/60s"},
		{"cleanup.policy-=delete", compact + " retention.bytes=7000 retention.ms=60000", "/"},
		{"retention.ms=1000", compact + " retention.bytes=7000 retention.ms=1000", "/"},
		{"cleanup.policy", "retention.bytes=7000 retention.ms=1000", "7000/1s"},
		{compact, compact + " retention.bytes=7000 retention.ms=1000", "/"},
	} {
		c.want(0, editConfigs("table", row.edit))
		same(t, "the configs after "+row.edit, c.declared("table"), row.declared)
		same(t, "the limits after "+row.edit, inForce(), row.inForce)
	}

	c.create("limited", 2)
	run(t, n, "stream retention limited-1 --set max-age=1h")
	says(t, c.want(44, alterConfigs("limited", compact)).(*kmsg.AlterConfigsResponse).Resources[0].ErrorMessage, "max-age 1h set on the stream")
	run(t, n, "stream retention limited-1 --set max-age=default")
	c.want(0, alterConfigs("limited", compactDelete, "retention.ms=60000"))
	run(t, n, "stream retention limited --set max-age=1h") // longer than its own
	c.want(44, editConfigs("limited", compact))
}

func TestCompact_noPolicyDeletesARecord(t *testing.T) {
	t.Parallel()
	for policy, asConfig := range map[string]string{
		"--max-bytes 3000": "retention.bytes=3000", "--operator --max-bytes 3000": "retention.bytes=3000",
		"--max-age 1s": "retention.ms=1000", "--operator --max-age 1s": "retention.ms=1000",
	} {
		t.Run(policy, func(t *testing.T) {
			n, c := start(t)
			s := rig.Site{T: t, Node: n}
			c.createTable("earlier", compact)
			c.createTable("windows", compactDelete, "retention.ms=86400000")
			s.Expect(0, "exempt, because no policy limits a compact topic: earlier-0, windows-0\n", "policy set all .* --yes "+policy)
			s.Run("policy set tables ^later --yes --operator --priority 1 --max-age 100y")
			c.createTable("later", compact)
			c.createTable("control")
			awaitLoss(s, "control")
			for _, topic := range []string{"earlier", "windows", "later"} {
				wantTable(s, topic)
			}
			c.want(44, editConfigs("earlier", "cleanup.policy=delete"))
			wantTable(s, "earlier")
			c.want(0, editConfigs("earlier", "cleanup.policy=delete", asConfig))
			awaitLoss(s, "earlier")
		})
	}
}

// A tool sends back the limit that it has read, which is the operator policy's. Its own, longer one would return.
func TestCompact_keepsItsOwnLimitAboveAShownOne(t *testing.T) {
	n, c := start(t)
	run(t, n, "policy set hour .* --yes --operator --max-age 1h")
	c.create("orders", 1, "retention.ms=86400000")
	c.want(44, alterConfigs("orders", compactDelete, "retention.ms=3600000"))
	c.want(0, alterConfigs("orders", compactDelete, "retention.ms=1800000"))
	same(t, "the limit in force", describe(t, n, "orders-0").Arguments["max-age"], "1800s")
}

func TestCompact_noSizeLimitDeletesARecord(t *testing.T) {
	n, c := start(t)
	s := rig.Site{T: t, Node: n}
	c.createTable("table", compact, "retention.bytes=3000", "retention.ms=1000")
	c.createTable("windows", compactDelete, "retention.bytes=3000", "retention.ms=-1")
	c.createTable("altered", "retention.bytes=1000000", "retention.ms=3600000") // which stay its streams' arguments
	c.want(0, editConfigs("altered", compact, "retention.bytes=3000"))
	c.createTable("control", "retention.bytes=3000")
	c.createTable("expiring", compactDelete, "retention.ms=1000")
	awaitLoss(s, "control")
	awaitLoss(s, "expiring")
	for _, topic := range []string{"table", "windows", "altered"} {
		wantTable(s, topic)
	}
}

// A client of another port can neither give a stream the mark nor take it away, and needs no keys.
func TestCompact_isInvisibleToOtherPorts(t *testing.T) {
	n, c := start(t)
	s := rig.Site{T: t, Node: n}
	c.create("table", 1, compact, "retention.ms=1000")
	says(t, new(fmt.Sprint(s.Connect().Create(bounded(t), "table-0", nil))), "already exists")
	says(t, new(fmt.Sprint(s.Connect().Create(bounded(t), "table-0", map[string]string{"cleanup.policy": "delete"}))), "already exists")
	harness.Must(t, s.Connect().Create(bounded(t), "forged", map[string]string{"cleanup.policy": "compact"}))
	same(t, "a forged mark", describe(t, n, "forged").Compact, false)
	same(t, "the true mark", describe(t, n, "table-0").Compact, true)
	n.Publish(t, "table-0", []byte("keyless"))
	c.wantLog("table", 0, "0:keyless")
	for _, line := range []string{"stream describe table-0", "super describe table"} {
		s.Expect(0, "keeps the last record of each key", line)
	}
}

func TestCompact_showsNoRememberedLimitAsInForce(t *testing.T) {
	n, c := start(t)
	s := rig.Site{T: t, Node: n}
	c.create("table", 1, compact, "retention.ms=60000", "retention.bytes=1000")
	c.create("windows", 1, compactDelete, "retention.ms=60000", "retention.bytes=1000")
	for _, line := range []string{"stream describe ", "stream retention "} {
		s.Expect(0, "no max-age by its Kafka configs, no max-bytes by its Kafka configs", line+"table-0")
		s.Expect(0, "max-age by its Kafka configs, max-bytes by its Kafka configs", line+"windows-0")
	}
}

func TestCompact_refusesARecordWithoutAKey(t *testing.T) {
	n, c := start(t)
	long := strings.Repeat("v", 500)
	keyless := &kgo.Record{Value: []byte(long), Timestamp: time.Now()}
	tombstone := &kgo.Record{Key: []byte("k"), Timestamp: time.Now()}
	c.create("control", 1, "compression.type=producer")
	c.create("converted", 1, compact, unpacked)
	c.create("packed", 1, compactDelete, "compression.type=producer")
	codecs := []string{"none", "gzip", "zstd"}
	for _, codec := range codecs {
		bad := encodedBatch(t, codec, keyed("k", long), keyed("k", long), keyless)
		c.want(0, produce("control", bad))
		for _, topic := range []string{"converted", "packed"} {
			answer := produced(c.want(87, produce(topic, bad)))[0]
			says(t, answer.ErrorMessage, "record 2 has no key")
			if named := answer.ErrorRecords; len(named) != 1 || named[0].RelativeOffset != 2 {
				t.Errorf("the answer names the records %+v", named)
			}
			c.want(0, produce(topic, encodedBatch(t, codec, keyed("k", long), keyed("", long), tombstone)))
		}
	}
	for _, topic := range []string{"converted", "packed"} {
		same(t, "the end of "+topic, c.offset(topic, latest), int64(3*len(codecs)))
	}
	awaitMetric(t, n, "kafka_batches_packed_total", 2*len(codecs))
}

func TestCompact_deleteRecordsNeedsThePolicyDelete(t *testing.T) {
	n, c := start(t)
	c.createTable("table", compact)
	c.want(44, deleteRecords("table", 3))
	wantTable(rig.Site{T: t, Node: n}, "table")
	c.want(0, editConfigs("table", compactDelete))
	c.want(0, deleteRecords("table", 3))
	same(t, "the start", c.offset("table", earliest), 3)
}

// The calls go to a node that does not lead, which forwards a trim.
func TestCompact_anOperatorMustAcceptALoss(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	run(t, cluster.Nodes[0], "user tags guest administrator kafka-alter")
	c := dial(t, cluster.Nodes[0])
	c.createTable("table", compact)
	harness.Must(t, cluster.AwaitFollowed("table-0"))
	s := rig.Site{T: t, Node: cluster.Nodes[0]}
	if cluster.Leader("table-0") == s.Node {
		s.Node = cluster.Nodes[1]
	}
	changes := []string{
		"stream trim table-0 --before 2", "stream retention table --set max-bytes=3000", "stream retention table-0 --set max-age=1h",
		"stream trim table --all", "stream grow table --partitions 2",
	}
	for _, line := range changes {
		s.Expect(terminal.Unsafe, "--accept compact", line+" --yes")
	}
	for _, line := range changes[1:3] {
		s.Expect(0, "--accept compact", line+" --dry-run")
	}
	// A script may send no accept.
	for _, err := range []error{
		s.Call("POST", streamPath("table-0")+"/trim", admin.TrimRequest{All: true}, nil),
		s.Call("POST", streamPath("table")+"/trim?partitions=all", admin.TrimRequest{All: true}, nil),
		s.Call("PUT", streamPath("table")+"/retention?partitions=all", map[string]string{"max-length-bytes": "1"}, nil),
	} {
		says(t, new(fmt.Sprint(err)), "compact topic")
	}
	says(t, c.want(44, createPartitions("table", 2)).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorMessage, "compact")
	s.Run("stream retention table --set max-age=none")
	wantTable(s, "table")

	s.Run(changes[0] + " --yes --accept compact")
	c.await(1, fetch("table", 1))
	s.Run(changes[1] + " --yes --accept compact")
	c.await(1, fetch("table", 2))
	for _, line := range changes[2:] {
		s.Run(line + " --yes --accept compact")
	}
	same(t, "the new partition's mark", describe(t, s.Node, "table-1").Compact, true)
	same(t, "the audit log's findings", strings.Count(s.Run("events -o json"), "went on despite a finding"), len(changes))
}
