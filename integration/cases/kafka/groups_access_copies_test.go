//go:build cases

package kafka

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// groupsPattern returns a user's pattern, or "no permission".
func groupsPattern(s rig.Site, user string) catalog.GroupPattern {
	for _, p := range rig.GetJSON[[]admin.Permission](s.T, s.Node, "/api/v1/permissions") {
		if p.User == user {
			return p.Groups
		}
	}
	return "no permission"
}

func TestGroupAccess_travelsInEveryCopy(t *testing.T) {
	url := "file://" + t.TempDir()
	a, _ := startWithOrders(t, "--bucket-url", url, "--bucket-interval", "200ms", "--bucket-uploads-per-second", "50")
	addReader(a, "app", "--groups", "^billing$")
	folder := filepath.Join(t.TempDir(), "backup")
	file := filepath.Join(t.TempDir(), "definitions.json")
	a.Run("backup", folder)
	a.Run("export definitions", file)
	awaitUploads(t, url)
	for _, line := range []string{"restore " + folder, "restore " + url, "import definitions " + file, "user import " + file} {
		b := emptySite(t)
		b.Run(line)
		same(t, "K15: the pattern after "+line, groupsPattern(b, "app"), "^billing$")
		b.Kill()
	}
	started := emptySite(t, "--definitions-file", file)
	rig.Eventually(t, "definitions.file gives the pattern", func() bool { return groupsPattern(started, "app") == "^billing$" })
	started.Kill()

	// The last release would drop the pattern.
	old := lastReleaseSite(t)
	for _, from := range []string{folder, url} {
		old.ExpectRefusal(harness.LastRelease, "the format has version 5", "restore", from)
	}
	old.Expect(terminal.Failed, "needs release 0.11", "import definitions", file)
	old.Expect(terminal.Failed, "needs release 0.11", "restore", folder)
	same(t, "K15: the last release's copy", groupsPattern(old, "app"), "no permission")
}

// The new cluster's definitions.file has the permission from before it was limited.
func TestGroupAccess_returnsToAPermissionThatLacksIt(t *testing.T) {
	a, _ := startWithOrders(t)
	addReader(a, "app", "--groups", "^billing$")
	folder := t.TempDir()
	a.Run("backup", folder)
	file := rig.WriteFile(t, "definitions.json", `{"users": [{"name": "app"}], "permissions": [{"user": "app", "vhost": "/", "read": "^orders"}]}`)
	b := emptySite(t, "--definitions-file", file)
	b.Run("restore --accept rights", folder)
	same(t, "K15: the pattern", groupsPattern(b, "app"), "^billing$")
}

func TestGroupAccess_followsASwitchAndAFailback(t *testing.T) {
	a, _ := startWithOrders(t)
	addReader(a, "app", "--groups", "^billing$")
	b := emptySite(t)
	follow(b, a)
	awaitPattern := func(s rig.Site, want catalog.GroupPattern) {
		t.Helper()
		rig.Eventually(t, "the standby has the pattern "+string(want), func() bool { return groupsPattern(s, "app") == want })
	}
	awaitPattern(b, "^billing$")
	b.Await("orders-0", mirror.CaughtUp, 4)
	b.Run("mirror switch dr")
	same(t, "K15: the groups after the switch", login(t, b.Node, "app").usableGroups("app billing"), "billing")

	b.Run("permission set app --read ^orders --groups ^app$")
	a.Run("mirror create back --all --replace", sourceFlag(b))
	awaitPattern(a, "^app$")

	// RabbitMQ's API makes a permission without a pattern, and the feed may never see the old one go.
	b.Run("permission clear app")
	harness.Must(t, b.Call("PUT", b.Management+"/api/permissions/%2F/app", `{"configure": "", "write": "", "read": "^orders"}`, nil))
	a.Run("mirror switch back")
	same(t, "K15: the groups without a pattern", login(t, a.Node, "app").usableGroups("app billing"), "app billing")
}

