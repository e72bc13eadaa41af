package overtake

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

const (
	frameMessages = 100
	messageBytes  = 90
	epoch0        = 1_700_000_000 // seconds; where the world's time begins
)

// world is one node with streams, on a disk in memory, in a time of its own.
// One goroutine drives it: it moves the clock, and has all iterations.
type world struct {
	t          testing.TB
	id         protocol.NodeID
	network    *network // nil for a node alone
	inUse      []string // the consumer names that the cap must spare
	disk       *vfstest.Mem
	clock      *clock
	iterations *scheduler
	rate       int64 // of compaction; negative: none
	store      *segstore.Store
	node       *replication.Node
	streams    []*stream
	failures   int
}

// stream is a stream of the world with what it must hold.
type stream struct {
	*world
	about     replication.Stream
	replica   *replication.Replica
	publisher *replication.Publisher
	followers []*stream // the other replicas, each in a world of its own
	epoch     chunk.Epoch
	sent      uint64 // messages published
	confirmed uint64
	// stored is each reference's last stored offset; names are the references'.
	stored []chunk.Offset
	names  []string
	rounds int
	worst  sample
	// dropped were gained by compaction in runs before the present one.
	dropped int64
	drops   uint64 // of runs before the present one
	merges  uint64
	rolls   uint64
	window  [2]int64 // least and most seen
}

// sample is how much of its bound tracking took at one moment.
type sample struct {
	tracking, bound int64
	at              time.Duration
}

func newWorld(t testing.TB, compactRate int64) *world {
	w := &world{t: t, id: "n1", disk: vfstest.NewMem(), clock: &clock{now: time.Unix(epoch0, 0)}, iterations: &scheduler{signal: make(chan struct{}, 1)}, rate: compactRate}
	w.start()
	t.Cleanup(func() { w.stop() })
	return w
}

// elapsed is how long the world has existed.
func (w *world) elapsed() time.Duration { return w.clock.Now().Sub(time.Unix(epoch0, 0)) }

func (w *world) start() {
	w.t.Helper()
	var err error
	w.store, err = segstore.NewStore(segstore.Options{FS: w.disk, Dir: "data", Syncer: vfs.NewInlineSyncer(), CacheBytes: 1 << 20})
	harness.Must(w.t, err)
	harness.Must(w.t, w.store.Journal().Raise(journal.Newest))
	w.node = replication.NewNode(replication.Config{
		ID: w.id, Store: w.store, Transport: transport{w}, PollUsage: w.pollUsage, Scheduler: w.iterations, Clock: w.clock, CompactBytesPerSecond: w.rate,
		Lost: func(_ chunk.Incarnation, err error) { w.t.Errorf("a run was lost: %v", err) },
	})
}

func (w *world) pollUsage(_ chunk.Incarnation, answer func(replication.Usage)) {
	names := tracking.Uses{}
	for _, name := range w.inUse {
		names.Add(name, tracking.Subscribed)
	}
	answer(replication.Usage{Names: names, Complete: true})
}

func (w *world) stop() {
	if w.node == nil {
		return
	}
	for _, s := range w.streams {
		st := s.replica.Stats()
		s.dropped += st.Log.Compaction.BytesDropped
		s.drops += st.Log.Compaction.Drops
		s.merges += st.Log.Compaction.Merges
		s.rolls += st.Rolls
	}
	w.await(func() error { return w.node.Close(context.Background()) })
	harness.Must(w.t, w.store.Close())
	w.node = nil
}

// await has iterations until a call that waits for them is over.
func (w *world) await(call func() error) {
	w.t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- call() }()
	hang := time.After(time.Minute)
	for {
		w.iterations.drain()
		select {
		case err := <-ended:
			w.iterations.drain()
			harness.Must(w.t, err)
			return
		case <-w.iterations.signal:
		case <-hang:
			w.t.Fatal("a call does not end")
		}
	}
}

