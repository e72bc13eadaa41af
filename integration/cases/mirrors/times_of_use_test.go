//go:build cases

package mirrors

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// Three consumers have run for days. Their times of use pass through an import, a bucket and a mirror. There a new name
// takes the place of the one that ran for the shortest time, and the operator learns its offset.
func TestTimesOfUse_surviveCopiesAndReportAVictim(t *testing.T) {
	t.Parallel()
	bucket := "file://" + t.TempDir()
	first := rig.Site{T: t, Node: harness.Start(t, "--bucket-url="+bucket, "--bucket-interval=1s")}
	first.Run("stream import", fileOfConsumers(t, map[string]time.Duration{"audit": 72 * time.Hour, "billing": 24 * time.Hour, "search": 48 * time.Hour}), "s")
	first.Stop()

	a := rig.Site{T: t, Node: harness.Start(t)}
	a.Run("restore --no-gap", bucket)
	addUser(a, "mover", rig.SourcePassword, "administrator")
	b := rig.Site{T: t, Node: harness.Start(t, "--tracking-stored-offsets=3")}
	b.Run("mirror create dr", from(a))
	b.Await("s", mirror.CaughtUp, 0)
	b.Run("mirror promote dr --force")

	harness.Must(t, b.Connect().StoreOffset("newcomer", "s", 1))
	remedy := rig.AwaitProblem(t, b.Node, "offset_evicted")
	b.Expect(0, `names: "billing" on "s" in "/"`, "status")
	rig.Retry(t, time.Minute, func() error {
		if events := b.Run("events"); !strings.Contains(events, "“billing” at the start, next offset 0") {
			return fmt.Errorf("the audit log has\n%s", events)
		}
		return nil
	})
	remedy.Run("events", "evicted a stored offset")
}

// fileOfConsumers returns the export of an empty stream whose consumers have been in use until now.
func fileOfConsumers(t *testing.T, ran map[string]time.Duration) string {
	now := chunk.Timestamp(time.Now().UnixMilli())
	point := &archive.Batch{Description: &archive.Description{VHost: "/", Name: "s", Time: time.Now()}}
	for name, length := range ran {
		use := tracking.TimeOfUse{First: now - chunk.Timestamp(length.Milliseconds()), Last: now}
		point.Offsets = append(point.Offsets, archive.Offset{ConsumerName: name, Offset: tracking.AtStart, Use: use})
	}
	var file bytes.Buffer
	_, err := archive.NewWriter(&file, archive.Version3, 1, 0).Finish(point)
	harness.Must(t, err)
	path := filepath.Join(t.TempDir(), "s.stream")
	harness.Must(t, os.WriteFile(path, file.Bytes(), 0o600))
	return path
}
