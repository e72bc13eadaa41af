package restoring

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A folder is written as lines, whose numbers are offsets and times:
//
//	part FIRST NEXT
//	cut TIME FIRST FROM NEXT    a restore point; "reader" has stored NEXT-1
//	manifest TIME NAME=STREAM…  "!why" after a stream halts it
//	stream STREAM NAME          for the following lines; at first 1 and orders
//	created TIME                of the stream; by default that of its first restore point
//	aside, main                 where the following objects lie
//	skips FROM TO               of the following restore points
//	epoch EPOCH                 of the following objects; at first 1
//	generation NUMBER HORIZON   of the following objects and leases; at first 0
//	log FIRST                   a new log begins at that offset, with LSN 1
//	lease TIME COMPLETE         names the last manifest and the last restore points so far
//	outage FROM TO              is stated by the following leases
//	mirror OFFSET COMPLETE      the rewind point of "reader" in the following restore points
//	late MILLIS                 is added to the timestamps of the following messages
//
// The message at offset n has the timestamp 10n, and the publishing id n+1 of "writer". Only offset 0
// defines the alias of that name. Offset 0 also has the only message of "idle".
type folder struct {
	objectstest.Memory
	t      *testing.T
	stream chunk.Incarnation
	name   string
	prefix string
	skips  chunk.Holes
	late   int
	clock  int64
	epoch  chunk.Epoch

	created     chunk.Timestamp
	logFirst    chunk.Offset
	outages     []catalog.Outage
	rewindPoint archive.RewindPoint
	generation  catalog.Generation
	horizon     chunk.Offset
}

// chunkBytes is what each chunk adds to the running totals.
const chunkBytes = chunk.ClientHeaderLength + 5

func write(t *testing.T, script string) *folder {
	f := &folder{t: t, stream: 1, name: "orders", epoch: 1}
	f.add(script)
	return f
}

func (f *folder) add(script string) {
	for line := range strings.SplitSeq(script, ";") {
		words := strings.Fields(line)
		n := make([]int, 5)
		for i, word := range words[1:] {
			n[i], _ = strconv.Atoi(word)
		}
		offset := func(i int) chunk.Offset { return chunk.Offset(n[i]) }
		switch words[0] {
		case "part":
			data, seal := f.file(offset(0), offset(1), false)
			totals := catalog.Totals{Bytes: chunkBytes * uint64(n[1]), Messages: uint64(n[1])}
			f.put(layout.Part{Stream: f.stream, Totals: totals, First: offset(0), Next: offset(1), Time: f.timeOf(offset(1) - 1), Epoch: f.epoch, Seal: seal, Generation: f.generation}.Key(), data)
		case "cut":
			f.created = cmp.Or(f.created, chunk.Timestamp(n[0]))
			f.clock = max(f.clock+1, int64(n[0]))
			data, seal := f.file(offset(2), offset(3), true)
			f.put(layout.RestorePoint{Stream: f.stream, Epoch: f.epoch, ClockMillis: f.clock, Time: chunk.Timestamp(n[0]), First: offset(1), From: offset(2), Next: offset(3), Seal: seal, Generation: f.generation, Horizon: f.horizon}.Key(), data)
		case "manifest":
			f.manifest(n[0], words[2:])
		case "stream":
			f.stream = chunk.Incarnation(n[0])
			f.name = words[2]
			f.created = 0
		case "created":
			f.created = chunk.Timestamp(n[0])
		case "aside":
			f.prefix = layout.AsidePrefix
		case "main":
			f.prefix = ""
		case "skips":
			f.skips = chunk.Holes{{From: offset(0), To: offset(1)}}
		case "epoch":
			f.epoch = chunk.Epoch(n[0])
		case "generation":
			f.generation = catalog.Generation{Epoch: chunk.Epoch(min(n[0], 1)), ClockMillis: int64(n[0])}
			f.horizon = offset(1)
		case "log":
			f.logFirst = offset(0)
		case "lease":
			f.lease(chunk.Timestamp(n[0]), chunk.Timestamp(n[1]))
		case "outage":
			f.outages = append(f.outages, catalog.Outage{From: chunk.Timestamp(n[0]), To: chunk.Timestamp(n[1])})
		case "mirror":
			f.rewindPoint = archive.RewindPoint{tracking.Digest("reader"): offset(0)}
			if n[1] == 1 {
				f.rewindPoint[archive.CompleteKey] = 0
			}
		case "late":
			f.late = n[0]
		default:
			f.t.Fatalf("unknown line %q", line)
		}
	}
}

