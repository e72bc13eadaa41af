//go:build cases

package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
)

// wantAll checks that a site has every record, although the topic "control" there has been cleaned since they were written.
func (x *copiedTable) wantAll(s rig.Site, when string) {
	x.t.Helper()
	c := dialOnceOpen(x.t, s.Node, "table")
	c.create("control", 1, eagerCleaning...)
	for range 2 {
		c.await(0, produce("control", encodedBatch(x.t, "none", keyed("k", "v"))))
	}
	rig.Eventually(x.t, "a new topic is cleaned", func() bool { return describe(x.t, s.Node, "control-0").Messages == 1 })
	s.Run("super delete control --now --yes")
	s.Run("stream retention table --run")
	got := x.read(s, "table")
	harness.Must(x.t, x.written.CheckOriginal(got))
	same(x.t, "V1: the records "+when, len(got), len(x.written))
}

// Release 0.10 has promised to keep every record, whatever the topic's configs say.
func TestCleaned_theUpgradeRemovesNoRecord(t *testing.T) {
	t.Parallel()
	for name, tiered := range map[string]bool{"on disk": false, "tiered": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flags := slices.Concat(rig.RetainOften, []string{harness.WithKafka, "--kafka-compact-topics=keep"})
			url := "file://" + t.TempDir()
			if tiered {
				flags = append(flags, bucketFlags(url, "--bucket-local-max-bytes", "1MB")...)
			}
			a := rig.Site{T: t, Node: harness.LastRelease.Start(t, flags...)}
			if tiered {
				awaitUploads(t, url)
			}
			dial(t, a.Node).create("table", 1, slices.Concat(eagerCleaning, []string{compactDelete, "retention.bytes=50000", "delete.retention.ms=0"})...)
			table := &copiedTable{t: t, writer: tables.Writer{Keys: 50, ValueBytes: 8000}}
			table.write(a, 40)
			if tiered {
				awaitEvicted(a, "table-0")
			}
			folder := t.TempDir()
			a.RunRelease(harness.LastRelease, "backup", folder)
			standby := cleaningSite(t)
			follow(standby, a)
			table.awaitMirror(standby)
			restored := cleaningSite(t)
			restored.Run("restore", folder)
			table.wantAll(restored, "after a restore")

			a.Stop()
			harness.Must(t, a.TryUpgrade())
			awaitLog(t, a.Node, "kafka.compact_topics is ignored")
			rig.AwaitProblem(t, a.Node, "keeps_all_records")
			table.wantAll(a, "after the upgrade")
			same(t, "the records of the standby", len(table.read(standby, "table")), len(table.written))

			c := dial(t, a.Node)
			c.want(0, editConfigs("table", "retention.bytes=-1"))
			if tiered {
				a.Expect(terminal.Degraded, "only the bucket has its older records", "stream compact --all --yes")
				c.want(0, editConfigs("table", "cleanup.policy=delete"))
				says(t, c.want(44, editConfigs("table", compact)).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorMessage, "only the bucket")
				return
			}
			table.write(a, 1)
			table.awaitMirror(standby) // its feed is still reconnecting, and the tombstones expire at once
			a.Run("stream compact --all --yes")
			table.awaitRound(a)
			table.want(a, "after stream compact")
			readDefinitions(standby)
			table.awaitRound(standby)
			table.want(standby, "on the standby")
		})
	}
}

// A node of release 0.10 may accept the topic, and must be able to read each chunk.
func TestCleaned_notBeforeAllNodesAreUpgraded(t *testing.T) {
	t.Parallel()
	cluster := harness.LastRelease.StartCluster(t, 3, slices.Concat(rig.RetainOften, []string{harness.WithKafka, asGuest})...)
	upgrade := func(n *harness.Node) {
		n.Stop()
		harness.Must(t, n.TryUpgrade())
	}
	upgrade(cluster.Nodes[0])
	s := rig.Site{T: t, Node: cluster.Nodes[0]}
	c := dial(t, s.Node)
	c.await(0, createTopic("table", 1, eagerCleaning...))
	says(t, c.want(40, createTopic("erased", 1, compact, "max.compaction.lag.ms=60000")).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage, "0.11")
	same(t, "stream compact fails", s.Node.Run(t, "stream", "compact", "table", "--yes").Code != 0, true)
	table := &copiedTable{t: t, writer: tables.Writer{Keys: 20, ValueBytes: 500}}
	table.write(s, 20)
	upgrade(cluster.Nodes[1])
	upgrade(cluster.Nodes[2])
	rig.AwaitProblem(t, s.Node, "keeps_all_records")
	table.wantAll(s, "after the upgrade")
}
