//go:build cases

package disks

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// tail is a stream whose only file is damaged from some position on.
type tail struct {
	*damagedStream
	name string
	left uint64 // messages that stay
	torn bool   // what was harmed was above the mark
}

// harm damages the file of a killed node. It notes whether a durable mark covers the damage:
// either the journal's mark, or the one in a remaining chunk.
func (r *tail) harm(where func(end []int64) int64, do func(file string, at int64) error) {
	r.t.Helper()
	file := r.files(".seg")[0]
	list, mark := r.chunks(file), r.journaled().Mark
	var end []int64
	for _, c := range list {
		end = append(end, c.end)
	}
	from := where(end)
	var last chunk.LSN // that stays
	for _, c := range list {
		if c.end <= from {
			last = c.lsn
			mark = max(mark, c.synced)
			r.left = uint64(c.next)
		}
	}
	r.torn = mark <= last
	harness.Must(r.t, do(file, from))
}

// wantTorn checks that only the damaged chunks are gone, and that the stream takes new
// messages.
func (r *tail) wantTorn() (lost []uint64) {
	r.t.Helper()
	for m := r.left + 1; m <= r.sent; m++ {
		lost = append(lost, m)
	}
	r.wantAll(lost...)
	r.publish(2, 100)
	r.wantAll(lost...)
	return lost
}

// tailMessages is how many chunks of messages a tail has behind its barrier.
const tailMessages = 6

// harmTails publishes to one stream for each truncation, kills the node and damages the files. If
// marked is set, it first waits until durable marks cover all chunks. Otherwise some damage
// must lie above its mark.
func harmTails(t *testing.T, marked bool, truncations map[string]func(end []int64) int64, do func(file string, at int64) error) (n *harness.Node, other *damagedStream, all []*tail) {
	t.Helper()
	n = harness.Start(t)
	other = newDamagedStream(t, n, "other")
	other.publish(1, 100)
	for name := range truncations {
		all = append(all, &tail{damagedStream: newDamagedStream(t, n, "tail "+name), name: name})
	}
	for _, r := range all {
		r.publish(tailMessages, 100)
	}
	if marked {
		for _, r := range all {
			r.waitForMark()
		}
	}
	n.Kill()
	other.checkpoint()
	torn := 0
	for _, r := range all {
		r.harm(truncations[r.name], do)
		if r.torn {
			torn++
		}
	}
	t.Logf("%d of %d are above their mark", torn, len(all))
	if marked && torn > 0 || !marked && torn == 0 {
		t.Fatal("the marks are not what this test needs")
	}
	return n, other, all
}

// wantTails starts the node two or three times. A stream with a torn tail must lose that tail
// and continue. Damage below a mark must be logged at each start, and its file must stay
// unchanged.
func wantTails(n *harness.Node, other *damagedStream, all []*tail) {
	t := other.t
	t.Helper()
	size := map[*tail]int64{}
	for _, r := range all {
		info, err := os.Stat(r.files(".seg")[0])
		harness.Must(r.t, err)
		size[r] = info.Size()
	}
	var lostMu sync.Mutex // guards lost
	lost := map[*tail][]uint64{}
	starts := 2
	if slices.ContainsFunc(all, func(r *tail) bool { return r.torn }) {
		starts = 3
	}
	for start := range starts {
		n.Restart()
		t.Run(fmt.Sprint("start ", start+1), func(t *testing.T) {
			for _, r := range all {
				t.Run(r.name, func(t *testing.T) {
					t.Parallel() // a refusal takes a while
					now := &tail{r.with(t), r.name, r.left, r.torn}
					switch {
					case !r.torn:
						now.wantRefused(nil)
					case start == 0:
						l := now.wantTorn()
						r.sent = now.sent
						lostMu.Lock()
						lost[r] = l
						lostMu.Unlock()
					default:
						lostMu.Lock()
						l := lost[r]
						lostMu.Unlock()
						now.wantAll(l...)
					}
				})
			}
		})
		other.publish(1, 100)
		other.wantAll()
		other.stop()
		for _, r := range all {
			if info, err := os.Stat(r.files(".seg")[0]); !r.torn && (err != nil || info.Size() != size[r]) {
				t.Errorf("%s: start %d changed a damaged file: %v", r.name, start+1, err)
			}
		}
	}
}