func (f *folder) timeOf(o chunk.Offset) chunk.Timestamp { return chunk.Timestamp(10*int(o) + f.late) }

func (f *folder) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *folder) put(key string, data []byte) { f.must(f.Put(f.t.Context(), f.prefix+key, data)) }

func sealed(file *bytes.Buffer) ([]byte, layout.Seal) {
	data := file.Bytes()
	return data, layout.Seal{Size: int64(len(data)), Checksum: binary.BigEndian.Uint32(data[len(data)-4:])}
}

func (f *folder) file(first, next chunk.Offset, isRestorePoint bool) ([]byte, layout.Seal) {
	var file bytes.Buffer
	w := archive.NewWriter(&file, archive.Version3, f.stream, first)
	for o := first; o < next; o++ {
		c := &archive.Chunk{LSN: chunk.LSN(o + 1 - f.logFirst), Marks: []archive.Mark{{Alias: 1, Sequence: uint64(o + 1)}}}
		c.Content = chunk.Content{BaseOffset: o, Timestamp: f.timeOf(o), Entries: 1, Records: 1, Data: []byte{0, 0, 0, 1, byte(o)}}
		if o == 0 {
			c.Marks = []archive.Mark{{PublisherName: "writer", Alias: 1, Sequence: 1}, {PublisherName: "idle", Sequence: 77}}
		}
		f.must(w.Add(c))
	}
	end := &archive.Batch{Description: &archive.Description{VHost: "/", Name: f.name, Time: time.UnixMilli(f.clock), Created: f.created}}
	if isRestorePoint && next > 0 {
		end.Description.Gaps = f.skips
		end.Description.RewindPoint = f.rewindPoint
		end.Description.Starts.Kafka = archive.Start{Before: next, Newest: f.timeOf(next - 1)} // the consumer deletes what it has read
		end.Offsets = []archive.Offset{{ConsumerName: "reader", Offset: next - 1}}
		end.Sequences = []archive.Sequence{{PublisherName: "idle", Sequence: 77, LSN: 1}, {PublisherName: "writer", Sequence: uint64(next), LSN: chunk.LSN(next - f.logFirst)}}
		end.Description.LogFirst = f.logFirst
	}
	_, err := w.Finish(end)
	f.must(err)
	return sealed(&file)
}

func (f *folder) manifest(at int, streams []string) {
	m := archive.Manifest{Version: archive.Version3, Time: time.UnixMilli(int64(at))}
	var queues []string
	for _, text := range streams {
		entry, halt, _ := strings.Cut(text, "!")
		name, number, _ := strings.Cut(entry, "=")
		i, _ := strconv.Atoi(number)
		m.Streams = append(m.Streams, archive.Entry{VHost: "/", Name: name, Incarnation: chunk.Incarnation(i), MayLack: halt})
		queues = append(queues, fmt.Sprintf(`{"vhost":"/","name":%q}`, name))
	}
	m.Definitions = []byte(`{"vhosts":[{"name":"/"}],"queues":[` + strings.Join(queues, ",") + `]}`)
	var file bytes.Buffer
	f.must(m.Write(&file))
	data, seal := sealed(&file)
	f.put(layout.Manifest{ClockMillis: int64(at), Time: chunk.Timestamp(at), Seal: seal}.Key(), data)
}

