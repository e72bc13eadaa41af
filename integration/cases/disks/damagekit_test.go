//go:build cases

package disks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/wire"
)

// damagedStream is a stream whose files a test damages while its node is down. One producer writes
// all messages, numbered from 1.
type damagedStream struct {
	afterGap uint64 // the offset at which a recovery lets it continue, or 0

	t      *testing.T
	node   *harness.Node
	stream string
	sent   uint64
}

// newDamagedStream makes a stream of small segments.
func newDamagedStream(t *testing.T, n *harness.Node, stream string) *damagedStream {
	t.Helper()
	conn := rig.Dial(t, n)
	defer conn.Close()
	if err := conn.Create(t.Context(), stream, map[string]string{"stream-max-segment-size-bytes": "65536"}); err != nil {
		t.Fatal(err)
	}
	return &damagedStream{t: t, node: n, stream: stream}
}

// publish sends chunks of ten messages, and waits for the confirms of each.
func (r *damagedStream) publish(chunks, bytes int) {
	r.t.Helper()
	conn := rig.Dial(r.t, r.node)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), rig.UsableWithin)
	defer cancel()
	pub, err := r.declare(ctx, conn)
	if err != nil {
		r.t.Fatal(err)
	}
	for range chunks {
		for range 10 {
			r.sent++
			if err := pub.Send(r.sent, harness.AppendMessage(nil, 1, r.sent, bytes)); err != nil {
				r.t.Fatal(err)
			}
		}
		if err := pub.Drain(ctx); err != nil {
			r.t.Fatalf("publish to %s: %v", r.stream, err)
		}
	}
}

func (r *damagedStream) declare(ctx context.Context, conn *client.Conn) (*client.Publisher, error) {
	return conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: r.stream, Confirmed: func([]uint64) {}})
}

// read reads to the stream's end or to the first error. The messages must be intact and in
// order, with consecutive offsets but for the hole of a recovery.
func (r *damagedStream) read(from wire.OffsetSpec) (messages []uint64, next uint64, err error) {
	r.t.Helper()
	conn := rig.Dial(r.t, r.node)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), rig.UsableWithin)
	defer cancel()
	stats, err := conn.Stats(ctx, r.stream)
	if err != nil {
		return nil, 0, err
	}
	end := uint64(stats["committed_offset"] + 1)
	if end == 0 {
		return nil, 0, nil
	}
	err = rig.ReadRecords(ctx, conn, r.stream, from, end, func(record client.Record) error {
		producer, counter, err := harness.ParseMessage(record.Message)
		offset := uint64(record.Offset)
		n := len(messages)
		if err != nil || producer != 1 || counter == 0 || n > 0 && (counter <= messages[n-1] || offset != next && offset != r.afterGap) {
			r.t.Errorf("I9: offset %d holds message %d, and offset %d was due: %v", offset, counter, next, err)
		}
		messages = append(messages, counter)
		next = offset + 1
		return nil
	})
	return messages, next, err
}

// wantAll checks that the stream has all messages except the lost ones.
func (r *damagedStream) wantAll(lost ...uint64) {
	r.t.Helper()
	messages, _, err := r.read(wire.OffsetSpec{Type: wire.OffsetFirst})
	if err != nil {
		r.t.Fatalf("read %s: %v", r.stream, err)
	}
	var want []uint64
	for n := uint64(1); n <= r.sent; n++ {
		if !slices.Contains(lost, n) {
			want = append(want, n)
		}
	}
	if !slices.Equal(messages, want) {
		r.t.Fatalf("M3: %s holds %d messages, want %d", r.stream, len(messages), len(want))
	}
}

// dir is the stream's folder.
func (r *damagedStream) dir() string {
	r.t.Helper()
	found, err := filepath.Glob(filepath.Join(r.node.DataDir, "streams", segfile.Hash(r.stream)+"-*"))
	if err != nil || len(found) != 1 {
		r.t.Fatalf("folders of %s: %v, %v", r.stream, found, err)
	}
	return found[0]
}

// files are the stream's files of a kind, oldest first.
func (r *damagedStream) files(suffix string) []string {
	r.t.Helper()
	found, err := filepath.Glob(filepath.Join(r.dir(), "*"+suffix))
	if err != nil || len(found) == 0 {
		r.t.Fatalf("no %s files: %v", suffix, err)
	}
	slices.Sort(found)
	return found
}