// The unsealed file of a killed node is truncated at several places. Above the durable mark,
// the stream keeps exactly the chunks before the truncation and continues. Below the mark, the node
// reports damage and removes nothing.
func TestDamage_tailTruncation(t *testing.T) {
	t.Parallel()
	truncations := map[string]func(end []int64) int64{ // where the file then ends
		"data":         func(end []int64) int64 { return end[len(end)-1] - 5 },
		"head":         func(end []int64) int64 { return end[len(end)-2] + 60 },
		"header":       func(end []int64) int64 { return end[len(end)-2] + 20 },
		"start":        func(end []int64) int64 { return end[len(end)-2] },
		"three chunks": func(end []int64) int64 { return end[len(end)-4] + 30 },
		"all but one":  func(end []int64) int64 { return end[0] },
	}
	for _, marked := range []bool{false, true} {
		t.Run(map[bool]string{false: "above the mark", true: "below the mark"}[marked], func(t *testing.T) {
			t.Parallel()
			wantTails(harmTails(t, marked, truncations, os.Truncate))
		})
	}
}

// A power loss may take a new stream's whole folder. The shared log brings it back, and the
// offline commands say so until then.
func TestDamage_sharedLogRestores(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	truncation, gone := newDamagedStream(t, n, "cut"), newDamagedStream(t, n, "gone")
	truncation.publish(3, 100)
	gone.publish(3, 100)
	n.Kill()
	harness.Must(t, harness.Truncate(truncation.files(".seg")[0], 5))
	harness.Must(t, os.RemoveAll(gone.dir()))
	program, err := harness.Binary()
	harness.Must(t, err)
	said, _ := exec.Command(program, "segment", "verify", "--all", "--data-dir", n.DataDir).CombinedOutput()
	if !strings.Contains(string(said), "the newest chunks of 2 streams are only in the node's write-ahead log") {
		t.Errorf("segment verify does not name the shared log:\n%s", said)
	}
	n.Restart()
	truncation.wantAll()
	gone.wantAll()
}

// A single node that has lost its shared log says so, and goes on with what its segments hold.
func TestDamage_sharedLogMissing(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(3, 100)
	n.Kill()
	before := r.journaled()
	harness.Must(t, os.Remove(filepath.Join(n.DataDir, "journal/WAL.0")))
	n.Restart()
	if log := n.LogSinceStart(); !strings.Contains(log, "a file of the write-ahead log is missing") {
		t.Errorf("the log does not name the loss:\n%s", log)
	}
	// The replica registers again (D1). If it leads by then, that starts a new epoch, which ends its publishers.
	rig.Eventually(t, "the replica has registered", func() bool { return r.journaled().Registration > before.Registration })
	rig.Eventually(t, "the replica leads", func() bool {
		return rig.GetJSON[[]admin.Replica](t, n, "/api/v1/streams/%2F/orders/replicas")[0].State == "leads"
	})
	r.publish(1, 100)
	r.wantAll()
}

// Zeros overwrite or follow the end of the unsealed file. The node must treat them like a
// truncation, also at its second start.
func TestDamage_zeros(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	over := map[string]func(end []int64) int64{
		"behind":     func(end []int64) int64 { return end[len(end)-1] },
		"last chunk": func(end []int64) int64 { return end[len(end)-2] },
	}
	zero := func(file string, at int64) error {
		if err := os.Truncate(file, at); err != nil {
			return err
		}
		return harness.Extend(file, make([]byte, 8192))
	}
	t.Run("above the mark", func(t *testing.T) {
		t.Parallel()
		wantTails(harmTails(t, false, over, zero))
	})
	covered := maps.Clone(over)
	delete(covered, "behind") // no mark covers that
	t.Run("below the mark", func(t *testing.T) {
		t.Parallel()
		wantTails(harmTails(t, true, covered, zero))
	})
}

// Index files are removed or damaged. Readers can still start anywhere, and the node rebuilds
// the files.
func TestDamage_indexes(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(40, 1000)
	r.stop()
	clean := n.Ready
	index := r.files(".idx")
	if len(index) < 4 {
		t.Fatalf("%d indexes", len(index))
	}
	harness.Must(t, os.Remove(index[0]))
	harness.Must(t, harness.Truncate(index[1], 5))
	harness.Must(t, os.Truncate(index[2], 0))
	harness.Must(t, harness.Flip(index[3], 8*20))
	harness.Must(t, os.WriteFile(filepath.Join(r.dir(), "00000000000000000002.0.idx"), []byte("stray"), 0o600))
	n.Restart()
	t.Logf("ready after %v, clean %v", n.Ready, clean)
	r.wantAll()
	for offset := uint64(0); offset < r.sent; offset += 37 {
		messages, _, err := r.read(wire.FromOffset(offset))
		if err != nil || !slices.Contains(messages[:10], offset+1) {
			t.Fatalf("%sfrom offset %d: %.40v, %v", rig.IfAnswered("V10", err), offset, messages, err)
		}
	}
	for _, file := range index[:4] {
		if _, err := os.Stat(file); err != nil {
			t.Errorf("not in place again: %v", err)
		}
	}
	if _, err := os.Stat(filepath.Join(r.dir(), "00000000000000000002.0.idx")); err == nil {
		t.Error("the stray index is still there")
	}
	r.stop()
	n.Restart()
	r.wantAll()
}

