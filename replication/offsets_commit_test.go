package replication

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// withoutBudget keeps the pacer from writing any stored offset by itself.
func withoutBudget(f *fixture) {
	f.stream.Settings.Pacing = tracking.Pacing{FloorBytesPerSecond: 1, IntervalMax: 3_600_000}
}

func (f *fixture) beginOffsetCommit(name string, offset chunk.Offset, metadata string) <-chan error {
	done := make(chan error, 1)
	f.replica.CommitOffset(f.replica.ElectionState().Leads, name, offset, metadata, func(err error) { done <- err })
	return done
}

func (f *fixture) commit(name string, offset chunk.Offset, metadata string) {
	f.t.Helper()
	f.must(<-f.beginOffsetCommit(name, offset, metadata))
}

func (f *fixture) wantOffsetCommit(name string, offset chunk.Offset, metadata string) {
	f.t.Helper()
	var got tracking.StoredOffset
	done := make(chan error, 1)
	f.replica.BeginQueryOffsetCommit(name, func(stored tracking.StoredOffset, _ bool, err error) {
		got = stored
		done <- err
	})
	if f.must(<-done); got.Name != name || got.Offset != offset || got.Metadata != metadata {
		f.t.Errorf("%s has %+v, want %d with %q", name, got, offset, metadata)
	}
}

// committedAt10 returns a cluster that n1 leads, and whose logs all hold the offset 10 for "g".
func committedAt10(t *testing.T) (*cluster, *fixture) {
	c := newCluster(t, withoutBudget)
	l := c.lead(1, "n1", "n2", "n3")
	l.commit("g", 10, "")
	c.agree(l, "n2", "n3")
	return c, l
}

// A new session replaces a follower's pending offsets before the chunk arrives that has taken them (F5).
func TestOffsetCommit_outlivesAFlappingLeader(t *testing.T) {
	c, l := committedAt10(t)
	l.commit("g", 20, "")
	var sessions int
	c.mu.Lock()
	c.drops = func(m *protocol.Message) bool {
		if m.Kind == protocol.MsgPending && m.First {
			sessions++
		}
		return m.Kind == protocol.MsgChunk && m.Epoch == 1
	}
	c.mu.Unlock()
	l.replica.BeginChangeTracking([]TrackingChange{{Reference: "other", Offset: 1}}, func([]string, error) {})
	l.wantOffset("other", 1)
	c.link("n1", false)
	c.link("n1", true)
	until(t, "both followers have a new session", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return sessions >= 2
	})
	c.link("n1", false)
	c.lead(2, "n2", "n3").wantOffset("g", 20)
}

func TestOffsetCommit_outlivesARestartedFollower(t *testing.T) {
	c, l := committedAt10(t)
	c.link("n3", false)
	l.commit("g", 20, "m")
	c.link("n1", false)
	c.link("n2", false)
	c.nodes["n2"].stop()
	c.nodes["n2"].start(false)
	c.link("n3", true)
	c.link("n2", true)
	c.lead(2, "n3", "n2").wantOffsetCommit("g", 20, "m")
}

// A leader that has been replaced must not confirm a rewind, even if its own log has that value already.
func TestOffsetCommit_ofTheSameValueAsksAMajority(t *testing.T) {
	c, l := committedAt10(t)
	c.link("n1", false)
	c.lead(2, "n2", "n3").commit("g", 90, "")
	done := l.beginOffsetCommit("g", 10, "")
	l.wantOffsetCommit("g", 10, "") // a round through the iteration
	c.link("n1", true)
	if err := <-done; err == nil {
		t.Fatal("a deposed leader has confirmed a commit")
	}
}

func TestOffsetCommit_outlivesAPowerLoss(t *testing.T) {
	disk := vfstest.NewMem()
	f := newFixture(t, disk, "data", withoutBudget)
	f.lead(1)
	f.commit("g", 10, "")
	f.commit("g", 20, "first")
	f.commit("g", 20, "second")
	g := f.on(disk.Crash(vfstest.Policy{Writes: vfstest.KeepNone, Names: vfstest.KeepNone}, vfstest.Seeded(1)))
	g.lead(2)
	g.wantOffsetCommit("g", 20, "second")
}

// The others' offsets stay paced, and still survive an election although a higher version is in the log.
func TestOffsetCommit_writesOnlyItsOwnName(t *testing.T) {
	c, l := committedAt10(t)
	const others = 100
	for i := range others {
		l.must(l.replica.StoreOffset(fmt.Sprint("c", i), 7))
	}
	l.commit("g", 20, "")
	l.wantOffsetCommit("g", 20, "")
	controls := l.replica.Stats().Controls
	l.commit("g", 20, "")
	if s := l.replica.Stats(); s.Controls != controls {
		t.Errorf("a commit of the same value wrote %d chunks", s.Controls-controls)
	}
	until(t, "only the others are pending", func() bool { return l.replica.Stats().PendingOffsets == others })
	until(t, "a follower has heard", func() bool {
		_, ok, _ := c.nodes["n2"].replica.QueryOffset(fmt.Sprint("c", others-1))
		return ok
	})
	c.link("n1", false)
	next := c.lead(2, "n2", "n3")
	next.wantOffset("g", 20)
	next.wantOffset("c0", 7)
}