// run lets time pass, with all that happens in it.
func (w *world) run(d time.Duration) {
	until := w.clock.Now().Add(d)
	w.iterations.drain()
	for w.clock.fire(until) {
		w.iterations.drain()
	}
}

// restart closes the node in order and starts it again.
func (w *world) restart() {
	w.t.Helper()
	w.stop()
	w.reopen()
}

// powerOff goes on with what a power loss leaves of the disk.
func (w *world) powerOff() {
	w.t.Helper()
	lost := w.disk.Crash(vfstest.Policy{}, vfstest.Seeded(1))
	w.stop() // what it does now happens on a disk that nobody reads again
	w.disk = lost
	w.reopen()
}

func (w *world) reopen() {
	w.t.Helper()
	w.clock.timers = nil
	w.start()
	for _, s := range w.streams {
		s.open(false)
		s.lead()
	}
}

// add makes a stream of the node and has it led.
func (w *world) add(name string, settings replication.Settings, references int) *stream {
	w.t.Helper()
	s := w.create(name, settings, references)
	s.lead()
	return s
}

// create makes a replica that has no leader yet.
func (w *world) create(name string, settings replication.Settings, references int) *stream {
	w.t.Helper()
	s := &stream{world: w, about: replication.Stream{
		Incarnation: chunk.Incarnation(len(w.streams) + 1), Name: name, Settings: settings,
	}}
	for i := range references {
		s.names = append(s.names, fmt.Sprintf("consumer-%06d", i))
	}
	s.stored = make([]chunk.Offset, references)
	w.streams = append(w.streams, s)
	s.open(true)
	return s
}

func (s *stream) open(isNew bool) {
	s.t.Helper()
	var err error
	s.replica, err = s.node.Open(s.about, isNew)
	harness.Must(s.t, err)
	s.iterations.drain()
}

// replicas returns the stream and its followers.
func (s *stream) replicas() []*stream { return append([]*stream{s}, s.followers...) }

// lead begins the next epoch, as the coordinator does.
func (s *stream) lead() {
	s.t.Helper()
	s.epoch++
	var reports []protocol.Report
	config := protocol.Configuration{Version: 1}
	for _, r := range s.replicas() {
		r.epoch = s.epoch
		config.Members = append(config.Members, protocol.Member{Node: r.id})
		s.await(func() error {
			fenced := r.node.Fence(context.Background(), []replication.FenceRequest{{Stream: s.about.Incarnation, Epoch: s.epoch}})[0]
			reports = append(reports, fenced.Report)
			return fenced.Err
		})
	}
	d := protocol.SelectLeader(s.epoch, reports, config)
	if d.Kind != protocol.Elected || d.Node != s.id {
		s.t.Fatalf("epoch %d: %v", s.epoch, d.Kind)
	}
	var err error
	s.await(func() error {
		err = s.node.Assign(context.Background(), protocol.Assignment{
			Stream: s.about.Incarnation, Epoch: s.epoch, Node: d.Node, Run: d.Run, Replicas: config,
		}, &d.Inheritance)
		return nil
	})
	if err == nil {
		s.publisher, err = s.replica.Declare("")
	}
	if err != nil { // only unknown tracking keeps the one voter from leading
		s.t.Fatalf("state lost: %s does not lead epoch %d: %v", s.about.Name, s.epoch, err)
	}
}

// Confirmed and Failed make a stream the Sink of its batches.
func (s *stream) Confirmed(b *replication.Batch) { s.confirmed += uint64(len(b.IDs)) }

func (s *stream) Failed(_ *replication.Batch, err error) { s.t.Errorf("a batch failed: %v", err) }

// fillers has a message's length of each letter.
var fillers = func() (all [26]string) {
	for i := range all {
		all[i] = strings.Repeat(string(rune('a'+i)), messageBytes)
	}
	return all
}()