// A missing segment in the middle costs only its own range. The node notices a missing newest
// segment although no record names it. Other streams keep working over several starts.
func TestDamage_missingFiles(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	middle, newest, only, other := newDamagedStream(t, n, "middle"), newDamagedStream(t, n, "newest"), newDamagedStream(t, n, "only"), newDamagedStream(t, n, "other")
	middle.publish(20, 1000)
	newest.publish(20, 1000)
	only.publish(2, 100)
	other.publish(2, 100)
	middle.stop()
	r := middle.files(".seg")
	harness.Must(t, os.Remove(r[1]))
	all := newest.files(".seg")
	harness.Must(t, os.Remove(all[len(all)-1]))
	harness.Must(t, os.Remove(only.files(".seg")[0]))
	for _, refused := range []*damagedStream{newest, only} { // each takes a while to be refused
		n.Restart()
		refused.wantRefused(other)
		messages, next, err := middle.read(wire.OffsetSpec{Type: wire.OffsetFirst})
		if err == nil || len(messages) == 0 || next != uint64(len(messages)) {
			t.Fatalf("%sread up to %d over the missing file: %v", rig.IfAnswered("I26", err), next, err)
		}
		middle.publish(1, 100)
		behind, _, err := middle.read(wire.FromOffset(middle.sent - 5))
		if err != nil || len(behind) == 0 || behind[len(behind)-1] != middle.sent {
			t.Fatalf("%sbehind the missing file: %d messages, %v", rig.IfAnswered("V10", err), len(behind), err)
		}
		if got := strings.Count(n.Log(), "a log is damaged"); got > 20 {
			t.Errorf("the damage is told %d times", got)
		}
		middle.stop()
	}
	n.Restart()
}

// Foreign files in a stream's folder go to quarantine, and the stream keeps working.
func TestDamage_foreignFiles(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(20, 1000)
	r.stop()
	outside := filepath.Join(t.TempDir(), "outside")
	harness.Must(t, os.WriteFile(outside, []byte("not ours"), 0o600))
	put := map[string]func(path string) error{
		".nfs0000000001":             func(p string) error { return os.WriteFile(p, []byte("nfs"), 0) },
		"lost+found":                 func(p string) error { return os.Mkdir(p, 0o700) },
		"x.segment.bak":              func(p string) error { return os.WriteFile(p, []byte("bak"), 0o600) },
		"00000000000000000000.0.seg": func(p string) error { return os.WriteFile(p, []byte("zero"), 0o600) },
		"00000000000000000005.7.seg": func(p string) error { return os.Symlink(outside, p) },
		"00000000000000000099.0.seg": func(p string) error { return os.Mkdir(p, 0o700) },
		"MANIFEST.bak":               func(p string) error { return os.WriteFile(p, []byte("editor"), 0o600) },
		"MANIFEST.tmp":               func(p string) error { return os.WriteFile(p, []byte("crash"), 0o600) },
	}
	for name, make := range put {
		harness.Must(t, make(filepath.Join(r.dir(), name)))
	}
	n.Restart()
	r.wantAll()
	r.publish(2, 100)
	r.wantAll()
	kept, err := os.ReadDir(filepath.Join(n.DataDir, "quarantine"))
	harness.Must(t, err)
	if len(kept) != len(put)-1 { // all but what a crash of ours leaves
		t.Errorf("quarantine holds %d of %d: %v", len(kept), len(put)-1, kept)
	}
	if b, err := os.ReadFile(outside); err != nil || string(b) != "not ours" {
		t.Errorf("a link was followed: %q, %v", b, err)
	}
	r.stop()
	n.Restart()
	r.wantAll()
}

