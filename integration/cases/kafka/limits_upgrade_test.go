//go:build cases

package kafka

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/catalog/catalogtest"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// limitsOf returns the age and the size that each stream keeps, by its virtual host and name.
func limitsOf(s rig.Site) map[string][2]int64 {
	limits := map[string][2]int64{}
	for _, stream := range rig.GetJSON[[]admin.Stream](s.T, s.Node, "/api/v1/streams") {
		arguments, err := catalog.ParseArguments(stream.Arguments)
		harness.Must(s.T, err)
		seconds, _ := arguments.MaxAgeSeconds()
		bytes, _ := arguments.MaxLength()
		limits[stream.VHost+" "+stream.Name] = [2]int64{cmp.Or(seconds, math.MaxInt64), cmp.Or(bytes, math.MaxInt64)}
	}
	return limits
}

func checkKept(s rig.Site, what string, had map[string][2]int64) error {
	has := limitsOf(s)
	for name, limits := range had {
		if has[name][0] < limits[0] || has[name][1] < limits[1] {
			return fmt.Errorf("V1: after %s, %s keeps %d seconds and bytes instead of %d", what, name, has[name], limits)
		}
	}
	return nil
}

// The last release itself says which limits the random streams have. Each seed has a virtual host.
func TestLimits_ofTheLastReleaseNeverFall(t *testing.T) {
	t.Parallel()
	const seeds = 8
	old := lastReleaseSite(t)
	old.Run("user tags guest administrator kafka-alter")
	for seed := range uint64(seeds) {
		vhost := fmt.Sprint("v", seed)
		old.Run("vhost add", vhost)
		drawn := catalogtest.Draw(t, seed)
		home, _ := drawn.VHost("/")
		harness.Must(t, old.Call("POST", old.Management+"/api/definitions/"+vhost, definitions.ExportVHost(drawn.State, home), nil))
	}
	had := limitsOf(old)
	same(t, "the streams", len(had), 2*seeds*len(catalogtest.Topics))
	folder := filepath.Join(t.TempDir(), "backup")
	file := filepath.Join(t.TempDir(), "definitions.json")
	old.RunRelease(harness.LastRelease, "backup", folder)
	old.RunRelease(harness.LastRelease, "export definitions", file)

	restored := emptySite(t)
	restored.Run("restore", folder)
	harness.Must(t, checkKept(restored, "a restore", had))
	restored.Kill()
	imported := emptySite(t)
	imported.Run("import definitions", file)
	harness.Must(t, checkKept(imported, "an import", had))
	imported.Kill()
	standby := emptySite(t)
	follow(standby, old)
	rig.Retry(t, hangs, func() error { return checkKept(standby, "a feed", had) })
	standby.Kill()

	old.Stop()
	harness.Must(t, old.TryUpgrade())
	rig.Eventually(t, "the audit log names a kept limit", func() bool { return strings.Contains(old.Run("events"), "kept the limits of topic") })
	harness.Must(t, checkKept(old, "the upgrade", had))
	old.Run("import definitions --accept retention", file)
	harness.Must(t, checkKept(old, "a repeated import", had))
	for seed := range uint64(seeds) {
		c := login(t, old.Node, fmt.Sprint("v", seed, ":guest"))
		for _, topic := range catalogtest.Topics {
			c.want(0, editConfigs(topic, "flush.ms=1"))
			c.ask(alterConfigs(topic, strings.Fields(c.declared(topic))...)) // it may be refused
		}
	}
	harness.Must(t, checkKept(old, "the tools' requests", had))
}

