//go:build cases

package bucket

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

var recordRelease = flag.Bool("record-release", false, "keep a bucket of the last release")

// The stream "orders" of every recorded bucket has these contents, so the values must not change.
const (
	releasedMessages = 1010 // numbered, and all from one named publisher
	releasedOffset   = 7    // stored by "billing"; it points into the history
)

// releasedArchive names the file with a release's bucket, and the data directory of the node that wrote it.
func releasedArchive(release *harness.Release) string {
	return filepath.Join("testdata", "releases", release.Name+".tar.gz")
}

// prepareReleased returns a node that has not started, and a store. The archive holds the folders of both.
func prepareReleased(t *testing.T) (n *harness.Node, store objects.Config, folders []string) {
	dir := t.TempDir()
	harness.Must(t, os.Mkdir(filepath.Join(dir, "bucket"), 0o700))
	store.URL = "file://" + filepath.Join(dir, "bucket")
	n = harness.NewCluster(t, 1, append(saverFlags(store, smallDisk...), harness.WithKafka, rig.KeepCompactTopics)...).Nodes[0]
	return n, store, []string{"-C", dir, "bucket", "-C", filepath.Dir(n.DataDir), n.Name}
}

func runTar(t *testing.T, folders []string, options ...string) {
	t.Helper()
	if out, err := exec.Command("tar", append(options, folders...)...).CombinedOutput(); err != nil {
		t.Fatalf("tar %v: %v: %s", options, err, out)
	}
}

// TestFormats_record writes the archive of the last release; see section 11 of segstore/FORMAT.md.
func TestFormats_record(t *testing.T) {
	if !*recordRelease {
		t.Skip("needs -record-release")
	}
	archive := releasedArchive(harness.LastRelease)
	if _, err := os.Stat(archive); err == nil {
		t.Fatalf("%s exists, and the data of a release never changes", archive)
	}
	n, store, folders := prepareReleased(t)
	n.Use(harness.LastRelease.Binary(t))
	harness.Must(t, n.TryRestart())
	s := saverOf(t, n, store)
	s.create("orders")
	s.run(0, "vhost add shop")
	rig.WriteKafkaSample(t, n)
	rig.WriteConfiguredSample(t, n)
	for next := 100; next < releasedMessages; next += 100 {
		s.resend("orders", next)
		s.awaitSaved("orders")
	}
	s.resend("orders", releasedMessages) // too few for a part, so only the restore point has them
	s.storeOffset("orders", releasedOffset)
	s.awaitSaved(rig.SampleTopic + "-0")
	s.awaitSaved(rig.SampleTopic + "-1")
	for _, stream := range rig.ConfiguredStreams() {
		s.awaitSaved(stream)
	}
	s.awaitManifest(6, "shop")
	s.awaitSomeHistory(rig.LargeTable + "-0")
	s.awaitHistory(n, "orders")
	n.Stop()
	runTar(t, folders, "-czf", archive, "--numeric-owner")
}

// The bucket of every release restores whole into a new cluster. An upgraded node reads its
// history from that bucket, and continues to save there.
func TestFormats_bucketsOfAllReleases(t *testing.T) {
	t.Parallel()
	firstWithBucket := slices.Index(harness.Releases, harness.Release04)
	for _, release := range harness.Releases[firstWithBucket:] {
		t.Run(release.Name, func(t *testing.T) {
			t.Parallel()
			openReleased(t, release)
		})
	}
}

func openReleased(t *testing.T, release *harness.Release) {
	n, store, folders := prepareReleased(t)
	runTar(t, folders, "-xzf", releasedArchive(release), "--no-same-owner")
	restored := saverOf(t, harness.Start(t, harness.WithKafka), store)
	// The recorded offset may be newer than the last lease. Only a restore of the stream alone keeps it then.
	var plan struct {
		Streams []struct{ Incarnation string }
	}
	harness.Must(t, json.Unmarshal([]byte(restored.restore(store, "", "--dry-run -o json").Want(0)), &plan))
	for _, stream := range plan.Streams {
		restored.restore(store, "", "--no-gap --incarnation "+stream.Incarnation).Want(0)
	}
	restored.restore(store, "", "--accept rights").Want(0)
	restored.wantReleased(release)

	harness.Must(t, n.TryRestart())
	upgraded := saverOf(t, n, store)
	rig.AwaitProblem(t, n, "bucket_halted") // the bucket's URL differs from the recorded one
	upgraded.run(0, "bucket resume --yes")
	if history := upgraded.Describe("orders").History.Messages; history < releasedMessages/2 {
		t.Fatalf("only %d messages are in the history", history)
	}
	upgraded.wantReleased(release)
	if release.Since(harness.Release010) {
		if upgraded.Describe(rig.LargeTable+"-0").History.Messages == 0 {
			t.Error("the compact topic has no history")
		}
		if start := rig.StartOfSample(t, n); start != rig.SampleStart {
			t.Errorf("M3: the start after DeleteRecords is %d, want %d", start, rig.SampleStart)
		}
	}
	upgraded.fill("orders", 1)
	upgraded.run(0, "bucket verify --read")

	// The first lease after a resume does not say how far the bucket is complete, so a restore would rewind "billing".
	upgraded.awaitComplete(upgraded.incarnation("orders"), instant(t))
	restored.restore(store, "", "--only orders --as continued").Want(0)
	restored.want("continued", 0, upgraded.Next["orders"], releasedOffset)
}

// wantReleased checks the recorded definitions, messages and stored offset. To check the
// publisher's sequence, it resends all messages with a new one, and only that one may be stored.
func (s *saver) wantReleased(release *harness.Release) {
	s.T.Helper()
	s.run(0, "vhost list", "shop")
	s.want("orders", 0, releasedMessages, releasedOffset)
	s.resend("orders", releasedMessages+1)
	s.want("orders", 0, releasedMessages+1, releasedOffset)
	s.wantWhole(s.Node, "orders", 0)
	if release.Since(harness.Release09) {
		rig.WantKafkaSample(s.T, s.Node)
	}
	if release.Since(harness.Release010) {
		rig.WantConfiguredSample(s.T, s.Node)
	}
}
