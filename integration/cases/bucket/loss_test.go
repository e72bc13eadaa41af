//go:build cases

package bucket

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

// awaitComplete waits for a lease that says that the bucket lacks nothing up to a time, and that names a stream.
func (s *saver) awaitComplete(stream chunk.Incarnation, at int64) {
	s.T.Helper()
	rig.Eventually(s.T, "a claim that covers the time", func() bool {
		v, err := saving.List(s.T.Context(), s.folder())
		if err != nil || len(v.Leases) == 0 {
			return false
		}
		c, err := saving.ReadLease(s.T.Context(), s.folder(), v.Leases[len(v.Leases)-1])
		if err != nil {
			return false
		}
		complete := min(c.Manifest.Complete, c.Streams[stream].Complete)
		for _, other := range c.Streams {
			complete = min(complete, other.Complete)
		}
		return int64(complete) >= at
	})
}

func wantLines(t *testing.T, printed string, lines int) {
	t.Helper()
	if got := strings.Count(printed, "\n"); got != lines {
		t.Errorf("M3: cat has printed %d messages, want %d", got, lines)
	}
}

// A halted cluster takes messages, and may not tell the bucket. Then objects vanish there.
func TestRestore_afterAHalt(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config)
	orders := s.create("orders")
	s.Publish("orders", 5)
	s.awaitSaved("orders")
	s.Publish("orders", 5)
	s.storeOffset("orders", 7)
	idle := instant(t)
	s.awaitComplete(orders, idle)
	s.Restart(func() {
		s.Node.Stop()
		harness.Run(t, "cluster", "recover", "--i-understand-data-loss", "--data-dir", s.Node.DataDir)
	})
	rig.AwaitProblem(t, s.Node, "bucket_halted")
	halted := instant(t)
	s.Read("orders", rig.FromFirst)
	s.Publish("orders", 5)
	during := fmt.Sprint(" --until @", instant(t))

	own, dry := s.folderName(), "--only orders --as copy --dry-run"
	var report struct {
		Complete time.Time `json:"complete_until"`
	}
	harness.Must(t, json.Unmarshal([]byte(s.restore(config, own, dry+" -o json").Want(0)), &report))
	if at := report.Complete.UnixMilli(); at < idle || at > halted {
		t.Errorf("the bucket is complete up to %d, want a time from %d to %d", at, idle, halted)
	}
	s.restore(config, own, dry).WantData("R3", "10 messages", own+", which is complete up to 20")
	s.restore(config, own, fmt.Sprint(dry, " --until @", idle)).WantData("R3", "10 messages")
	s.restore(config, own, dry+during).Want(7, "complete only up to", "--inexact")
	s.restore(config, own, dry+during+" --inexact").WantData("R3", "10 messages")
	wantLines(t, cat(t, config, "orders").Want(0, "is complete up to"), 10)
	wantLines(t, cat(t, config, "orders"+during).Want(8, "complete only up to"), 10)

	folder := s.folder()
	last, _ := s.objectsOf(orders).LastRestorePoint()
	harness.Must(t, folder.Put(t.Context(), layout.PartsOf(orders)+"notes.txt", nil))
	harness.Must(t, folder.Put(t.Context(), last.Key(), s.download(last.Key())[:50]))
	cat(t, config, "orders").Want(1, "notes.txt", last.Key(), "has 50 bytes")
	s.restore(config, own, dry).Want(1, "notes.txt", last.Key(), "has 50 bytes")
	harness.Must(t, folder.Delete(t.Context(), last.Key()))
	cat(t, config, "orders").Want(8, "its last restore point has vanished", "before offset 10")
	s.restore(config, own, dry).Want(8, "its last restore point has vanished", "except as the notes say")
}