// A feed of one virtual host copies no users, so the standby's are made by hand.
func TestGroupAccess_blocksASwitchThatWouldRefuseAGroup(t *testing.T) {
	a, _ := startWithOrders(t)
	addReader(a, "app", "--groups", "^billing$")
	a.Run("user add mover --tags administrator")
	a.Run("permission set mover --read .*")
	b := emptySite(t)
	addReader(b, "app")
	b.Run("mirror create dr", sourceFlag(a))
	b.Await("orders-0", mirror.CaughtUp, 4)
	b.Expect(terminal.Unsafe, `may use the Kafka groups "^app$" here, and "^billing$" on the source`, "mirror switch dr")
	b.Run("permission set app --read ^orders --groups ^billing$")
	b.Run("mirror switch dr")
}

// The consumer's user is from the last release, and its group has another name. It runs through a rolling upgrade.
func TestGroupAccess_refusesNoConsumerOfTheLastRelease(t *testing.T) {
	t.Parallel()
	cluster := harness.LastRelease.StartCluster(t, 3, harness.WithKafka, asGuest)
	s := rig.Site{T: t, Node: cluster.Nodes[0]}
	dial(t, s.Node).create("orders", 1)
	addReader(s, "app") // the new command works with old nodes
	addUser(t, s.Node, "early")
	const limit = "permission set early --read ^orders --groups ^early$"
	s.Expect(terminal.Failed, "needs release 0.11", limit)

	var seeds []string
	for _, n := range cluster.Nodes {
		seeds = append(seeds, n.Kafka)
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.SASL(plain.Auth{User: "app", Pass: "app"}.AsMechanism()),
		kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.MetadataMinAge(quick/50))
	harness.Must(t, err)
	defer consumer.Close()
	producer := franz(t, s.Kafka, kgo.MetadataMinAge(quick/50))
	goesOn := func(when string) {
		t.Helper()
		ctx := bounded(t)
		harness.Must(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte(when)}).FirstErr())
		for arrived := false; !arrived; {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); ctx.Err() != nil || err != nil && strings.Contains(err.Error(), "AUTHORIZATION") {
				t.Fatalf("K15: %s: %v", when, err)
			}
			fetches.EachRecord(func(r *kgo.Record) { arrived = arrived || string(r.Value) == when })
		}
		rig.Retry(t, hangs, func() error { return consumer.CommitUncommittedOffsets(ctx) })
	}
	goesOn("before the upgrade")
	for i, n := range cluster.Nodes {
		n.Stop()
		harness.Must(t, n.TryUpgrade())
		dialOnceOpen(t, n, "orders")
		if i == 0 {
			s.Expect(terminal.Failed, "needs release 0.11", limit)
			s.Request("PUT", "/api/v1/permissions/%2F/early", admin.Patterns{Groups: "^early$"}).Want(t, 409)
			s.Expect(0, "groups .*", "permission set early --read ^orders")
		}
	}
	rig.Eventually(t, "the cluster uses the new release", func() bool {
		return catalog.KnownBy(rig.GetJSON[admin.Cluster](t, s.Node, "/api/v1/cluster").CommonVersion) == catalog.Version
	})
	goesOn("after the upgrade")
	s.RunRelease(harness.LastRelease, "permission set app --read ^orders(-0)?$")
	s.Run("permission set app --read ^orders")
	goesOn("after the operator's scripts")
	for _, user := range []string{"app", "early"} {
		same(t, "K15: the groups of "+user, login(t, s.Node, user).usableGroups("any other"), "any other")
	}

	s.Run(limit)
	s.RunRelease(harness.LastRelease, "permission set early --read .*")
	same(t, "K15: the groups after the old command's change", login(t, s.Node, "early").usableGroups("any early"), "early")
	addUser(t, s.Node, "late")
	s.RunRelease(harness.LastRelease, "permission set late --read .*")
	same(t, "K15: the groups after the old command's grant", login(t, s.Node, "late").usableGroups("any late"), "late")
}
