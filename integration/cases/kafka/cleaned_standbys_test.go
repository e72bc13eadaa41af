//go:build cases

package kafka

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/mirror"
)

// Both sites run their own cleaners, so their chunks differ at each step.
func TestCleaned_switchFailBackAndFailover(t *testing.T) {
	a, table := startCopiedTable(t)
	b := cleaningSite(t)
	follow(b, a)
	table.awaitMirror(b)
	table.write(a, 20)
	table.awaitMirror(b)
	readDefinitions(b)
	table.awaitRound(b)
	table.want(b, "on the standby")

	b.Run("mirror switch dr")
	table.write(b, 40)
	table.awaitRound(b)
	table.want(b, "after the switch")
	a.Run("mirror create back --all --replace", sourceFlag(b))
	table.awaitMirror(a)
	a.Run("mirror switch back")
	table.write(a, 10)
	table.want(a, "after the fail-back")

	b.Run("mirror create dr --all --replace", sourceFlag(a))
	table.awaitMirror(b)
	a.Kill()
	if got := b.Node.Run(t, "mirror", "promote", "dr", "--force"); got.Code != 0 && got.Code != terminal.Degraded {
		t.Fatal(got)
	}
	table.write(b, 20)
	table.awaitRound(b)
	table.want(b, "after the forced promotion")
}

// readDefinitions spares a test the wait for the feed's next reading.
func readDefinitions(standby rig.Site) {
	standby.T.Helper()
	standby.Node.Run(standby.T, "mirror", "promote", "dr", "--dry-run") // what it finds does not matter
}

// awaitHeldRound waits until a standby's cleaner has run a round, or waits for its feed.
func awaitHeldRound(standby rig.Site, roundsBefore uint64) {
	standby.T.Helper()
	rig.Eventually(standby.T, "a round is due", func() bool {
		c := describe(standby.T, standby.Node, "table-0").Cleaning
		return c.Rounds > roundsBefore || strings.Contains(c.Cause, "feed")
	})
}

// The records arrive before the configs that keep them. The third site reads the outdated configs of the second.
func TestCleaned_aStandbyKeepsWhatItsSourceNowKeeps(t *testing.T) {
	t.Parallel()
	for _, edit := range []string{"cleanup.policy=delete", "min.compaction.lag.ms=3600000"} {
		t.Run(edit, func(t *testing.T) {
			a, table := startCopiedTable(t)
			var unlisted atomic.Bool
			addr := proxyTo(a, 0, func(call string) bool { return call != "catalog" || !unlisted.Load() })
			b, c := cleaningSite(t), cleaningSite(t)
			a.Run("user add mover --tags administrator")
			b.Run("mirror create dr --all --from-http", strings.Replace(addr, "//", "//mover@", 1))
			c.Run("mirror create dr --all", sourceFlag(b))
			table.awaitMirror(b)
			table.awaitMirror(c)

			unlisted.Store(true)
			rounds := func(s rig.Site) uint64 { return describe(t, s.Node, "table-0").Cleaning.Rounds }
			roundsB, roundsC := rounds(b), rounds(c)
			dial(t, a.Node).want(0, editConfigs("table", edit))
			first := table.end()
			table.write(a, 40)
			wantAll := func(s rig.Site, when string) {
				t.Helper()
				events := slices.DeleteFunc(table.read(s, "table"), func(m tables.Message) bool { return m.Offset < first })
				same(t, "the new records "+when, len(events), 400)
			}
			table.awaitMirror(b)
			table.awaitMirror(c)
			readDefinitions(c)
			awaitHeldRound(b, roundsB)
			awaitHeldRound(c, roundsC)
			wantAll(b, "on the standby")
			wantAll(c, "on its standby")

			unlisted.Store(false)
			b.Run("mirror switch dr")
			wantAll(b, "after the switch")
		})
	}
}

// startAbsentStandby stops a standby whose last chunk holds only the key quiet. The source then replaces or deletes that key.
func startAbsentStandby(t *testing.T, value []byte, configs ...string) (a, b rig.Site, table *copiedTable) {
	a, table = startCopiedTable(t, configs...)
	b = cleaningSite(t)
	follow(b, a)
	c := dial(t, a.Node)
	table.write(a, 1) // so that no segment ends with the next chunk
	table.send(c, tables.Message{Key: []byte("quiet"), Value: []byte("old")})
	table.awaitMirror(b)
	b.Stop()
	table.send(c, tables.Message{Key: []byte("quiet"), Value: value})
	table.write(a, 20)
	table.awaitRound(a)
	return a, b, table
}