// Bits flip in sealed files of a stopped and of a running node. A reader gets correct bytes or
// an error, and the stream takes new messages. The API, the metrics and the log report the
// damage. A repair explains that there is no other replica.
func TestDamage_flips(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	data, length, trailer, live := newDamagedStream(t, n, "data"), newDamagedStream(t, n, "length"), newDamagedStream(t, n, "trailer"), newDamagedStream(t, n, "live")
	all := []*damagedStream{data, length, trailer, live}
	for _, r := range all {
		r.publish(20, 1000)
	}
	data.stop()
	flip := func(r *damagedStream, bit int64) {
		t.Helper()
		harness.Must(r.t, harness.Flip(r.files(".seg")[1], bit))
	}
	first := func(r *damagedStream) int64 { return 8 * r.chunks(r.files(".seg")[1])[0].end } // behind the snapshot
	flip(data, first(data)+8*3000)
	flip(length, first(length)+8*33)
	flip(trailer, first(trailer)+8*50)
	n.Restart()
	flip(live, first(live)+8*3000) // in use
	for _, r := range all {
		messages, next, err := r.read(wire.OffsetSpec{Type: wire.OffsetFirst})
		if err == nil || len(messages) == 0 || next >= r.sent {
			t.Fatalf("%s%s: read up to %d of %d: %v", rig.IfAnswered("I26", err), r.stream, next, r.sent, err)
		}
		r.publish(1, 100)
		behind, _, err := r.read(wire.FromOffset(r.sent - 5))
		if err != nil || len(behind) == 0 {
			t.Errorf("%s%s: behind the damage: %v", rig.IfAnswered("V10", err), r.stream, err)
		}
		body, err := n.Get("/api/v1/streams/%2F/" + r.stream)
		if err != nil || !bytes.Contains(body, []byte(`"damaged_segments":1`)) {
			t.Errorf("%s: the stats do not show the damage: %v, %s", r.stream, err, body)
		}
		body, err = n.Get("/api/v1/streams/%2F/" + r.stream + "/replicas")
		if err != nil || !bytes.Contains(body, []byte(`"damaged_segments":1`)) {
			t.Errorf("%s: the list of replicas does not tell: %v, %s", r.stream, err, body)
		}
		err = n.Call("POST", "/api/v1/streams/%2F/"+r.stream+"/repair", nil, nil)
		if err == nil || !strings.Contains(err.Error(), "412") || !strings.Contains(err.Error(), "no other replica") || !strings.Contains(err.Error(), "(offsets ") {
			t.Errorf("%s: repair: %v", r.stream, err)
		}
	}
	metrics, err := n.Get("/metrics")
	if err != nil || !bytes.Contains(metrics, []byte("millrace_damaged_segments 4\n")) {
		t.Errorf("metrics do not tell: %v", err)
	}
	if told := strings.Count(n.Log(), "a log is damaged"); told != len(all) {
		t.Errorf("the damage is told %d times", told)
	}
}

// A node with a damaged metadata file refuses to start, names the file, and leaves the streams
// unchanged.
func TestDamage_metadata(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(4, 100)
	r.stop()
	var raft string
	harness.Must(t, filepath.WalkDir(filepath.Join(n.DataDir, "raft"), func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() && strings.HasSuffix(path, ".db") {
			raft = path
		}
		return err
	}))
	if raft == "" {
		t.Fatal("no metadata file")
	}
	good, err := os.ReadFile(raft)
	harness.Must(t, err)
	streams := filepath.Join(n.DataDir, "streams")
	before := hashed(t, streams)
	for _, damage := range []struct {
		name string
		do   func() error
	}{
		{"zeros", func() error { return os.WriteFile(raft, make([]byte, len(good)), 0o600) }},
		{"cut", func() error { return os.WriteFile(raft, good[:3*4096], 0o600) }},
		{"garbage", func() error { return os.WriteFile(raft, bytes.Repeat([]byte("x"), len(good)), 0o600) }},
	} {
		harness.Must(t, damage.do())
		said := strings.Count(n.Log(), "does not start")
		err := n.TryRestart()
		if err == nil {
			t.Errorf("%s: the node starts", damage.name)
			r.stop()
		} else if log := n.Log(); strings.Count(log, "does not start") != said+1 || !strings.Contains(n.LogSinceStart(), "raft.db") || n.ExitCode() != rig.ExitFailed {
			t.Errorf("%s: not said why: %v", damage.name, err)
		}
		if hashed(t, streams) != before {
			t.Errorf("V20: %s: the stream's data was touched", damage.name)
		}
	}
	harness.Must(t, os.WriteFile(raft, good, 0o600))
	n.Restart()
	r.wantAll()
}

// A node with a read-only data directory exits with the reason and changes nothing.
func TestDamage_readOnly(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(2, 100)
	r.stop()
	before := rig.Fingerprints(t, n.DataDir)
	for _, args := range [][]string{{"--bind", n.DataDir, n.DataDir}, {"-o", "remount,bind,ro", n.DataDir}} {
		if out, err := exec.Command("mount", args...).CombinedOutput(); err != nil {
			t.Skipf("mounting takes root: %v: %s", err, out)
		}
		if args[0] == "--bind" {
			t.Cleanup(func() { _ = exec.Command("umount", "-l", n.DataDir).Run() }) // done already as a rule
		}
	}
	err := n.TryRestart()
	if err == nil || n.ExitCode() != rig.ExitFailed || !strings.Contains(n.Log(), "does not start") || !strings.Contains(n.Log(), "read-only file system") {
		t.Errorf("start: %v", err)
	}
	if after := rig.Fingerprints(t, n.DataDir); !maps.Equal(after, before) {
		t.Errorf("files were\n%s\nand are\n%s", before, after)
	}
	if out, err := exec.Command("umount", n.DataDir).CombinedOutput(); err != nil {
		t.Fatalf("unmount: %v: %s", err, out)
	}
	n.Restart()
	r.wantAll()
}