// appendMessage appends the message at an offset: dense, and told by its offset alone.
func appendMessage(b []byte, o uint64) []byte {
	begin := len(b)
	b = append(strconv.AppendUint(b, o, 10), ' ')
	return append(b, fillers[o%26][len(b)-begin:]...)
}

// publish publishes a frame.
func (s *stream) publish() { s.publishSome(frameMessages) }

// publishSome publishes a frame of so many messages.
func (s *stream) publishSome(messages int) {
	b := &replication.Batch{
		Publisher: s.publisher, Sink: s,
		Data: make([]byte, 0, messages*(4+messageBytes)), IDs: make([]uint64, 0, messages), Ends: make([]uint32, 0, messages),
	}
	for range messages {
		b.Data = binary.BigEndian.AppendUint32(b.Data, messageBytes)
		b.Data = appendMessage(b.Data, s.sent)
		b.IDs = append(b.IDs, s.sent)
		b.Ends = append(b.Ends, uint32(len(b.Data)))
		s.sent++
	}
	s.replica.Publish(b)
	s.iterations.drain()
}

// storeAll has each reference store an offset further on.
func (s *stream) storeAll() {
	s.t.Helper()
	s.rounds++
	for i := range s.names {
		s.stored[i] = chunk.Offset(s.rounds*10 + i%10)
		if err := s.replica.StoreOffset(s.names[i], s.stored[i]); err != nil {
			s.t.Fatal(err)
		}
	}
}

// sampled looks at the stream: at its window, and at how much tracking is on the
// disk, by the files' own lengths.
func (s *stream) sampled() {
	s.t.Helper()
	st := s.replica.Stats()
	if w := st.WindowMilliseconds; w > 0 {
		if s.window[0] == 0 || w < s.window[0] {
			s.window[0] = w
		}
		s.window[1] = max(s.window[1], w)
	}
	user := st.Log.UserBytes + 48*int64(st.Log.UserChunks) + st.Log.FilterBytes + st.Log.SequenceBytes
	footers := int64(st.Log.Segments)*footerBytes + int64(s.epoch)*epochLineBytes
	onDisk := s.segmentBytes() - user - footers
	if s.about.Settings.Log.Cleaning.On { // a round's unfinished file holds messages
		onDisk = s.listedBytes() - user
	}
	if onDisk > st.Log.TrackingBound && s.failures == 0 {
		s.failures++
		s.t.Errorf("bound broken after %s: tracking takes %d bytes, may take %d; %+v", s.elapsed(), onDisk, st.Log.TrackingBound, st.Log.Compaction)
	}
	if s.worst.bound == 0 || float64(onDisk)/float64(st.Log.TrackingBound) > float64(s.worst.tracking)/float64(s.worst.bound) {
		s.worst = sample{onDisk, st.Log.TrackingBound, s.elapsed()}
	}
}

// underBudget holds what tracking has written, where nothing was retired, against
// the floor of the budget: 1 KiB/s, 4 MiB at once, and snapshots beside.
func (s *stream) underBudget() {
	s.t.Helper()
	st := s.replica.Stats().Log
	written := st.TrackingBytes + s.dropped + st.Compaction.BytesDropped
	if most := int64(s.elapsed().Seconds()*1024*1.1) + 8<<20; written > most && s.failures == 0 {
		s.failures++
		s.t.Errorf("write rate over budget: %d bytes of tracking in %s, %d would do", written, s.elapsed(), most)
	}
}

// A footer's bytes, and those of each epoch that begins in its segment.
const (
	footerBytes    = 284
	epochLineBytes = 24
)

// segmentBytes sums the segment files in the stream's directory.
func (s *stream) segmentBytes() (n int64) {
	s.t.Helper()
	dir := fmt.Sprintf("data/streams/%s-%s", segfile.Hash(s.about.Name), s.about.Incarnation)
	entries, err := s.disk.List(dir)
	harness.Must(s.t, err)
	for _, e := range entries {
		if path.Ext(e.Name) == ".seg" {
			n += e.Size
		}
	}
	return n
}