func (f *folder) lease(at, complete chunk.Timestamp) {
	v, err := saving.List(f.t.Context(), f)
	f.must(err)
	m := v.Manifests[len(v.Manifests)-1]
	s := saving.Statement{Time: at, Outages: f.outages, Manifest: saving.UploadStatus{ClockMillis: m.ClockMillis, Time: m.Time, Complete: at}}
	s.Streams = map[chunk.Incarnation]saving.UploadStatus{}
	if c, ok := v.Of(f.stream).LastRestorePoint(); ok {
		s.Streams[f.stream] = saving.UploadStatus{Epoch: c.Epoch, ClockMillis: c.ClockMillis, Time: c.Time, Next: c.Next, Complete: complete, Generation: c.Generation}
	}
	f.put(layout.LeaseKey(catalog.Lease{Serial: uint64(at), Random: 1}), s.Encode())
}

var everything = Bounds{Until: archive.Forever, Before: NoEnd}

func until(t chunk.Timestamp) Bounds { return Bounds{Until: t, Before: NoEnd} }

// restored describes what the first stream of a state gives.
func restored(ctx context.Context, s *Source, q Query) string {
	state, err := s.State(ctx, q)
	if err != nil {
		return err.Error()
	}
	if len(state.Streams) == 0 {
		return "no stream"
	}
	p, err := state.Plan(ctx, state.Streams[0])
	if p == nil {
		return fmt.Sprint("no plan: ", err)
	}
	c, err := p.Scan(ctx, func(c *archive.Chunk) error {
		if c.Data[4] != byte(c.BaseOffset) {
			return errors.New("a message is wrong")
		}
		return nil
	})
	if err != nil {
		return err.Error()
	}
	text := fmt.Sprintf("%d-%d", c.First, c.Next)
	for _, o := range c.Offsets {
		if o.AtStart() {
			text += " " + o.ConsumerName + "@start"
		} else {
			text += fmt.Sprintf(" %s@%d", o.ConsumerName, o.Offset)
		}
	}
	for _, q := range c.Sequences {
		text += fmt.Sprintf(" %s=%d", q.PublisherName, q.Sequence)
	}
	if c.GapOffsets > 0 {
		text += fmt.Sprint(" holes ", c.GapOffsets)
	}
	if p.Lost != nil {
		text += fmt.Sprint(" lost ", p.Lost)
	}
	if p.Halt != "" {
		text += " halted: " + p.Halt
	}
	if p.Inexact {
		text += " inexact"
	}
	return text
}

