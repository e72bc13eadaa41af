//go:build cases

package disks

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// A segment size near the 32-bit limit either works, or is refused with RabbitMQ's code.
func TestDamage_segmentSizes(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	conn := rig.Dial(t, n)
	defer conn.Close()
	for size, good := range map[string]bool{
		"3000000000": true, "3221225472": false, "4000000000": false, "4294967295": false, "4294967296": false, "4294967297": false,
		"1000000000000": false, "-1": false, "0": false, "abc": false, "1": true,
	} {
		err := conn.Create(t.Context(), "s"+size, map[string]string{"stream-max-segment-size-bytes": size})
		if !good {
			if client.Code(err) != wire.CodePreconditionFailed {
				t.Errorf("%s: %v", size, err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", size, err)
			continue
		}
		r := &damagedStream{t: t, node: n, stream: "s" + size}
		r.publish(10, 2000) // more than the smallest segment
		r.wantAll()
	}
}

// A snapshot of the metadata is damaged, with or without a log that can replace it. The node either
// exits with a reason or has all its streams.
func TestDamage_metadataSnapshot(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(2, 100)
	for i := range 300 { // enough for a snapshot at the stop
		harness.Must(t, n.Request("PUT", n.Management+fmt.Sprintf("/api/vhosts/v%d", i), nil).Failure())
	}
	r.stop()
	list, err := filepath.Glob(filepath.Join(n.DataDir, "raft/snapshots/*-*-*"))
	if err != nil || len(list) != 1 {
		t.Fatalf("snapshots: %v, %v", list, err)
	}
	state, log := filepath.Join(list[0], "state.bin"), filepath.Join(n.DataDir, "raft/raft.db")
	streams, whole, entries := hashed(t, filepath.Join(n.DataDir, "streams")), rig.ReadFile(t, state), rig.ReadFile(t, log)
	harness.Must(t, harness.Flip(state, 8000))

	// Without the log, the snapshot was all there is.
	harness.Must(t, os.Remove(log))
	if err := n.TryRestart(); err == nil || n.ExitCode() != rig.ExitFailed || !strings.Contains(n.LogSinceStart(), list[0]) || !strings.Contains(n.LogSinceStart(), "backup") {
		t.Errorf("start with nothing that is whole: %v", err)
	}
	if hashed(t, filepath.Join(n.DataDir, "streams")) != streams {
		t.Error("V20: streams were touched")
	}
	harness.Must(t, os.WriteFile(log, entries, 0o600))
	n.Restart()
	if !strings.Contains(n.LogSinceStart(), "damaged and not used") {
		t.Error("the damage is not told")
	}
	r.wantAll()
	r.publish(1, 100)
	r.stop()
	if slices.Equal(rig.ReadFile(t, state), whole) {
		t.Error("the damaged snapshot was written")
	}
}

// A file stands where a folder should be, or a folder where a file should be. The node exits with a
// reason and changes nothing.
func TestDamage_wrongKinds(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(2, 100)
	r.stop()
	dir := n.DataDir
	for _, name := range []string{".", "node.json", "streams", "journal", "raft", "raft/raft.db"} {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		harness.Must(t, err)
		kept := filepath.Join(filepath.Dir(dir), "kept")
		harness.Must(t, os.Rename(path, kept))
		if info.IsDir() {
			harness.Must(t, os.WriteFile(path, []byte("x"), 0o600))
		} else {
			harness.Must(t, os.Mkdir(path, 0o700))
		}
		before, away := hashed(t, dir), hashed(t, kept)
		err = n.TryRestart()
		if log := n.LogSinceStart(); err == nil || n.ExitCode() != rig.ExitFailed || !strings.Contains(log, path) {
			t.Errorf("%s: start: %v: %s", name, err, log)
		}
		n.Kill()
		if hashed(t, dir) != before || hashed(t, kept) != away {
			t.Errorf("%s: files were\n%s\nand are\n%s", name, before, hashed(t, dir))
		}
		harness.Must(t, os.RemoveAll(path))
		harness.Must(t, os.Rename(kept, path))
	}
	n.Restart()
	r.wantAll()
}

// hashed describes all files at or below a path by their contents. Each start writes the journal and
// the shared log again, so it leaves those out.
func hashed(t *testing.T, at string) (all string) {
	t.Helper()
	err := filepath.WalkDir(at, func(path string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			all += fmt.Sprintln(path)
		} else if err == nil && d.Name() != "JOURNAL" && !strings.HasPrefix(d.Name(), "WAL.") {
			all += fmt.Sprintf("%s %x\n", path, sha256.Sum256(rig.ReadFile(t, path)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