// Strimzi repeats a file whose limit a policy has lengthened. Neither it nor a careless operator may delete those records.
func TestLimits_thatAPolicyHasLengthenedOutlastTheUpgrade(t *testing.T) {
	t.Parallel()
	s := lastReleaseSite(t)
	s.Run("user tags guest administrator kafka-alter")
	s.Run("policy set big ^orders- --max-bytes 1GB")
	dial(t, s.Node).createTable("orders", "retention.bytes=3000")
	s.Stop()
	harness.Must(t, s.TryUpgrade())
	rig.Eventually(t, "the limit is set", func() bool {
		return describe(t, s.Node, "orders-0").Sources["max-length-bytes"].Kind == catalog.BySetting
	})
	dialOnceOpen(t, s.Node, "orders").want(44, editConfigs("orders", "retention.bytes=3000"))
	s.Expect(terminal.Unsafe, "--accept retention", "stream retention orders --set max-bytes=default")
	wantTable(s, "orders")
	s.Run("stream retention orders --set max-bytes=default --accept retention")
	awaitLoss(s, "orders")
}

func TestLimits_ofATopicBeatAPolicy(t *testing.T) {
	n, c := start(t)
	s := rig.Site{T: t, Node: n}
	c.createTable("earlier", "retention.bytes=-1")
	s.Expect(0, "these keep their own limit, from their Kafka configs or from --set: earlier-0\n", "policy set all .* --max-bytes 3000 --yes")
	c.createTable("later", "retention.bytes=1000000000")
	c.createTable("control")
	awaitLoss(s, "control")
	wantTable(s, "earlier")
	wantTable(s, "later")

	s.Run("policy set cap .* --operator --max-bytes 5000 --yes")
	awaitLoss(s, "earlier")
	c.create("capped", 1, "retention.bytes=-1")
	same(t, "the limit in force", c.declared("capped"), "retention.bytes=5000")
}

// Each record of createTable is a unit of 70 kB. So three fit under the limit, and four reach it.
func TestLimits_retentionBytesIsAFloor(t *testing.T) {
	n, c := start(t)
	s := rig.Site{T: t, Node: n}
	c.createTable("orders", "retention.bytes=250000")
	awaitLoss(s, "orders")
	s.Expect(0, "keeps at least that", "stream retention orders-0 --run")
	same(t, "V1: the kept records", tableRecords-c.offset("orders", earliest), 4)
	s.Expect(0, "deletes 1 message", "policy set cap .* --operator --max-bytes 260000 --dry-run")
	s.Run("policy set cap .* --operator --max-bytes 260000 --yes")
	rig.Eventually(t, "the cap makes it a ceiling", func() bool { return tableRecords-c.offset("orders", earliest) == 3 })
}

func TestLimits_aPolicyMissesNoTopic(t *testing.T) {
	const pattern = `^audit(-\d+)?$`
	n, c := start(t, "--kafka-auto-create=true")
	s := rig.Site{T: t, Node: n}
	s.Run("policy set all .* --max-age 1h")
	s.Run("policy set audit ^audit$ --max-age 365d --priority 1")
	c.ask(autoCreate("audit"))
	rig.Eventually(t, "status reports the refusal", func() bool { return strings.Contains(s.Run("status -o json"), "kafka_topic_refused") })
	c.want(44, createTopic("audit", 2))
	s.Expect(terminal.BadUsage, pattern, "stream create audit --partitions 2")
	same(t, "the topics", c.topics(), "")

	// A stream client behaves as on RabbitMQ, so only the status can tell.
	harness.Must(t, s.Connect().CreateSuperStream(bounded(t), "audit", []string{"audit-0"}, []string{"0"}, nil))
	rig.Eventually(t, "status reports the policy", func() bool { return strings.Contains(s.Run("status"), "policies miss topics") })
	s.Run("policy set audit ^audit$ --max-age 365d")
	s.Run("policy set audit --max-age 365d", pattern)
	same(t, "the limit", describe(t, n, "audit-0").Arguments["max-age"], "365D")
	rig.Eventually(t, "the report ends", func() bool { return !strings.Contains(s.Run("status"), "policies miss topics") })
	s.Expect(terminal.BadUsage, pattern, "policy set audit ^audit$ --max-age 365d --yes")
}