func TestScan(t *testing.T) {
	t.Parallel()
	const named, fresh = "manifest 0 orders=1; ", "manifest 0; manifest 1 orders=1; "
	for _, row := range []struct {
		name, folder string
		bounds       Bounds
		want         string
	}{
		{"parts and the restore point's remainder", named + "part 0 4; part 4 8; cut 100 0 8 10", everything, "0-10 reader@9 idle=77 writer=10"},
		{"a new generation", named + "part 0 4; cut 50 0 4 5; generation 1 4; part 0 8; cut 100 0 8 8", everything, "0-8 reader@7 idle=77 writer=8"},
		{"an unfinished generation is not read", named + "part 0 4; cut 50 0 4 5; generation 1 4; part 0 8", everything, "0-5 reader@4 idle=77 writer=5"},
		{"an old generation fills no gap", named + "part 0 4; generation 1 4; part 4 8; cut 100 0 8 8", everything, "the bucket lacks offsets 0 to 3"},
		{"the next generation has later messages", named + "part 0 4; cut 50 0 4 5; generation 1 4; part 0 8; cut 100 0 8 8", until(60), "0-7 reader@4 idle=77 writer=7"},
		{"but none below its horizon", named + "part 0 4; cut 50 0 4 5; generation 1 7; part 0 8; cut 100 0 8 8", until(60), "0-5 reader@4 idle=77 writer=5 lost offsets 5 to 6"},
		{"parts overlap", named + "part 0 4; part 2 7; part 0 6; part 6 8; cut 100 0 8 10", everything, "0-10 reader@9 idle=77 writer=10"},
		{"the stream begins inside a part", named + "part 0 8; cut 100 3 8 10", everything, "3-10 reader@9 idle=77 writer=10"},
		{"parts after the last restore point raise only sequences", named + "part 0 4; cut 50 0 4 5; part 4 9", everything, "0-9 reader@4 idle=77 writer=9"},
		{"an unknown alias raises nothing", named + "part 2 4; cut 50 2 4 5; part 4 9", everything, "2-9 reader@4 idle=77 writer=5"},
		{"a crash among parallel uploads", named + "cut 20 0 0 2; part 0 4; part 8 12", everything, "0-4 reader@1 idle=77 writer=4 lost offsets 4 to 7"},
		{"a part has vanished", named + "part 0 4; part 6 8; cut 100 0 8 10", everything, "the bucket lacks offsets 4 to 5"},
		{"the first part has vanished", named + "part 4 8; cut 100 0 8 10", everything, "the bucket lacks offsets 0 to 3"},
		{"an old restore point has what a part had", named + "part 0 4; cut 60 0 4 6; part 6 8; cut 100 0 8 10", everything, "0-10 reader@9 idle=77 writer=10"},
		{"a recorded hole is no gap", named + "skips 4 6; part 0 4; part 6 8; cut 100 0 8 10", everything, "0-10 reader@9 idle=77 writer=10 holes 2"},
		{"before a gap", named + "part 0 4; part 6 8; cut 100 0 8 10", Bounds{archive.Forever, 0, 4}, "0-4 reader@3 idle=77 writer=4"},
		{"after a gap", named + "part 0 4; part 6 8; cut 100 0 8 10", Bounds{archive.Forever, 6, NoEnd}, "6-10 reader@9 idle=77 writer=10"},
		{"parts without a restore point", named + "part 0 4; part 4 8", everything, "0-8 idle=77 writer=8"},
		{"no object", named + "main", everything, "no plan: <nil>"},

		{"messages up to the time come from a later restore point", named + "cut 25 0 0 3; cut 100 0 0 10", until(55), "0-6 reader@2 idle=77 writer=6"},
		{"a later trim does not count", named + "cut 25 0 0 3; part 0 8; cut 100 8 8 10", until(55), "0-6 reader@2 idle=77 writer=6"},
		{"a later gap does not count", named + "cut 25 0 0 3; part 0 7; cut 100 0 9 10", until(55), "0-6 reader@2 idle=77 writer=6"},
		{"a gap that a later restore point needs", named + "cut 25 0 0 3; cut 100 0 9 10", until(55), "the bucket lacks offsets 3 to 8"},
		{"retention has outrun the uploads", named + "cut 25 0 0 3; cut 100 9 9 10", until(55), "0-3 reader@2 idle=77 writer=3 lost offsets 3 to 8"},
		{"restore points count in the order of their keys", named + "cut 40 0 0 2; cut 30 0 0 3; cut 100 0 0 3", until(50), "0-3 reader@2 idle=77 writer=3"},
		{"a restore point keeps messages from the future", named + "late 900; cut 25 0 0 3", until(55), "0-3 reader@2 idle=77 writer=3"},
		{"earlier restore points are swept", named + "part 0 8; cut 100 0 8 10", until(55), "0-6 reader@5 idle=77 writer=6 inexact"},
		{"a sequence is never ahead", named + "part 2 8; cut 100 2 8 10", until(55), "2-6 reader@5 idle=77 inexact"},
		{"nor is that of a later log", named + "part 0 8; log 8; cut 100 0 8 10", until(55), "0-6 reader@5 idle=77 writer=6 inexact"},
		{"an outage has delayed its manifest too", "manifest 0; created 1; cut 100 0 0 10; manifest 101 orders=1", until(55), "0-6 reader@start idle=77 writer=6"},
		{"it has replaced a namesake meanwhile", named + "cut 1 0 0 1; stream 2 orders; created 2; cut 100 0 0 10", until(55), "0-6 reader@start idle=77 writer=6"},
		{"a new stream had no restore point yet", fresh + "cut 100 0 0 10", until(55), "0-6 reader@start idle=77 writer=6"},
	} {
		if got := restored(t.Context(), &Source{folder: write(t, row.folder)}, Query{Bounds: row.bounds}); got != row.want {
			t.Errorf("%s:\n got %s\nwant %s", row.name, got, row.want)
		}
	}
}

