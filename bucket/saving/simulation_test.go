package saving

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

var (
	seeds         = flag.Int("seeds", scaletest.Pick(4, 16), "how many seeds the simulation runs")
	budgetStreams = flag.Int("streams", 1000, "how many streams TestBudget has")
	verbose       = flag.Bool("logs", false, "print the simulated nodes' logs")
)

// TestSimulation checks the invariants of ../FORMAT.md while requests fail, hang, arrive late and lose
// their answers, and a gateway drops uploads. Leaders change, nodes are cut off, clocks are wrong by months, logs lose their ends,
// and a copy of the cluster starts. In the end the bucket must have all streams, and nothing else.
//
// Each seed runs again with compact topics, whose replicas clean at their own times. Every restore must then have the table of its time.
func TestSimulation(t *testing.T) {
	t.Parallel()
	var failed atomic.Bool
	for seed := range *seeds {
		if testing.Short() && seed >= 4 {
			break
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if failed.Load() && flag.Lookup("test.failfast").Value.String() == "true" {
				t.Skip("another seed has failed")
			}
			defer func() { failed.CompareAndSwap(false, t.Failed()) }()
			synctest.Test(t, func(t *testing.T) { newSimulation(t, uint64(seed)).run() })
			synctest.Test(t, func(t *testing.T) {
				s := newSimulation(t, uint64(seed))
				s.tables = true
				s.skew = 0 // a restore goes by the nodes' clocks
				s.run()
			})
		})
	}
}

type simulation struct {
	*world
	owner *site
	// barred must not change the bucket.
	barred *site
	// diverged are the streams whose log has lost messages that the bucket may have, with the epoch in which that happened.
	diverged map[chunk.Incarnation]chunk.Epoch
	// sent has the time at which each restore point was sent. deleted has that of each deletion of a stream.
	sent    map[string]time.Time
	deleted map[chunk.Incarnation]time.Time
	streams int
	tables  bool // the streams are cleaned
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{
		world: newWorld(t, seed), diverged: map[chunk.Incarnation]chunk.Epoch{},
		sent: map[string]time.Time{}, deleted: map[chunk.Incarnation]time.Time{},
	}
	s.skew = 300 * 24 * 3600_000
	s.owner = s.newSite()
	s.world.issued = s.checkRequest
	s.world.changed = s.checkChange
	return s
}

func (s *simulation) run() {
	if s.seed%4 == 3 {
		s.swallows = true
		s.wrap = objects.Proving
	}
	for range 3 {
		s.create()
	}
	s.work(10 * time.Second) // saving is turned on for streams that have messages
	s.owner.start()
	s.storm(3 * time.Minute)
	switch s.seed % 4 {
	case 1:
		s.copyBesideOriginal()
	case 2:
		s.copyInPlaceOfOriginal()
	}
	s.storm(3 * time.Minute)
	s.calm()
	s.checkEnd()
}

func (s *simulation) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *simulation) create() {
	s.streams++
	if s.tables {
		m := s.owner.createTable(fmt.Sprint("s", s.streams), chunk.Incarnation(s.streams), nodeIDs[s.random.IntN(3)], "60000")
		s.set(func() { m.outruns = s.streams%3 == 0 })
		return
	}
	m := s.owner.create(fmt.Sprint("s", s.streams), chunk.Incarnation(s.streams), nodeIDs[s.random.IntN(3)])
	s.set(func() {
		m.keep = s.random.IntN(3) * 30
		m.local = s.random.IntN(2) * 8
	})
}

func (s *simulation) pick() *catalog.Stream {
	all := slices.Collect(s.owner.view().Streams())
	return all[s.random.IntN(len(all))]
}

// work publishes, stores offsets and reads.
func (s *simulation) work(d time.Duration) {
	for range int(d / time.Second) {
		c := s.owner
		m := c.logs[s.pick().Incarnation]
		for range s.random.IntN(4) * s.random.IntN(4) {
			s.publish(m, []int{10, 10, 600, 4000}[s.random.IntN(4)])
		}
		s.set(func() {
			m.offset = m.next()
			m.changes++
		})
		if s.tables {
			s.set(s.cleanAndRestore)
			c.pass(time.Second)
			continue
		}
		c.pass(time.Second)
		if s.random.IntN(20) == 0 {
			s.set(func() { s.checkReading(s.pickLocked()) })
		}
		if len(c.nodes) > 0 && s.random.IntN(10) == 0 {
			s.startConsumer(c.nodes[s.random.IntN(3)], s.pick())
		}
	}
}

