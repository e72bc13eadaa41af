//go:build cases

package upgrades

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/journal"
)

var recordRelease = flag.Bool("record-release", false, "keep data directories, a backup and exports of the last release")

// releasesDir has a folder for each release. An archive in it holds a data directory for each
// node. The JSON file beside it holds what the release itself answered about that data. From 0.2
// on, backup.tar.gz holds a backup of the single node, and exports.tar.gz its definitions and each of its streams.
const releasesDir = "testdata/releases"

var releasedLayouts = map[string]int{"single": 1, "cluster": 3}

func runTar(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("tar", args...).CombinedOutput(); err != nil {
		t.Fatalf("tar %v: %v: %s", args, err, out)
	}
}

// ordersOf connects to the leader of the stream "orders".
func ordersOf(t *testing.T, c *harness.Cluster) *releasedData {
	t.Helper()
	if err := c.AwaitLevel("orders"); err != nil {
		t.Fatal(err)
	}
	d := newReleasedData(t, c.Leader("orders"))
	t.Cleanup(d.Conn.Abort)
	return d
}

func (d *releasedData) lookAsJSON() string {
	text, err := json.MarshalIndent(d.look(), "", "  ")
	if err != nil {
		d.T.Fatal(err)
	}
	return string(text) + "\n"
}

// TestFormats_record adds a release to releasesDir; see section 11 of segstore/FORMAT.md.
func TestFormats_record(t *testing.T) {
	if !*recordRelease {
		t.Skip("needs -record-release")
	}
	release := harness.LastRelease
	into := filepath.Join(releasesDir, release.Name)
	if err := os.Mkdir(into, 0o755); err != nil { // the data of a release never changes
		t.Fatal(err)
	}
	for layout, nodes := range releasedLayouts {
		// Nodes dial the addresses in their data at a start. No other test listens on this host.
		c := harness.NewClusterAt(t, "127.0.77.1", nodes, recordedSettings...)
		for _, n := range c.Nodes {
			n.Use(release.Binary(t))
		}
		c.Restart(c.Nodes...)
		newReleasedData(t, c.Nodes[0]).fill()
		d := ordersOf(t, c)
		d.joinGroup()
		d.joinKafkaGroup()
		if err := os.WriteFile(filepath.Join(into, layout+".json"), []byte(d.lookAsJSON()), 0o644); err != nil {
			t.Fatal(err)
		}
		if nodes == 1 {
			recordBackup(t, release, c.Nodes[0], filepath.Join(into, "backup.tar.gz"))
			recordExports(t, release, c.Nodes[0], filepath.Join(into, "exports.tar.gz"))
		}
		args := []string{"-czf", filepath.Join(into, layout+".tar.gz"), "--numeric-owner", "-C", filepath.Dir(c.Nodes[0].DataDir), c.Nodes[0].Name}
		for _, n := range c.Nodes[1:] {
			n.Kill()
			args = append(args, n.Name)
		}
		c.Nodes[0].Stop()
		runTar(t, args...)
	}
}

func recordBackup(t *testing.T, release *harness.Release, n *harness.Node, archive string) {
	dir := t.TempDir()
	rig.Site{T: t, Node: n}.RunRelease(release, "backup", filepath.Join(dir, "backup"))
	runTar(t, "-czf", archive, "--numeric-owner", "-C", dir, "backup")
}

func recordExports(t *testing.T, release *harness.Release, n *harness.Node, archive string) {
	dir := t.TempDir()
	site := rig.Site{T: t, Node: n}
	site.RunRelease(release, "export definitions", filepath.Join(dir, "definitions.json"))
	for _, s := range rig.GetJSON[[]admin.Stream](t, n, "/api/v1/streams") {
		site.RunRelease(release, "stream export", s.Name, filepath.Join(dir, s.Name+".stream"))
	}
	runTar(t, "-czf", archive, "--numeric-owner", "-C", dir, ".")
}

// The backup of every release restores to what that release answered about the original.
func TestFormats_backupsOfAllReleases(t *testing.T) {
	t.Parallel()
	loadEachRelease(t, "backup.tar.gz", func(n *harness.Node, dir string) {
		n.Run(t, "restore", "--no-gap", filepath.Join(dir, "backup")).Want(0)
	})
}

// The exports of every release import to what that release answered about the original.
func TestFormats_exportsOfAllReleases(t *testing.T) {
	t.Parallel()
	loadEachRelease(t, "exports.tar.gz", func(n *harness.Node, dir string) {
		files, err := filepath.Glob(filepath.Join(dir, "*.stream"))
		harness.Must(t, err)
		for _, file := range files {
			n.Run(t, "stream", "import", file, strings.TrimSuffix(filepath.Base(file), ".stream")).Want(0)
		}
		n.Run(t, "import", "definitions", filepath.Join(dir, "definitions.json")).Want(0)
	})
}

