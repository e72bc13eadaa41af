//go:build cases

package kafka

// Connect's sources and Kafka Streams note in a compact topic what they have written to other topics. These tests
// show when a recovery names that topic, and that the manual's routines otherwise still end with 0.

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

const namesPositions = `may never write the lost records again: "positions-0" in "/"`

// advance writes a record to a topic, and then the position after it.
func (c *conn) advance(topic string) {
	c.t.Helper()
	c.await(0, produce(topic, batch("row")))
	c.await(0, produce("positions", encodedBatch(c.t, "none", keyed("source", "next"))))
}

func (c *conn) startSource() {
	c.t.Helper()
	c.create("rows", 1)
	c.create("positions", 1, compact)
	c.advance("rows")
}

func wantRowsAndPositions(s rig.Site, rows, positions uint64) {
	s.T.Helper()
	same(s.T, "R3: the rows", describe(s.T, s.Node, "rows-0").Messages, rows)
	same(s.T, "R3: the positions", describe(s.T, s.Node, "positions-0").Messages, positions)
}

func TestBucket_namesACompactTopicThatIsAhead(t *testing.T) {
	live := t.TempDir()
	flagsFor := func(dir string) []string {
		return []string{"--bucket-url", "file://" + dir, "--bucket-interval", "200ms", "--bucket-uploads-per-second", "50"}
	}
	n, c := start(t, append(flagsFor(live), "--bucket-url=file://"+live)...)
	c.startSource()
	positions := describe(t, n, "positions-0").Incarnation
	awaitUploads(t, "file://"+live)
	n.Stop()
	lost := t.TempDir()
	url := "file://" + lost
	harness.Must(t, os.CopyFS(lost, os.DirFS(live)))
	emptySite(t).Run("restore --dry-run", url)

	// The cluster is lost when it has uploaded the next position, but not its row.
	n.Restart()
	dial(t, n).advance("rows")
	awaitUploads(t, "file://"+live)
	n.Kill()
	harness.Must(t, fs.WalkDir(os.DirFS(live), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.Contains(path, positions) {
			return err
		}
		object, err := os.ReadFile(filepath.Join(live, path))
		harness.Must(t, err)
		return os.WriteFile(filepath.Join(lost, path), object, 0o600)
	}))

	b := emptySite(t)
	b.Expect(terminal.Degraded, `"compact_ahead"`, "restore --dry-run -o json", url)
	restored := b.Node.Run(t, "restore", url)
	restored.Want(terminal.Degraded, namesPositions)
	wantRowsAndPositions(b, 1, 2)
	b.Run("restore --only positions-0 --as copy", url)

	cut := emptySite(t)
	cut.Run("restore --until", regexp.MustCompile(`--until (@\S+)`).FindStringSubmatch(restored.Err)[1], url)
	wantRowsAndPositions(cut, 1, 1)

	heir := emptySite(t, flagsFor(lost)...)
	heir.Expect(terminal.Degraded, namesPositions, "restore --take-over --dry-run", url)
	heir.Expect(terminal.Degraded, namesPositions, "restore --take-over --yes", url)
	wantRowsAndPositions(heir, 1, 2)
	heir.Expect(0, "nothing is left to do", "restore --take-over --yes", url)
}

// startSourceWithStandby returns when a forced promotion would name nothing.
func startSourceWithStandby(t *testing.T, standbyFlags ...string) (primary, standby rig.Site, c *conn) {
	n, c := start(t)
	primary = rig.Site{T: t, Node: n}
	standby = emptySite(t, standbyFlags...)
	c.startSource()
	follow(standby, primary)
	standby.Await("positions-0", mirror.CaughtUp, 1)
	rig.Eventually(t, "all mirrors have passed the position", func() bool {
		return standby.Node.Run(t, "mirror", "promote", "dr", "--force", "--dry-run").Code == 0
	})
	return primary, standby, c
}

func TestForcedPromotion_namesNoCompactTopicThatAllMirrorsHavePassed(t *testing.T) {
	primary, standby, _ := startSourceWithStandby(t)
	primary.Kill()
	standby.Expect(0, "stop Kafka Connect", "mirror promote dr --force")
	wantRowsAndPositions(standby, 1, 1)
}

// Neither a standby's standby nor one of the last release knows how far the mirrors were.
func TestForcedPromotion_warnsWhereItCannotTell(t *testing.T) {
	primary, standby, _ := startSourceWithStandby(t)
	old := rig.Site{T: t, Node: harness.LastRelease.Start(t, harness.WithKafka)}
	old.Run("mirror create dr --all", sourceFlag(primary))
	chained := emptySite(t)
	chained.Run("mirror create dr --all", sourceFlag(standby))
	for _, site := range []rig.Site{old, chained} {
		site.Await("positions-0", mirror.CaughtUp, 1)
	}
	old.Expect(0, "compact topics may be newer", "mirror promote dr --force --dry-run")
	rig.Eventually(t, "the chained standby has a checkpoint", func() bool {
		return !strings.Contains(chained.Node.Run(t, "mirror", "promote", "dr", "--force", "--dry-run").Text(), "would be rewound")
	})
	chained.Expect(terminal.Degraded, namesPositions, "mirror promote dr --force --dry-run")
}

// The position counts a row of a topic that has no mirror yet.
func TestForcedPromotion_namesACompactTopicThatIsAhead(t *testing.T) {
	url := "file://" + t.TempDir()
	primary, standby, c := startSourceWithStandby(t, "--bucket-url", url, "--bucket-interval", "200ms", "--bucket-uploads-per-second", "50")
	standby.Run("vhost limit set / --max-queues 2")
	c.create("newer", 1)
	c.advance("newer")
	standby.Await("positions-0", mirror.CaughtUp, 2)
	primary.Kill()

	// The standby's own copies can't tell how far each mirror was.
	awaitUploads(t, url)
	folder := t.TempDir()
	standby.Run("backup", folder)
	b := emptySite(t)
	b.Expect(terminal.Degraded, namesPositions, "restore --dry-run", url)
	b.Expect(0, "compact topics may be newer", "restore --dry-run", folder)

	standby.Expect(terminal.Degraded, `"compact_ahead": true`, "mirror promote dr --force --dry-run -o json")
	standby.Expect(terminal.Degraded, namesPositions, "mirror promote dr --force")
	wantRowsAndPositions(standby, 1, 2)
	dial(t, standby.Node).advance("rows")
}

func TestRestore_ofAFolderWarnsOfCompactTopicsOnlyIfItIsPartial(t *testing.T) {
	n, c := start(t)
	c.startSource()
	folder := t.TempDir()
	n.Run(t, "backup", folder).Want(0)
	b := emptySite(t)
	for flags, want := range map[string]bool{"": false, "--only rows": true} {
		o := b.Node.Run(t, append([]string{"restore", folder, "--dry-run"}, strings.Fields(flags)...)...)
		o.Want(0, "stop Kafka Connect")
		same(t, "the warning with the flags "+flags, strings.Contains(o.Err, "compact topics may be newer"), want)
	}
}

// The manual of 0.10 has a registry's topic exported after each backup, and restored first.
func TestRestore_afterAnExportOfACompactTopic(t *testing.T) {
	n, c := start(t)
	c.startSource()
	folder, export := t.TempDir(), filepath.Join(t.TempDir(), "export")
	n.Run(t, "backup", folder).Want(0)
	c.advance("rows")
	n.Run(t, "stream", "export", "positions", export).Want(0)
	b := emptySite(t)
	b.Run("restore", export)
	b.Run("restore --skip-existing", folder)
	wantRowsAndPositions(b, 1, 2)
}