func (s *simulation) publish(m *model, bytes int) {
	if s.tables {
		s.owner.putRandom(m, 30, bytes)
	} else {
		s.owner.publish(m, bytes)
	}
}

// cleanAndRestore runs a round on some replica, and now and then restores a recent moment. It needs the lock.
func (s *simulation) cleanAndRestore() {
	c := s.owner
	stream := s.pickLocked()
	c.clean(stream, nodeIDs[s.random.IntN(3)])
	if _, diverged := s.diverged[stream.Incarnation]; !diverged && stream.Saved() && s.random.IntN(10) == 0 {
		c.checkRestore(stream.Incarnation, now()-chunk.Timestamp(s.random.Int64N(s.settings.KeepDeleted.Milliseconds())))
	}
}

// startConsumer reads a history slowly, while limits, the sweep and faults go on. It may fail, but must not skip.
func (s *simulation) startConsumer(n *node, stream *catalog.Stream) {
	i, pause := stream.Incarnation, time.Duration(s.random.IntN(1000))*time.Millisecond
	s.group.Go(func() {
		err := n.consume(i, pause)
		s.set(func() {
			if _, diverged := s.diverged[i]; err != nil && !errors.Is(err, segstore.ErrHistory) && !diverged {
				s.t.Errorf("%s on %s: %v", stream.Name, n.id, err)
			}
		})
	})
}

func (s *simulation) pickLocked() *catalog.Stream {
	all := slices.Collect(s.owner.state.Streams())
	return all[s.random.IntN(len(all))]
}

func (s *simulation) storm(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && !s.t.Failed(); {
		s.disturb(s.owner, s.pick())
		s.work(time.Duration(1+s.random.IntN(6)) * time.Second)
	}
}

func (s *simulation) disturb(c *site, stream *catalog.Stream) {
	index, i := s.random.IntN(3), stream.Incarnation
	switch n := c.nodes[index]; s.random.IntN(16) {
	case 0, 1:
		s.set(func() { s.faults = []int{0, 3, 10, 25}[s.random.IntN(4)] })
	case 2:
		s.set(func() { s.down = s.random.IntN(4) == 0 })
	case 3, 4:
		c.elect(i, n.id)
	case 5:
		s.set(func() { c.leader = n.id })
	case 6:
		c.restart(index)
	case 7:
		s.set(func() {
			n.frozen = c.state
			n.frozenLeader = c.leader
			c.leader = nodeIDs[(index+1)%3]
		})
	case 8, 9:
		s.reconnect()
	case 10:
		s.create()
	case 11:
		if c.view().StreamCount() > 2 {
			c.must(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: stream.Name, Incarnation: i}}, KeepMillis: s.random.Int64N(2)})
			s.set(func() { s.deleted[i] = time.Now() })
		}
	case 12:
		for _, d := range c.view().DeletedStreams() {
			if s.random.IntN(2) == 0 {
				c.must(&catalog.UndeleteStreams{Streams: []catalog.Deletion{d.Deletion()}})
			} else {
				c.must(&catalog.ExpireDeleted{Streams: []catalog.Expiry{{Deletion: d.Deletion()}}})
			}
		}
	case 13:
		s.set(func() { c.logs[i].keep = s.random.IntN(4) * 8 })
	case 14:
		if s.seed%4 == 3 {
			s.loseEnd(stream)
		}
	}
}

func (s *simulation) reconnect() {
	s.set(func() {
		for _, n := range s.owner.nodes {
			n.frozen = nil
			n.frozenLeader = ""
		}
	})
}

