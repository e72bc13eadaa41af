//go:build cases

package kafka

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const newerFormat = "the format has version 4, and this release reads versions 1 to 3"

func TestBackup_keepsMetadataOnlyWithItsOffset(t *testing.T) {
	a, c := startWithOrders(t)
	longest := strings.Repeat("m", 4096)
	var until int64
	rig.Eventually(t, "the clock has passed the stored records", func() bool {
		until = time.Now().UnixMilli()
		return c.search("orders", until).Offset < 0
	})
	const slack = 10 // the cluster's time counts whole milliseconds from its own origin, so it may differ from this clock
	rig.Eventually(t, "the clock moves on", func() bool { return time.Now().UnixMilli() > until+slack })
	c.store("orders", "e", "f")
	c.commitOrders("new", 0, "done: 2")
	c.commitOrders("second", 1, "done: 3")
	c.commitOrders("slow", 3, longest)
	c.commitOrders("fast", 5, "finished")
	folder := filepath.Join(t.TempDir(), "backup")
	a.Run("backup", folder)

	restored := func(args ...string) *conn {
		b := emptySite(t)
		b.Run("restore", append(args, folder)...)
		c := dial(t, b.Node)
		c.wantOrdersCommit("new", 0, "done: 2")
		c.wantOrdersCommit("second", 1, "done: 3")
		c.wantOrdersCommit("slow", 3, longest)
		return c
	}
	restored().wantOrdersCommit("fast", 5, "finished")
	restored("--until", fmt.Sprint("@", until)).wantOrdersCommit("fast", 4, "")

	// Another name changes no offset, so an export of the copy has metadata again.
	a.Run("restore --only orders-0 --as old-0", folder)
	a.Run("stream export old-0", filepath.Join(folder, "old"))
	runRelease09(a, newerFormat, "stream", "import", filepath.Join(folder, "old"), "again")
}

func TestBackup_besideRelease09(t *testing.T) {
	a, c := startWithOrders(t)
	old := rig.Site{T: t, Node: harness.Release09.Start(t, harness.WithKafka)}
	folders := t.TempDir()
	path := func(name string) string { return filepath.Join(folders, name) }
	c.commitOrders("app", 2, "")
	a.Run("backup", path("plain"))
	runRelease09(old, "", "restore", path("plain"), "--dry-run")

	c.commitOrders("app", 2, "done: 3")
	a.Run("backup", path("metadata"))
	a.Run("stream export orders-0", path("metadata.export"))
	runRelease09(old, newerFormat, "restore", path("metadata"))
	runRelease09(old, newerFormat, "stream", "import", path("metadata.export"), "orders")
	old.Expect(1, "upgrade all nodes to release 0.10", "restore", path("metadata"))
	old.Expect(1, "upgrade all nodes to release 0.10", "stream import", path("metadata.export"), "orders")
	same(t, "the streams after the refusals", old.Node.Run(t, "stream", "list", "-o", "name").Want(0), "")

	// The older command saves the offset alone.
	runRelease09(a, "", "backup", path("older"))
	runRelease09(a, "", "stream", "export", "orders-0", path("older.export"))
	runRelease09(a, "", "stream", "import", path("older.export"), "again")
	old.Run("restore", path("older"))
	dial(t, old.Node).wantOrdersCommit("app", 2, "")
	old.Run("backup", path("of the older node"))
}

// awaitUploads waits until a bucket is known to lack nothing up to now. A restore takes no later offsets.
func awaitUploads(t *testing.T, url string) {
	t.Helper()
	now := time.Now().UnixMilli()
	rig.Eventually(t, "the bucket is complete", func() bool {
		var folders []restoring.Summary
		list := harness.StartCommand(t, nil, "bucket", "list", url, "-o", "json").Finish()
		return json.Unmarshal([]byte(list.Out), &folders) == nil && len(folders) == 1 && int64(folders[0].Complete) > now
	})
}

func TestBucket_keepsMetadataThatChangesAlone(t *testing.T) {
	url := "file://" + t.TempDir()
	a, c := startWithOrders(t, "--bucket-url", url, "--bucket-interval", "200ms", "--bucket-uploads-per-second", "50")
	for _, metadata := range []string{"done: 2", "done: 2, 3"} {
		c.commitOrders("new", 0, metadata)
		c.commitOrders("app", 3, metadata)
		awaitUploads(t, url)
	}
	a.Stop()
	b := emptySite(t)
	runRelease09(b, newerFormat, "restore", url)
	b.Run("restore", url)
	c = dial(t, b.Node)
	c.wantOrdersCommit("new", 0, "done: 2, 3")
	c.wantOrdersCommit("app", 3, "done: 2, 3")

	// Only the restore point has the records, so a stream that has lost its replica goes back to offset 0.
	harness.Must(t, os.RemoveAll(filepath.Dir(a.Segments()[0])))
	a.Restart()
	rig.Eventually(t, "the node misses the folder", func() bool {
		return strings.Contains(a.Node.Run(t, "stream", "recover", "orders-0", "--dry-run").Text(), "would continue")
	})
	a.Run("stream recover orders-0 --yes")
	c = dial(t, a.Node)
	c.awaitOrdersCommit("new", 0, "done: 2, 3")
	c.wantOrdersCommit("app", 0, "")
}