// The only replica of a stream loses its folder. The stream continues after the bucket's parts, with its stored offsets.
func TestRecover_keepsThePartsOfALostReplica(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config, smallDisk...)
	orders := s.create("orders")
	s.fill("orders", 2)
	s.storeOffset("orders", 7)
	s.Publish("orders", 2)
	s.run(0, fmt.Sprint("tracking set orders ahead --yes ", s.Next["orders"]-1))
	s.Publish("orders", 1)
	s.awaitSaved("orders")
	parts := s.objectsOf(orders).Parts
	parted := int(parts[len(parts)-1].Next)
	s.Restart(func() {
		s.Node.Stop()
		harness.Must(t, os.RemoveAll(filepath.Dir(s.Node.Segments()[0])))
	})
	rig.Retry(t, rig.UsableWithin, func() error { // the node may not have looked for the folder yet
		if plan := s.Node.Run(t, "stream", "recover", "orders", "--dry-run"); !strings.Contains(plan.Text(), "would continue") {
			return fmt.Errorf("no plan: %v", plan)
		}
		return nil
	})
	s.run(0, "stream recover orders --yes", fmt.Sprintf("from offset %d ", parted))
	for name, want := range map[string]int{"billing": 7, "ahead": parted - 1} {
		if got, err := s.Conn.QueryOffset(s.Context(), name, "orders"); int(got) != want || err != nil {
			t.Errorf("%s%s is at %d, want %d: %v", rig.IfAnswered("V13", err), name, got, want, err)
		}
	}

	// Only the last restore point has the messages after the parts.
	remedy := rig.AwaitProblem(t, s.Node, "bucket_halted")
	s.awaitManifestHalt()
	wantLines(t, cat(t, config, "orders").Want(8, "its uploads were halted"), s.Next["orders"])
	resumed := s.Node.Run(t, "bucket", "resume", "--yes")
	resumed.Want(0, "gives up the saved "+layout.Range{First: chunk.Offset(parted), Next: chunk.Offset(s.Next["orders"])}.String())
	remedy.Ends()
	s.Node.Run(t, suggested(t, resumed.Text(), orders.String(), "whole")...).WantData("R3", fmt.Sprint(s.Next["orders"], " messages"))

	s.Next["orders"] = int(s.Describe("orders").ContinuesAt) + 1
	s.Node.StartCommand(t, strings.NewReader("after the hole\n"), "publish", "orders").Finish().Want(0)
	s.awaitSaved("orders")
	s.run(0, "bucket verify --read")
	last, _ := s.objectsOf(orders).LastRestorePoint()
	if point, err := saving.ReadRestorePoint(t.Context(), s.folder(), last, nil); err != nil || int(point.LogFirst) != parted {
		t.Errorf("the restore point does not say that its log began at %d: %+v, %v", parted, point, err)
	}
	if kept := s.objectsOf(orders).Parts; len(kept) != len(parts) {
		t.Errorf("V1: %d of %d parts are kept", len(kept), len(parts))
	}
	rig.Eventually(t, "a manifest without the halt", func() bool { return cat(t, config, "orders --last 1").Code == 0 })
	wantLines(t, cat(t, config, "orders").Want(0, "after the hole"), parted+1)
	wantLines(t, s.run(0, "consume orders --offset first", "after the hole"), parted+1)
	if got := s.Describe("orders"); got.FirstOffset != 0 || got.Messages != uint64(parted+1) {
		t.Errorf("V1: the stream has %+v", got)
	}
}

// Every replica loses its folder, and starts empty at offset 0. The stream still continues after the bucket's parts.
func TestRecover_keepsThePartsIfAllCopiesAreEmpty(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	c := harness.StartCluster(t, 3, saverFlags(config, smallDisk...)...)
	s := saverOf(t, c.Nodes[0], config)
	orders := s.create("orders")
	s.fill("orders", 1)
	parts := s.objectsOf(orders).Parts
	parted := parts[len(parts)-1].Next
	harness.Must(t, c.AwaitLevel("orders"))
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		harness.Must(t, os.RemoveAll(filepath.Dir(n.Segments()[0])))
	}
	c.Restart(c.Nodes...)
	rig.Retry(t, rig.UsableWithin, func() error { // the replicas may not run yet
		if plan := s.Node.Run(t, "stream", "recover", "orders", "--dry-run"); !strings.Contains(plan.Text(), "would continue") {
			return fmt.Errorf("no plan: %v", plan)
		}
		return nil
	})
	s.run(0, "stream recover orders --yes --no-hole", fmt.Sprintf("from offset %d ", parted))
	s.Node.StartCommand(t, strings.NewReader("in the new log\n"), "publish", "orders").Finish().Want(0)
	harness.Must(t, c.AwaitLevel("orders"))
	wantLines(t, s.run(0, "consume orders --offset first", "in the new log"), int(parted)+1)

	path := filepath.Join(t.TempDir(), "orders.stream")
	s.Node.Run(t, "stream", "export", "orders", path).Want(0)
	file, err := os.Open(path)
	harness.Must(t, err)
	defer file.Close()
	_, err = archive.Scan(file, archive.Forever, func(c *archive.Chunk) error {
		if lost := c.BaseOffset < parted; lost != (c.LSN == 0) {
			return fmt.Errorf("the export gives offset %d the LSN %d", c.BaseOffset, c.LSN)
		}
		return nil
	})
	harness.Must(t, err)
}