func TestOffsetCommit_andOtherChangesOfItsName(t *testing.T) {
	for _, tt := range []struct {
		name     string
		change   func(f *fixture)
		offset   chunk.Offset
		metadata string
	}{
		{"a new leader", func(f *fixture) { f.lead(2) }, 10, "m"},
		{"a stream client's store of that offset", func(f *fixture) { f.must(f.replica.StoreOffset("g", 10)) }, 10, "m"},
		{"a stream client's progress", func(f *fixture) { f.must(f.replica.StoreOffset("g", 11)) }, 11, ""},
		{"an operator sets that offset", func(f *fixture) { f.wantChanged([]string{"g"}, TrackingChange{Reference: "g", Offset: 10}) }, 10, ""},
		{"a first store", func(f *fixture) { f.wantChanged(nil, TrackingChange{Reference: "g", Offset: 10, New: true}) }, 10, "m"},
		{"a commit without metadata", func(f *fixture) { f.commit("g", 10, "") }, 10, ""},
		{"a commit after a store", func(f *fixture) { f.must(f.replica.StoreOffset("g", 50)); f.commit("g", 10, "m") }, 10, "m"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, vfstest.NewMem(), "data", withoutBudget)
				f.lead(1)
				f.commit("g", 10, "m")
				tt.change(f)
				f.wantOffsetCommit("g", tt.offset, tt.metadata)
				f.wantOffset("g", tt.offset)
				f.lead(3)
				f.wantOffsetCommit("g", tt.offset, tt.metadata)
			})
		})
	}
}

func TestOffsetCommit_ofZeroBecomesTheStart(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "data", withoutBudget)
	f.lead(1)
	start := tracking.StartName("g")
	f.wantChanged([]string{start}, TrackingChange{Reference: start, Offset: 19})
	f.commit("g", 0, "")
	f.wantOffset(start, 0)
	f.commit("g", 1, "")
	f.wantNoOffset(start)
}

func TestOffsetCommit_refusals(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "data")
	f.lead(1)
	full := strings.Repeat("m", tracking.MetadataLengthMax)
	var fitting []<-chan error
	for i := range tracking.LargeMetadataBytesMax / len(full) {
		fitting = append(fitting, f.beginOffsetCommit(fmt.Sprint(i), 1, full))
	}
	for _, tt := range []struct {
		name, metadata string
		want           error
	}{
		{"one more", full[:tracking.SmallMetadataLengthMax+1], ErrMetadataFull},
		{"0", full + "m", ErrMetadataLength},
		{"", "", ErrReferenceLength},
		{positionReference, "", ErrReferenceInUse},
	} {
		if err := <-f.beginOffsetCommit(tt.name, 2, tt.metadata); !errors.Is(err, tt.want) {
			t.Errorf("%q: %v, want %v", tt.name, err, tt.want)
		}
	}
	for _, done := range fitting {
		f.must(<-done)
	}
	until(t, "the node reports the stream", func() bool { return len(f.node.MetadataFull()) == 1 })
	f.wantNoOffset("one more")
	f.wantOffsetCommit("0", 1, full)
	f.commit("small", 2, full[:tracking.SmallMetadataLengthMax])
	f.commit("0", 2, full)
	f.commit("0", 3, "")
	until(t, "the stream has room again", func() bool { return len(f.node.MetadataFull()) == 0 })

	done := make(chan error, 1)
	f.replica.CommitOffset(2, "g", 1, "", func(err error) { done <- err })
	if err := <-done; !errors.Is(err, ErrNotLeader) {
		t.Errorf("a commit for another epoch: %v", err)
	}
}

// newHangingFixture returns a leader whose sync of a commit of "other" hangs, so that later commits are not written.
func newHangingFixture(t *testing.T, before func(*fixture)) (f *fixture, release func()) {
	f = newFixture(t, vfstest.NewFaulty(vfstest.NewMem()), "data")
	f.lead(1)
	before(f)
	release = f.hangSyncs()
	f.beginOffsetCommit("other", 1, "")
	synctest.Wait()
	return f, release
}

// An election report would otherwise delete the start, and lack the offset.
func TestOffsetCommit_keepsTheStartUntilItIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := tracking.StartName("g")
		f, release := newHangingFixture(t, func(f *fixture) {
			f.wantChanged([]string{start}, TrackingChange{Reference: start, Offset: 19})
			f.publish(f.declare(""), message{body: "m"}) // paced offsets now wait for the next message
		})
		done := f.beginOffsetCommit("g", 30, "m")
		synctest.Wait()
		f.wantOffset(start, 19)
		release()
		f.must(<-done)
		f.wantNoOffset(start)
	})
}

func TestOffsetCommit_thatWaitsIsNotChargedToThePacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, release := newHangingFixture(t, func(f *fixture) { f.commit("g", 1, "") })
		var before, after int64
		f.inIteration(func() { _, before = f.replica.pacing.pacer.Share() })
		done := f.beginOffsetCommit("g", 2, "")
		time.Sleep(time.Second) // virtual
		release()
		f.must(<-done)
		if f.inIteration(func() { _, after = f.replica.pacing.pacer.Share() }); after != before {
			t.Errorf("the pacer was charged %d bytes", after-before)
		}
	})
}

// A commit that a link has held up must not replace what anybody has stored since it was sent.
func TestOffsetCommit_thatArrivesLateIsRefused(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "/data")
	f.lead(1)
	commitAfter := func(known uint64, offset chunk.Offset) error {
		return AwaitDone(f.context(), func(done func(error)) { f.replica.CommitOffsetAfter(known, 1, "g", offset, "", done) })
	}
	for name, change := range map[string]func(){
		"a commit":                func() { f.commit("g", 10, "") },
		"an operator's change":    func() { f.wantChanged([]string{"g"}, set("g", 10)) },
		"a stream client's store": func() { f.must(f.replica.StoreOffset("g", 10)) },
	} {
		sent := f.replica.StoreClock()
		f.commit("other", 1, "")
		f.must(commitAfter(sent, 5))
		sent = f.replica.StoreClock()
		change()
		if err := commitAfter(sent, 90); !errors.Is(err, ErrOvertaken) {
			t.Errorf("after %s: %v", name, err)
		}
		f.wantOffsetCommit("g", 10, "")
	}
}