// loseEnd is a recovery from a stale replica that gives the lost offsets out again.
func (s *simulation) loseEnd(stream *catalog.Stream) {
	s.set(func() {
		m := s.owner.logs[stream.Incarnation]
		kept := max(m.start, len(m.chunks)-1-s.random.IntN(6))
		for _, id := range nodeIDs {
			kept = max(kept, m.horizonOf(id)) // a recovery refuses a log that ends before its horizon
		}
		m.chunks = slices.Clone(m.chunks[:kept])
		s.owner.electLocked(stream.Incarnation, "n1")
		now, _ := s.owner.state.Incarnation(stream.Incarnation)
		s.diverged[stream.Incarnation] = now.Epoch
		m.recovered = now.Epoch
	})
	for range 8 * s.random.IntN(2) { // the log is then as long as before, and only its digests differ
		s.publish(s.owner.logs[stream.Incarnation], 600)
	}
}

// calm ends all faults, and resumes if that is needed.
func (s *simulation) calm() {
	s.reconnect()
	s.set(func() {
		s.faults = 0
		s.down = false
	})
	s.owner.pass(2*s.settings.KeepDeleted + 10*time.Second) // the late requests arrive
	view := s.owner.view()
	halted := view.Bucket().Halt != ""
	if halted && s.owner.name == "original" {
		s.t.Errorf("the cluster has halted without a rival: %s", view.Bucket().Halt)
	}
	for stream := range view.Streams() {
		if _, diverged := s.diverged[stream.Incarnation]; stream.Stored.Halt != "" && !diverged {
			s.t.Errorf("stream %s has halted without a reason: %s", stream.Name, stream.Stored.Halt)
		}
		halted = halted || stream.Stored.Halt != ""
	}
	if halted {
		if _, err := s.owner.resume(Resume{}); err != nil {
			s.t.Fatalf("resume: %v", err)
		}
	}
	s.owner.pass(30 * time.Second)
}

// copyBesideOriginal starts a copy that may be only seconds old.
func (s *simulation) copyBesideOriginal() {
	s.calm()
	rival := s.owner.clone()
	s.work(time.Duration(s.random.IntN(2)*20) * time.Second)
	s.set(func() { s.barred = rival })
	rival.start()
	s.work(time.Minute)
	if rival.view().Bucket().Halt == "" {
		s.t.Error("a copy runs beside the original, and has not halted")
	}
	if _, err := rival.resume(Resume{}); !errors.As(err, new(*BusyError)) {
		s.t.Errorf("the copy resumes while the original writes claims: %v", err)
	}
}

// copyInPlaceOfOriginal goes back to a copy. The original then returns, and must do nothing.
func (s *simulation) copyInPlaceOfOriginal() {
	s.calm()
	original, older := s.owner, s.owner.clone()
	s.create()
	s.work(time.Duration(2+s.random.IntN(2)*40) * time.Second)
	original.stop()
	s.set(func() {
		s.owner = older
		for stream := range older.state.Streams() {
			s.diverged[stream.Incarnation] = stream.Epoch
		}
	})
	older.start()
	s.work(20 * time.Second)
	s.calm()
	s.set(func() { s.barred = original })
	original.start()
}

// The checks below run under the lock.

func (s *simulation) inventory() *layout.Inventory {
	v, _ := List(s.t.Context(), s.owner.folderLocked())
	return v
}

func (s *simulation) checkRequest(c *site, kind objects.Kind, key string) {
	if c == s.barred {
		s.t.Errorf("invariant 4: the %s has no claim, and sends %s %s", c.name, kind, key)
	}
}

func (s *simulation) checkChange(c *site, kind objects.Kind, key string, issued time.Time) {
	if c != s.owner || c.state.Bucket() == nil {
		return
	}
	point, isRestorePoint := layout.ParseRestorePoint(key)
	part, isPart := layout.ParsePart(key)
	lease, isLease := layout.ParseLease(key)
	_, aside := s.bucket.Bytes(c.state.Bucket().Cluster + "/" + layout.AsidePrefix + key)
	switch {
	case kind == objects.Put && isRestorePoint:
		s.sent[key] = issued
		if contents, err := ReadRestorePoint(s.t.Context(), c.folderLocked(), point, nil); err != nil || contents.Sequences[0].Sequence != uint64(point.Next) {
			s.t.Errorf("invariant 5: %s has the sequences %v: %v", key, contents, err)
		}
	case kind == objects.Put && isLease:
		s.checkLease(lease)
	case kind != objects.Delete || aside:
	case isRestorePoint:
		s.checkDeletedRestorePoint(point)
	case isPart:
		s.checkDeletedPart(part)
	}
}