func TestScan_haltedStream(t *testing.T) {
	t.Parallel()
	const saved = "0-3 reader@2 idle=77 writer=3"
	source := &Source{folder: write(t, "manifest 0 orders=1; cut 25 0 0 3; manifest 50 orders=1!differs; manifest 90 orders=1")}
	for at, want := range map[chunk.Timestamp]string{40: saved, 60: saved + " halted: differs", archive.Forever: saved} {
		for _, stream := range []chunk.Incarnation{0, 1} {
			if got := restored(t.Context(), source, Query{Bounds: until(at), Stream: stream}); got != want {
				t.Errorf("until %d:\n got %s\nwant %s", at, got, want)
			}
		}
	}
}

// A part of epoch 1 arrives after a recovery has given the offsets from 4 on to the messages of epoch 2.
func TestScan_leavesOutALateUpload(t *testing.T) {
	t.Parallel()
	const late = "manifest 0 orders=1; part 0 4; cut 35 0 4 4; part 4 12; epoch 2; late 1000; "
	for _, row := range []struct {
		folder string
		bounds Bounds
		next   chunk.Offset
	}{
		{"part 4 7; part 7 13; cut 2000 0 13 13", everything, 13},
		{"cut 2000 0 4 7", everything, 7},
		{"cut 2000 0 4 7", until(1055), 6},
		{"part 4 7", everything, 7},
	} {
		f := write(t, late+row.folder)
		state, err := (&Source{folder: f}).State(t.Context(), Query{Bounds: row.bounds})
		f.must(err)
		p, err := state.Plan(t.Context(), state.Streams[0])
		f.must(err)
		c, err := p.Scan(t.Context(), func(c *archive.Chunk) error {
			if c.BaseOffset >= 4 && c.Timestamp < 1000 {
				return fmt.Errorf("offset %d has a lost message", c.BaseOffset)
			}
			return nil
		})
		if err != nil || c.Next != row.next {
			t.Errorf("%s: %+v, %v", row.folder, c, err)
		}
	}
}

func TestPlan_knowsHowFarTheBucketIsComplete(t *testing.T) {
	t.Parallel()
	const saved = "manifest 0 orders=1; cut 25 0 0 3; manifest 40 orders=1; cut 50 0 0 5; "
	lose := func(f *folder, key string) { f.must(f.Delete(t.Context(), key)) }
	flip := func(f *folder, key string) {
		data, _ := f.Bytes(key)
		data = bytes.Clone(data)
		data[len(data)/2] ^= 1
		f.put(key, data)
	}
	for _, row := range []struct {
		name, folder string
		until        chunk.Timestamp
		// harm gets the last key with a prefix.
		harm   func(*folder, string)
		prefix string
		want   string
	}{
		{name: "the stream is idle", folder: "lease 90 88", want: "definitions 90, stream 88"},
		{name: "its uploads fail", folder: "lease 60 58; lease 90 58", want: "definitions 90, stream 58"},
		{name: "objects are newer than the lease", folder: "lease 60 58; manifest 61 orders=1; cut 70 0 0 6", want: "definitions 61, stream 70"},
		{name: "it was deleted", folder: "stream 2 other; lease 90 88", want: "stream 50 deleted"},
		{name: "its last restore point has vanished", folder: "lease 90 88", harm: lose, prefix: layout.RestorePointsPrefix, want: "stream 25 its last restore point has vanished"},
		{name: "an earlier time does not need that", folder: "lease 90 88", until: 25, harm: lose, prefix: layout.RestorePointsPrefix, want: "stream 25 ."},
		{name: "the last manifest has vanished", folder: "lease 90 88", harm: lose, prefix: layout.ManifestsPrefix, want: "manifests/ lacks the definitions"},
		{name: "the lease has vanished", folder: "lease 90 88", harm: lose, prefix: layout.LeasesPrefix, want: "definitions 40, stream 50 claims/ is empty"},
		{name: "the lease is damaged", folder: "lease 90 88", harm: flip, prefix: layout.LeasesPrefix, want: "0000000000000001 is damaged"},
	} {
		f := write(t, saved+row.folder)
		if keys := f.Keys(row.prefix); row.harm != nil {
			row.harm(f, keys[len(keys)-1])
		}
		state, err := (&Source{folder: f}).State(t.Context(), Query{Bounds: until(cmp.Or(row.until, archive.Forever))})
		got := fmt.Sprint(err)
		if err == nil {
			p, err := state.Plan(t.Context(), state.Streams[0])
			f.must(err)
			got = fmt.Sprintf("definitions %d, stream %d %s", state.Complete, p.Complete, p.Doubt())
			if p.Deleted {
				got += "deleted"
			}
			if state.NoLease != nil {
				got += state.NoLease.Error()
			}
		}
		if !strings.Contains(got+".", row.want) {
			t.Errorf("%s:\n got %s\nwant %s", row.name, got, row.want)
		}
	}
}