// count is what `stream describe` says: from summaries alone.
func (s *stream) count() uint64 { return s.replica.Stats().Log.Records }

// verify reads the whole stream, holds each message against what was published,
// and the number of them against the count; it returns the first offset.
func (s *stream) verify() (first uint64) {
	s.t.Helper()
	r, err := s.replica.Attach(segstore.Spec{Kind: segstore.First})
	harness.Must(s.t, err)
	defer r.Close()
	commit, _ := s.replica.Committed()
	first = uint64(r.Offset())
	next := first
	for {
		v, ok, err := r.Next(commit)
		if err != nil {
			s.t.Fatalf("read at offset %d: %v", next, err)
		}
		if !ok {
			break
		}
		next = s.verifyChunk(&v, next)
		v.Release()
	}
	read := next - first
	if next != s.confirmed || s.confirmed != s.sent {
		s.t.Errorf("read %d of %d messages, up to offset %d; %d are confirmed", read, s.sent, next, s.confirmed)
	}
	if n := s.count(); n != read {
		s.t.Errorf("message count wrong: described as %d, %d are readable", n, read)
	}
	return first
}

func (s *stream) verifyChunk(v *segstore.View, next uint64) uint64 {
	s.t.Helper()
	data := v.Data
	if file, position, length, ok := v.Section(); ok {
		data = make([]byte, length)
		if _, err := file.ReadAt(data, position); err != nil {
			s.t.Fatal(err)
		}
		data = data[chunk.ClientHeaderLength:]
	}
	if uint64(v.Header.BaseOffset) != next {
		s.t.Fatalf("message count wrong: offset %d follows %d", v.Header.BaseOffset, next)
	}
	it := v.Header.EntriesIn(data)
	var want [messageBytes]byte
	for it.Next() {
		if !bytes.Equal(it.Entry().Body, appendMessage(want[:0], next)) {
			s.t.Fatalf("message %d is %.20q", next, it.Entry().Body)
		}
		next++
	}
	harness.Must(s.t, it.Err())
	return next
}

// answers asks for every reference's stored offset: the last one stored.
func (s *stream) answers() {
	s.t.Helper()
	wrong := 0
	for i, o := range s.offsets() {
		if s.rounds > 0 && o != int64(s.stored[i]) {
			wrong++
			if wrong == 1 {
				s.t.Errorf("state lost: %s is at %d, stored %d", s.names[i], o, s.stored[i])
			}
		}
	}
	if wrong > 1 {
		s.t.Errorf("%d of %d references have lost their state", wrong, len(s.names))
	}
}

// offsets returns every reference's stored offset, −1 where there is none.
func (s *stream) offsets() []int64 {
	s.t.Helper()
	found := make([]int64, len(s.names))
	s.await(func() error {
		for i, name := range s.names {
			o, ok, err := s.replica.QueryOffset(name)
			if err != nil && !errors.Is(err, replication.ErrTrackingUnknown) {
				return err
			}
			found[i] = -1
			if ok {
				found[i] = int64(o)
			}
		}
		return nil
	})
	return found
}

func (s *stream) String() string {
	st := s.replica.Stats()
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %d messages, %d segments, tracking at most %.1f %% of its bound (%d of %d bytes, after %s)",
		s.about.Name, st.Log.Records, st.Log.Segments, 100*float64(s.worst.tracking)/float64(max(s.worst.bound, 1)),
		s.worst.tracking, s.worst.bound, s.worst.at.Round(time.Second))
	fmt.Fprintf(&b, ", %d rolls, %d drops, %d merges, window %d to %d ms", s.rolls+st.Rolls,
		s.drops+st.Log.Compaction.Drops, s.merges+st.Log.Compaction.Merges, s.window[0], s.window[1])
	return b.String()
}