func (s *saver) awaitManifestHalt() {
	s.T.Helper()
	rig.Eventually(s.T, "a manifest with the halt", func() bool {
		v, err := saving.List(s.T.Context(), s.folder())
		harness.Must(s.T, err)
		m, err := saving.ReadManifest(s.T.Context(), s.folder(), v.Manifests[len(v.Manifests)-1])
		return err == nil && m.Streams[0].MayLack != ""
	})
}

// Two of three nodes are lost, and with them the only replica of a stream. The bucket has its last copy.
func TestRestore_whatClusterRecoverDropped(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	config := folderStore(t)
	c := harness.StartCluster(t, 3, append(saverFlags(config, smallDisk...), "--bucket-keep-deleted", "1s")...)
	s := saverOf(t, c.Nodes[0], config)
	dropped := s.create("dropped", "initial-cluster-size", "1")
	s = saverOf(t, c.Leader("dropped"), config)
	s.fill("dropped", 2)
	s.storeOffset("dropped", 7)
	s.awaitManifest(1)
	survivor := c.Others(s.Node)[0]
	for _, n := range c.Others(survivor) {
		n.Kill()
	}
	survivor.Stop()
	harness.Run(t, "cluster", "recover", "--i-understand-data-loss", "--data-dir", survivor.DataDir)
	survivor.Restart()

	back := saverOf(t, survivor, config)
	remedy := rig.AwaitProblem(t, survivor, "bucket_halted")
	back.run(3, "stream describe dropped")
	resumed := survivor.Run(t, "bucket", "resume", "--yes")
	resumed.Want(0, "dropped in /, which the cluster lacks")
	remedy.Ends()
	back.create("swept")
	back.awaitSaved("swept")
	back.run(0, "stream delete swept --now --yes")
	rig.Eventually(t, "a sweep that deletes", func() bool { return len(back.keys(back.folderName()[1:]+"/"+layout.RestorePointsPrefix)) == 0 })
	survivor.Run(t, suggested(t, resumed.Text(), dropped.String(), "dropped")...).Want(0)
	back.want("dropped", 0, s.Next["dropped"], 7)
}

// A name has had two streams, and then none.
func TestCat_namesakes(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config)
	var incarnations []chunk.Incarnation
	var times []int64
	for _, text := range []string{"first", "second"} {
		incarnations = append(incarnations, s.create("orders"))
		s.Node.Publish(t, "orders", []byte(text))
		times = append(times, instant(t))
		s.Node.Publish(t, "orders", []byte(text+" again"))
		s.awaitManifest(1)
		s.run(0, "stream delete orders --now --yes")
		s.awaitManifest(0)
	}
	for line, want := range map[string]string{
		fmt.Sprint("orders --until @", times[0]):                              "first\n",
		fmt.Sprint("orders --until @", times[1]):                              "second\n",
		fmt.Sprint("--incarnation ", incarnations[0]):                         "first\nfirst again\n",
		fmt.Sprint("--incarnation ", incarnations[1], " --until @", times[1]): "second\n",
	} {
		if got := cat(t, config, line).Want(0); got != want {
			t.Errorf("R3: %s: cat prints %q, want %q", line, got, want)
		}
	}
	cat(t, config, "orders").Want(3, "--incarnation "+incarnations[0].String(), "--incarnation "+incarnations[1].String())
}
