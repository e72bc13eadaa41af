//go:build cases

package kafka

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/scaletest"
)

// A backup and a restore point hold each group's last commit, and no earlier one. The bucket gets one restore point
// in each interval at most, however many commits that interval has.
func TestOffsets_commitsGrowNoBackupAndNoBucket(t *testing.T) {
	const groups, interval = 64, time.Second
	rounds := int64(scaletest.Pick(20_000, 1_000_000) / groups)
	store := t.TempDir()
	n, c := start(t, "--bucket-url=file://"+store, "--bucket-interval="+interval.String(), "--bucket-uploads-per-second=50")
	c.create("orders", 1)
	c.store("orders", filler(100, 100)...)

	// Every second group commits metadata. All offsets and all metadata have the same length.
	const base = 1 << 22
	metadataOf := func(group int, offset int64) string { return strings.Repeat(fmt.Sprint(" ", offset), group%2*10) }
	commitAll := func(from, to int64) {
		together(t, groups, func(t *testing.T, group int) {
			c := dial(t, n)
			for offset := from; offset <= to; offset++ {
				q := commit(fmt.Sprint("group-", group), "orders", offset)
				q.Topics[0].Partitions[0].Metadata = new(metadataOf(group, offset))
				c.want(0, q)
			}
		})
	}
	save := func() (backup string) {
		since := time.Now()
		rig.Eventually(t, "the bucket has the last commits", func() bool {
			var status bucket.Status
			if n.Call("GET", bucket.Path, nil, &status) != nil || len(status.Streams) != 1 {
				return false
			}
			saved := status.Streams[0]
			return saved.State == bucket.Saved && saved.Next == 100 && saved.UnsavedMS == 0 && time.Since(since) > interval
		})
		backup = t.TempDir()
		run(t, n, "backup "+backup)
		return backup
	}

	commitAll(base, base)
	firstBackup := sizesIn(t, save(), "")
	firstPoints := sizesIn(t, store, "/cuts/")
	firstParts := sizesIn(t, store, "/parts/")
	begin := time.Now()
	commitAll(base+1, base+rounds)
	backup := save()
	lastBackup := sizesIn(t, backup, "")
	points := sizesIn(t, store, "/cuts/")
	took := time.Since(begin)

	for group := range 2 {
		same(t, "K4: the last commit", c.allPositions(fmt.Sprint("group-", group)), fmt.Sprint("orders/0=", base+rounds, metadataOf(group, base+rounds)))
	}
	const slack = 256 // for times and checksums, whose lengths vary
	if lastBackup.total > firstBackup.total+slack {
		t.Errorf("the backup has grown from %d to %d bytes", firstBackup.total, lastBackup.total)
	}
	if points.largest > firstPoints.largest+slack {
		t.Errorf("the largest restore point has grown from %d to %d bytes", firstPoints.largest, points.largest)
	}
	if added, most := points.count-firstPoints.count, int(took/interval)+2; added < 1 || added > most {
		t.Errorf("the bucket has got %d restore points in %s, want 1 to %d", added, took, most)
	}
	same(t, "the parts", sizesIn(t, store, "/parts/"), firstParts)
	t.Logf("FIGURE %d commits in %s: the backup went from %d to %d bytes, and the largest of %d restore points from %d to %d bytes",
		rounds*groups, took.Round(time.Second), firstBackup.total, lastBackup.total, points.count, firstPoints.largest, points.largest)
}

// sizes describes some files.
type sizes struct {
	count          int
	total, largest int64
}

// sizesIn looks at the files below a folder whose paths contain part.
func sizesIn(t *testing.T, folder, part string) (s sizes) {
	t.Helper()
	harness.Must(t, filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.Contains(path, part) {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			s.count++
			s.total += info.Size()
			s.largest = max(s.largest, info.Size())
		}
		return err
	}))
	return s
}