// checkLease compares what a lease says with the logs.
func (s *simulation) checkLease(lease catalog.Lease) {
	statement, err := ReadLease(s.t.Context(), s.owner.folderLocked(), lease)
	if err != nil {
		s.t.Errorf("invariant 6: %v", err)
		return
	}
	now := chunk.Timestamp(time.Now().UnixMilli())
	for i, stated := range statement.Streams {
		if _, diverged := s.diverged[i]; diverged || stated.Complete == 0 || stated.Epoch == 0 {
			continue
		}
		complete := stated.Complete
		if s.skew > 0 {
			complete = now + (stated.Complete-now+s.skew*3/2)%s.skew - s.skew/2 // in true time
		}
		chunks := s.owner.logs[i].chunks
		if at := int(stated.Next / 2); at < len(chunks) && chunks[at].Timestamp < complete {
			s.t.Errorf("invariant 6: a claim says %+v of stream %s, which had more messages by then", stated, i)
		}
	}
}

// checkGone checks that the deletion of a whole stream is old enough.
func (s *simulation) checkGone(i chunk.Incarnation, key string) {
	_, live := s.owner.state.Incarnation(i)
	_, kept := s.owner.state.Deleted(i)
	if live || kept || time.Since(s.deleted[i]) < s.settings.KeepDeleted {
		s.t.Errorf("invariant 4: %s is deleted, and a restore may need it", key)
	}
}

// checkDeletedRestorePoint uses true time, which no node knows.
func (s *simulation) checkDeletedRestorePoint(point layout.RestorePoint) {
	v, _ := ListStream(s.t.Context(), s.owner.folderLocked(), point.Stream)
	replaced := func(c layout.RestorePoint) bool {
		return c.Key() > point.Key() && time.Since(s.sent[c.Key()]) >= s.settings.KeepDeleted
	}
	if !slices.ContainsFunc(v.Of(point.Stream).RestorePoints, replaced) {
		s.checkGone(point.Stream, point.Key())
	}
}

func (s *simulation) checkDeletedPart(part layout.Part) {
	v, _ := ListStream(s.t.Context(), s.owner.folderLocked(), part.Stream)
	o := v.Of(part.Stream)
	stream, live := s.owner.state.Incarnation(part.Stream)
	last, _ := o.LastRestorePoint() // the stream may have been deleted since the sweep began
	present := live && part.Generation == stream.Stored.Generation
	needed := present && part.Next > stream.Stored.First || !live && part.Generation == last.Generation && part.Next > last.First
	for i, c := range o.RestorePoints {
		expired := slices.ContainsFunc(o.RestorePoints[i+1:], func(later layout.RestorePoint) bool { return time.Since(s.sent[later.Key()]) >= s.settings.KeepDeleted })
		needed = needed || !expired && c.Generation == part.Generation && c.First < part.Next && part.First < c.From
	}
	if needed && len(o.RestorePoints) > 0 || live && needed {
		s.checkGone(part.Stream, part.Key())
	}
}

// checkReading checks that the parts reach up to the log, and have its messages.
func (s *simulation) checkReading(stream *catalog.Stream) {
	stored, m := &stream.Stored, s.owner.logs[stream.Incarnation]
	if _, diverged := s.diverged[stream.Incarnation]; !stream.Saved() || diverged {
		return
	}
	if start := m.offsetAt(m.start); start > stored.Next {
		s.t.Errorf("invariant 1: the log of %s starts at %d, and its parts end at %d", stream.Name, start, stored.Next)
	}
	s.checkMessages(stream, stored.First, stored.Next, nil)
}