// The cluster has given the offsets from 4 on to new messages.
func TestScan_aside(t *testing.T) {
	t.Parallel()
	const main = "part 0 4; late 500; part 4 9; cut 900 0 9 9; late 0; aside; "
	for folder, want := range map[string]string{
		main + "part 4 8; cut 100 0 8 10":          "0-10 reader@9 idle=77 writer=10",
		main + "cut 100 0 4 10":                    "0-10 reader@9 idle=77 writer=10",
		main + "cut 100 0 8 10":                    "the bucket lacks offsets 4 to 7",
		main + "part 4 8; manifest 0 a=5 orders=1": "4-8",
	} {
		for _, stream := range []chunk.Incarnation{0, 1} {
			if got := restored(t.Context(), &Source{folder: write(t, folder), Aside: true}, Query{Bounds: everything, Stream: stream}); got != want {
				t.Errorf("%s:\n got %s\nwant %s", folder, got, want)
			}
		}
	}
}

// The folder has an earlier manifest and an earlier restore point, which must not stand in.
func TestScan_namesEveryDamage(t *testing.T) {
	t.Parallel()
	const script = "manifest 0 orders=1; cut 5 0 0 0; part 0 4; part 4 8; manifest 90 orders=1; cut 100 0 8 10"
	harms := map[string]func(data, other []byte) []byte{
		"bytes instead of":       func(data, _ []byte) []byte { return data[:len(data)-1] },
		"is damaged at byte":     func(data, _ []byte) []byte { data[len(data)/2] ^= 1; return data },
		"content of another key": func(_, other []byte) []byte { return other },
		"has vanished":           nil,
	}
	for why, harm := range harms {
		for prefix, offsets := range map[string]string{layout.ManifestsPrefix: "", layout.RestorePointsPrefix: "offsets 8 to 9", layout.PartsPrefix: "offsets 4 to 7"} {
			f := write(t, script)
			key := f.Keys(prefix)[1]
			source := &Source{folder: f}
			if data, _ := f.Bytes(key); harm == nil {
				source.folder = hiding{f, key}
			} else {
				twin := write(t, strings.ReplaceAll("stream 1 ORDERS; "+script, "orders", "ORDERS"))
				other, _ := twin.Bytes(twin.Keys(prefix)[1])
				f.put(key, harm(bytes.Clone(data), other))
			}
			if got := restored(t.Context(), source, Query{Bounds: everything}); !strings.Contains(got, key) || !strings.Contains(got, why) || !strings.Contains(got, offsets) {
				t.Errorf("%s %s: got %s", key, why, got)
			}
		}
	}
}

// hiding loses an object after the list.
type hiding struct {
	objects.Store
	key string
}

func (h hiding) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	if key == h.key {
		return nil, objects.ErrNotFound
	}
	return h.Store.Get(ctx, key, from, length)
}

// flaky breaks lists after one key, and the first read of each object in the middle.
type flaky struct {
	*folder
	broken objectstest.Memory
	down   atomic.Bool
}

var errBroken = errors.New("broken")