// stop shuts the node down cleanly.
func (r *damagedStream) stop() {
	r.t.Helper()
	if code := r.node.Stop(); code != 0 {
		r.t.Errorf("the node ended with %d", code)
	}
}

// wantRefused checks that a stream with a damaged end refuses publishers and logs why. The
// other stream, if given, must keep working.
func (r *damagedStream) wantRefused(other *damagedStream) {
	r.t.Helper()
	conn := rig.Dial(r.t, r.node)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), rig.UsableWithin)
	defer cancel()
	if _, err := r.declare(ctx, conn); client.Code(err) != wire.CodeStreamNotAvailable {
		r.t.Errorf("declare: %v, want stream not available", err)
	}
	if !slices.ContainsFunc(strings.Split(r.node.LogSinceStart(), "\n"), func(line string) bool {
		return strings.Contains(line, "a log is damaged") && strings.Contains(line, filepath.Base(r.dir()))
	}) {
		r.t.Error("the log does not name the damage")
	}
	if other != nil {
		other.publish(1, 100)
		other.wantAll()
	}
}

// fileChunk holds the fields of a stored chunk that these tests need.
type fileChunk struct {
	end         int64 // position behind it
	lsn, synced chunk.LSN
	next        chunk.Offset
}

// chunks lists a file's chunks.
func (r *damagedStream) chunks(file string) (list []fileChunk) {
	r.t.Helper()
	harness.Must(r.t, offline.DumpFile(vfs.OS{}, file, r.incarnation(), func(d *offline.DumpedChunk) error {
		if d.Err != nil {
			return d.Err
		}
		list = append(list, fileChunk{d.Position + d.Bytes, d.Header.LSN, d.Header.SyncedLSN, d.Header.Next()})
		return nil
	}))
	return list
}

func (r *damagedStream) incarnation() chunk.Incarnation {
	r.t.Helper()
	_, inc, ok := segfile.ParseDirName(filepath.Base(r.dir()))
	if !ok {
		r.t.Fatal(r.dir())
	}
	return inc
}

// journaled is the stream's state in the node's journal, read from a copy. The copy lacks the shared log,
// so it always says that the replica is non-voting.
func (r *damagedStream) journaled() journal.StreamState {
	r.t.Helper()
	const name = "journal/JOURNAL"
	b, err := os.ReadFile(filepath.Join(r.node.DataDir, name))
	harness.Must(r.t, err)
	dir := r.t.TempDir()
	harness.Must(r.t, os.Mkdir(filepath.Join(dir, "journal"), 0o700))
	harness.Must(r.t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	store, err := segstore.NewStore(segstore.Options{Dir: dir})
	harness.Must(r.t, err)
	state, ok := store.Journal().State(r.incarnation())
	if err := store.Journal().Lost(); err != nil || !ok {
		r.t.Fatalf("the journal knows nothing of %s: %v", r.stream, err)
	}
	harness.Must(r.t, store.Close())
	return state
}

// checkpoint empties the shared log of a killed node, and keeps the journal's marks as they are.
// Otherwise the next start would undo damage to the newest chunks.
func (r *damagedStream) checkpoint() {
	r.t.Helper()
	file := filepath.Join(r.node.DataDir, "journal/JOURNAL")
	content := rig.ReadFile(r.t, file)
	store, err := segstore.NewStore(segstore.Options{Dir: r.node.DataDir})
	harness.Must(r.t, err)
	harness.Must(r.t, store.Close())
	harness.Must(r.t, os.WriteFile(file, content, 0o600))
}

// waitForMark waits until the journal covers all that was published, as it does
// after a second without traffic.
func (r *damagedStream) waitForMark() {
	r.t.Helper()
	list := r.chunks(r.files(".seg")[0])
	last := list[len(list)-1].lsn
	rig.Eventually(r.t, fmt.Sprintf("the mark of %s is at LSN %d", r.stream, last), func() bool { return r.journaled().Mark >= last })
}

// with is the same stream under a subtest.
func (r *damagedStream) with(t *testing.T) *damagedStream { c := *r; c.t = t; return &c }