func TestCleaned_aStandbyContinuesAfterItsLastChunkIsRemoved(t *testing.T) {
	_, b, table := startAbsentStandby(t, []byte("new"))
	b.Restart()
	table.awaitMirror(b)
	table.want(b, "on the standby")
}

func TestCleaned_aStandbyThatMissesATombstoneNeedsANewCopy(t *testing.T) {
	a, b, table := startAbsentStandby(t, nil, "delete.retention.ms=0")
	table.write(a, 20)
	table.awaitRound(a)
	isQuiet := func(m tables.Message) bool { return string(m.Key) == "quiet" }
	same(t, "the source keeps the tombstone for a feed that has just moved", slices.ContainsFunc(table.read(a, "table"), isQuiet), true)
	a.Stop() // it forgets the feed, as it would after a minute
	a.Restart()
	table.awaitPurge(a)
	b.Restart()
	says(t, new(b.Await("table-0", mirror.Overtaken, 0).Reason), "stream delete")
	b.Node.Run(t, "mirror", "resume", "dr", "--accept", "gap")
	b.Await("table-0", mirror.Overtaken, 0)
	b.Expect(terminal.Unsafe, "dropped tombstones", "mirror switch dr")

	b.Run("stream delete table-0 --yes")
	table.awaitMirror(b)
	table.want(b, "on the new copy")
}

// The source loses the standby's last records, and compaction then removes the chunks that would show that. No tombstone
// would ever delete their keys.
func TestCleaned_aStandbyNoticesASourceThatWasRestored(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", "--no-gap"} {
		t.Run("restore "+flags, func(t *testing.T) {
			a, table := startCopiedTable(t)
			b := cleaningSite(t)
			follow(b, a)
			folder := t.TempDir()
			a.Run("backup", folder)
			table.send(dial(t, a.Node), tables.Message{Key: []byte("lost"), Value: []byte("value")})
			table.awaitMirror(b)
			b.Stop()

			a.Run("super delete table --now --yes")
			a.Run("restore --skip-users "+flags, folder)
			table.written = table.written[:len(table.written)-1]
			c := dialOnceOpen(t, a.Node, "table")
			for range 4 {
				table.send(c, tables.Message{Key: []byte("busy"), Value: []byte("value")})
			}
			table.awaitRound(a)
			b.Restart()
			b.Await("table-0", mirror.Diverged, 0)
		})
	}
}

// The link breaks while the standby copies a compacted range.
func TestCleaned_aForcedPromotionStopsAtMissingKeys(t *testing.T) {
	a, table := startCopiedTable(t)
	c := dial(t, a.Node)
	for i := range 60 { // more than a fetch brings
		table.send(c, tables.Message{Key: []byte{byte(i)}, Value: []byte(filler(1, 4000)[0])})
	}
	table.send(c, tables.Message{Key: table.written[0].Key, Value: []byte("last")})
	table.awaitRound(a)
	var transfers atomic.Int32
	addr := proxyTo(a, 100_000, func(call string) bool { return call != "chunks" || transfers.Add(1) == 1 })
	b := cleaningSite(t)
	a.Run("user add mover --tags administrator")
	b.Run("mirror create dr --all --from-http", strings.Replace(addr, "//", "//mover@", 1))
	b.Await("table-0", mirror.Unreachable, 1)
	a.Kill()

	b.Expect(terminal.Failed, "compaction has removed records", "backup", t.TempDir())
	b.Expect(terminal.Unsafe, "--accept compact", "mirror promote dr --force")
	b.Expect(terminal.Unsafe, "leave out --no-gap", "mirror promote dr --force --accept compact --no-gap")
	same(t, "it is a mirror after the refusals", describe(t, b.Node, "table-0").Mirror, true)
	b.Expect(terminal.Degraded, "may lack keys", "mirror promote dr --force --accept compact")
	horizon := table.end()
	table.write(b, 1)
	same(t, "new records lie above the horizon", table.written[len(table.written)-10].Offset >= horizon, true)
}