func (f *flaky) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	if _, again := f.broken.Bytes(key); again && !f.down.Load() {
		return f.folder.Get(ctx, key, from, length)
	}
	data, _ := f.Bytes(key)
	return io.NopCloser(io.MultiReader(bytes.NewReader(data[:len(data)/2]), iotest.ErrReader(errBroken))), f.broken.Put(ctx, key, []byte{1})
}

func (f *flaky) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[objects.Object, error] {
	return func(yield func(objects.Object, error) bool) {
		for o := range f.folder.List(ctx, prefix, after, limit) {
			_ = yield(o, nil) && yield(objects.Object{}, errBroken)
			return
		}
	}
}

func TestScan_repeatsFailedRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := &flaky{folder: write(t, "manifest 0 orders=1; part 0 4; part 4 8; cut 100 0 8 10")}
		source := &Source{folder: store, timeout: time.Second}
		if got := restored(t.Context(), source, Query{Bounds: everything}); got != "0-10 reader@9 idle=77 writer=10" {
			t.Error(got)
		}
		store.down.Store(true)
		if _, err := source.State(t.Context(), Query{Bounds: everything, SkipDamaged: true}); !errors.Is(err, ErrStore) {
			t.Errorf("a store that is down gives %v", err)
		}
	})
}

func TestScan_continuesWithTheSameRestorePoint(t *testing.T) {
	t.Parallel()
	f := write(t, "manifest 0 orders=1; cut 25 0 0 3; part 0 4")
	source := &Source{folder: f}
	state, err := source.State(t.Context(), Query{Bounds: everything})
	f.must(err)
	p, err := state.Plan(t.Context(), state.Streams[0])
	f.must(err)
	again := Query{Bounds: everything, Begun: []Origin{{Stream: 1, Manifest: state.Manifest, RestorePoint: p.RestorePointChecksum(), Next: 4}}}
	f.add("part 4 8; cut 100 4 8 10; stream 2 orders; cut 110 0 0 1; manifest 120 orders=2")
	if got := restored(t.Context(), source, again); got != "0-4 reader@2 idle=77 writer=4" {
		t.Error(got)
	}
	f.must(f.Delete(t.Context(), f.Keys(layout.RestorePointsPrefix)[0]))
	if got := restored(t.Context(), source, again); !strings.Contains(got, ErrRestorePointGone.Error()) {
		t.Error(got)
	}
}

func TestState(t *testing.T) {
	t.Parallel()
	const replaced = "manifest 0 orders=1; cut 5 0 0 1; stream 2 orders; cut 50 0 0 1"
	for _, row := range []struct {
		name, folder string
		until        chunk.Timestamp
		want         string
	}{
		{"a stream is newer than the manifest", "manifest 0; cut 5 0 0 1", archive.Forever, "orders=1"},
		{"it is newer than the time too", "manifest 0; cut 5 0 0 1", 4, ""},
		{"only its restore points are", "manifest 0; created 3; cut 5 0 0 1; manifest 6 orders=1", 4, "orders=1"},
		{"a later restore has brought old messages", "manifest 0; part 0 4; cut 90 0 4 4", 50, ""},
		{"a namesake came during an outage", "manifest 0 orders=1; cut 5 0 0 1; stream 2 orders; created 10; cut 60 0 0 1", 50, "orders=2 deleted orders=1"},
		{"it replaces its namesake", replaced, archive.Forever, "orders=2 deleted orders=1"},
		{"a lease knows that the namesake is gone", replaced + "; stream 1 orders; lease 60 60", archive.Forever, "orders=1 deleted orders=2"},
		{"the original was undeleted", replaced + "; stream 1 orders; cut 55 0 0 1", archive.Forever, "orders=1 deleted orders=2"},
		{"after a manifest without it", replaced + "; manifest 52; stream 1 orders; epoch 2; cut 55 0 0 1", archive.Forever, "orders=1 deleted orders=2"},
		{"under another name", replaced + "; stream 1 old; cut 55 0 0 1", archive.Forever, "orders=2 old=1"},
		{"before the undelete", replaced + "; stream 1 orders; cut 55 0 0 1; lease 60 60", 52, "orders=2 deleted orders=1"},
		{"a manifest says so", replaced + "; manifest 60 orders=2", archive.Forever, "orders=2 deleted orders=1"},
		{"before that", replaced + "; manifest 60 orders=2", 40, "orders=1"},
		{"a stream lived between two claims", "manifest 0 b=2; cut 5 0 0 1; stream 2 b; cut 900000 0 0 1", archive.Forever, "b=2 deleted orders=1"},
		{"the manifest is too new", "manifest 50 orders=1; cut 5 0 0 1", 40, "orders=1 inexact"},
	} {
		state, err := (&Source{folder: write(t, row.folder)}).State(t.Context(), Query{Bounds: until(row.until)})
		if err != nil {
			t.Fatal(row.name, err)
		}
		var words []string
		for _, s := range state.Streams {
			words = append(words, fmt.Sprintf("%s=%d", s.Name, s.Incarnation))
		}
		for _, s := range state.Deleted {
			words = append(words, fmt.Sprintf("deleted %s=%d", s.Name, s.Incarnation))
		}
		if state.Inexact {
			words = append(words, "inexact")
		}
		if got := strings.Join(words, " "); got != row.want || len(state.Definitions.Queues) != len(state.Streams) {
			t.Errorf("%s: got %q and %v, want %q", row.name, got, state.Definitions.Queues, row.want)
		}
	}
}