func (s *simulation) checkMessages(stream *catalog.Stream, first, next chunk.Offset, point *layout.RestorePoint) {
	ctx, folder, m := s.t.Context(), s.owner.folderLocked(), s.owner.logs[stream.Incarnation]
	v, _ := ListStream(ctx, folder, stream.Incarnation)
	parts := v.Of(stream.Incarnation).Parts
	if _, gaps := layout.Cover(parts, first, next); len(gaps) > 0 {
		s.t.Errorf("invariant 1: the bucket lacks %v of %s", gaps, stream.Name)
		return
	}
	visit := func(c *archive.Chunk) error {
		if at := int(c.BaseOffset / 2); c.BaseOffset >= first && (at >= len(m.chunks) || !bytes.Equal(c.Data, m.chunks[at].Data)) {
			return fmt.Errorf("offset %d has other messages than the log had", c.BaseOffset)
		}
		return nil
	}
	var err error
	for first < next {
		best, _ := layout.Holder(parts, first)
		_, failed := ReadPart(ctx, folder, best, visit)
		err = errors.Join(err, failed)
		first = best.Next
	}
	if point != nil {
		contents, failed := ReadRestorePoint(ctx, folder, *point, visit)
		if err = errors.Join(err, failed); err == nil && (contents.Next != m.next() || contents.Offsets[0].Offset != m.offset) {
			err = fmt.Errorf("the last restore point has %+v, and the log ends at %d with offset %d", contents, m.next(), m.offset)
		}
	}
	if err != nil {
		s.t.Errorf("invariant 1: reading %s: %v", stream.Name, err)
	}
}

func (s *simulation) checkEnd() {
	for _, d := range s.owner.view().DeletedStreams() {
		s.owner.must(&catalog.ExpireDeleted{Streams: []catalog.Expiry{{Deletion: d.Deletion()}}})
	}
	if s.tables {
		s.checkTablesAtEnd()
		return
	}
	s.owner.pass(4 * s.settings.KeepDeleted)
	for stream := range s.owner.view().Streams() {
		if err := s.owner.nodes[s.random.IntN(3)].consume(stream.Incarnation, 0); err != nil {
			s.t.Errorf("the end: reading %s: %v", stream.Name, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	view, v := s.owner.state, s.inventory()
	if b := view.Bucket(); b.Halt != "" || len(b.Findings) > 0 || len(v.Manifests) != 1 || len(v.Leases) > 2 || len(v.Streams()) != view.StreamCount() {
		s.t.Errorf("the end: %+v with %d streams, and the bucket has\n%s", b, view.StreamCount(), strings.Join(s.bucket.Keys(""), "\n"))
	}
	for stream := range view.Streams() {
		o := v.Of(stream.Incarnation)
		point, _ := o.LastRestorePoint()
		if len(o.RestorePoints) != 1 || stream.Stored.Damaged != nil || point.First != stream.Stored.First || len(o.Parts) > 0 && o.Parts[0].Next <= point.First {
			s.t.Errorf("the end: %s with %+v has\n%s", stream.Name, stream.Stored, strings.Join(o.Keys(), "\n"))
			continue
		}
		s.checkMessages(stream, point.First, point.From, &point)
	}
}

// checkTablesAtEnd lets all cleaners finish. Each table must then be whole, in one generation, and without a replaced value.
func (s *simulation) checkTablesAtEnd() {
	c := s.owner
	for stream := range c.view().Streams() {
		for range unitChunks + 1 { // a restore point in this epoch dates the abandoned generations
			s.publish(c.logs[stream.Incarnation], 10)
		}
	}
	c.pass(3 * s.settings.Interval)
	for stream := range c.view().Streams() {
		c.cleanAll(stream.Incarnation)
	}
	c.pass(3 * s.settings.KeepDeleted)
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream := range c.state.Streams() {
		i, m := stream.Incarnation, c.logs[stream.Incarnation]
		if end := c.checkRestore(i, archive.Forever); end != m.next() || len(c.generations(i)) != 1 || stream.Stored.Damaged != nil {
			s.t.Errorf("the end: %s with %+v ends at %d, and the bucket has\n%s", stream.Name, stream.Stored, m.next(), strings.Join(s.bucket.Keys(i.String()), "\n"))
		}
		cleaned := m.written()[2*m.start : 2*m.horizonOf(stream.Leader.Node)]
		live := tables.Of(cleaned)
		for _, old := range cleaned[max(0, len(cleaned)-20):] {
			holders := slices.DeleteFunc(c.holders(old.Value), func(key string) bool { return strings.Contains(key, layout.AsidePrefix) })
			if old.Value != nil && live[string(old.Key)].Offset != old.Offset && len(holders) > 0 {
				s.t.Errorf("T5: %s of %s is replaced, and still in %q", old, stream.Name, holders)
			}
		}
	}
}