// loadEachRelease unpacks each release's archive of that name, has load put it into an empty node, and compares.
func loadEachRelease(t *testing.T, archive string, load func(n *harness.Node, dir string)) {
	for _, release := range harness.Releases[1:] { // 0.1 makes neither backups nor exports
		recorded, dir := filepath.Join(releasesDir, release.Name), t.TempDir()
		runTar(t, "-xzf", filepath.Join(recorded, archive), "--no-same-owner", "-C", dir)
		n := harness.Start(t, "MILLRACE_TRACKING__GRACE=10Y", harness.WithKafka)
		n.Run(t, "user", "tags", "guest", "administrator").Want(0) // a development node with that port adds kafka-alter
		load(n, dir)
		original, err := os.ReadFile(filepath.Join(recorded, "single.json"))
		var want, got map[string]any
		if err := errors.Join(err, json.Unmarshal(original, &want), json.Unmarshal([]byte(newReleasedData(t, n).lookAsJSON()), &got)); err != nil {
			t.Fatal(err)
		}
		if release == harness.Release010 { // its copies lack the start
			want[deletedStart] = 0.0
		}
		ofCreation := cmpopts.IgnoreMapEntries(func(key string, _ any) bool { // a restore creates things anew
			return key == "stream's incarnation" || key == "stream's created" || key == "created"
		})
		if diff := cmp.Diff(want, got, ofCreation); diff != "" {
			t.Errorf("R3: %s of %s differs (-release +restored):\n%s", archive, release.Name, diff)
		}
		n.Stop()
	}
}

// The data of every release opens with all its contents, before and after its format is raised.
func TestFormats_dataOfAllReleases(t *testing.T) {
	t.Parallel()
	releases, err := os.ReadDir(releasesDir)
	if err != nil || len(releases) == 0 {
		t.Fatalf("no release is recorded (%v)", err)
	}
	for _, release := range releases {
		for layout, nodes := range releasedLayouts {
			t.Run(release.Name()+" "+layout, func(t *testing.T) {
				t.Parallel()
				openRecorded(t, filepath.Join(releasesDir, release.Name(), layout), nodes)
			})
		}
	}
}

func openRecorded(t *testing.T, path string, nodes int) {
	want, err := os.ReadFile(path + ".json")
	if err != nil {
		t.Fatal(err)
	}
	// Retention has passed the recorded offsets, so they would expire after the usual grace.
	c := harness.NewCluster(t, nodes, "MILLRACE_TRACKING__GRACE=10Y", harness.WithKafka)
	runTar(t, "-xzf", path+".tar.gz", "--no-same-owner", "-C", filepath.Dir(c.Nodes[0].DataDir))
	start := func() *releasedData {
		c.Restart(c.Nodes...)
		d := ordersOf(t, c)
		if diff := cmp.Diff(string(want), d.lookAsJSON()); diff != "" {
			t.Fatalf("M3: the data differs (-release +now):\n%s", diff)
		}
		return d
	}
	start()
	for _, n := range c.Nodes {
		rig.Eventually(t, n.Name+" has raised its format", func() bool { return formatOf(t, n) == journal.Newest.Version })
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	d := start()
	last := d.LastOffset()
	d.publishAs("writer", 101)
	if now := d.LastOffset(); now != last+1 {
		t.Errorf("V4: one new message took the last offset from %d to %d", last, now)
	}
}

func journalPath(n *harness.Node) string { return filepath.Join(n.DataDir, "journal", "JOURNAL") }

// formatOf reads the version of a data directory as docs/reference/upgrades.md describes it.
func formatOf(t *testing.T, n *harness.Node) uint8 {
	t.Helper()
	b, err := os.ReadFile(journalPath(n))
	if err != nil {
		t.Fatal(err)
	}
	return b[15]
}

func refusesUnchanged(t *testing.T, n *harness.Node, start func() error, why string) {
	t.Helper()
	before := rig.Fingerprints(t, n.DataDir)
	if err := start(); err == nil || !strings.Contains(n.LogSinceStart(), why) {
		t.Fatalf("the start ended with %v, want a refusal with %q:\n%s", err, why, n.LogSinceStart())
	}
	if diff := cmp.Diff(before, rig.Fingerprints(t, n.DataDir)); diff != "" {
		t.Errorf("V20: the refused start has changed the data:\n%s", diff)
	}
}

// refusedByRelease is what a release says about a raised data directory.
const refusedByRelease = "written by a newer version of the format"

// knowsTodaysFormat tells whether a cluster can roll back to a release after its last node was upgraded.
func knowsTodaysFormat(release *harness.Release) bool {
	return catalog.KnownBy(release.Name+".0") == catalog.Version
}

// The last release opens upgraded data if it knows the format, and otherwise refuses it unchanged.
func TestFormats_refuseADowngrade(t *testing.T) {
	t.Parallel()
	release := harness.LastRelease
	n := release.Start(t)
	upgrade := func() {
		if err := n.TryUpgrade(); err != nil {
			t.Fatal(err)
		}
	}
	n.Run(t, "stream", "create", "s").Want(0)
	n.Stop()
	upgrade()
	rig.FillAndDelete(t, n, "s", 50)
	n.Stop()
	if knowsTodaysFormat(release) {
		harness.Must(t, n.TryDowngrade(release))
	} else {
		refusesUnchanged(t, n, func() error { return n.TryDowngrade(release) }, refusedByRelease)
		upgrade()
	}
	n.Run(t, "stream", "undelete", "s").Want(0)
	rig.WantFilled(t, n, "s", 50)
	n.Stop()

	future := journal.AppendBegin(nil, journal.Format{Version: journal.Newest.Version + 1, Release: [3]uint8{7, 1, 0}}, 1)
	for _, file := range []string{journalPath(n), filepath.Join(n.DataDir, "streams", "of-a-later-release")} {
		if err := os.WriteFile(file, future, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	refusesUnchanged(t, n, n.TryUpgrade, "upgrade this node to 7.1.0 or later")
}