func FuzzOrigin(f *testing.F) {
	longest := Origin{layout.ClusterName(1), 2, 3, 4, 5, chunk.CopiedOffsetMax, chunk.CopiedOffsetMax}
	if got, ok := ParseOrigin(longest.String()); !ok || got != longest || len(longest.String()) > 128 {
		f.Fatalf("%s is read as %v, or is too long for a node", longest, got)
	}
	f.Add(longest.String())
	f.Fuzz(func(t *testing.T, text string) {
		if o, ok := ParseOrigin(text); ok && (o.String() != text || o.First > o.Next) {
			t.Errorf("%q is read as %v", text, o)
		}
	})
}

// A recovery has lost the messages from offset 4 on, and a resume has moved their restore point aside.
func TestPlan_doubtsATimeThatWasGivenUp(t *testing.T) {
	t.Parallel()
	const lost = "part 0 4; aside; cut 70 0 4 7; main; epoch 2; cut 200 0 4 4"
	const saved, first = "manifest 0 orders=1; cut 35 0 0 4; " + lost, "manifest 0; manifest 1 orders=1; " + lost
	for _, row := range []struct {
		folder  string
		until   chunk.Timestamp
		doubted bool
	}{{saved, 35, false}, {saved, 55, true}, {saved, 70, true}, {saved, 200, false}, {saved, archive.Forever, false}, {first, 70, true}} {
		source := &Source{folder: write(t, row.folder)}
		for _, load := range []func(context.Context, Query) (*State, error){source.State, source.Outline} {
			state, err := load(t.Context(), Query{Bounds: until(row.until)})
			if err != nil {
				t.Fatal(err)
			}
			p, err := state.Plan(t.Context(), state.Streams[0])
			if err != nil {
				t.Fatal(err)
			}
			if doubted := strings.Contains(p.Doubt(), "/aside"); doubted != row.doubted && !p.Inexact { // an outline can't tell a new stream from swept restore points
				t.Errorf("%s, until %d: the doubt is %q", row.folder, row.until, p.Doubt())
			}
		}
	}
}

// If all restore points have vanished, the lease tells which generation is whole.
func TestScan_generationOfTheLease(t *testing.T) {
	t.Parallel()
	f := write(t, "manifest 0 orders=1; part 0 4; generation 1 4; part 0 6; cut 70 0 6 6; lease 80 80; generation 2 8; part 0 9")
	f.must(f.Delete(t.Context(), f.Keys(layout.RestorePointsPrefix)[0]))
	if got := restored(t.Context(), &Source{folder: f}, Query{Bounds: everything}); got != "0-6 idle=77 writer=6" {
		t.Errorf("got %s", got)
	}
}
