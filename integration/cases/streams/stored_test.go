//go:build cases

package streams

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/wire"
)

// smallSegments is a node that rolls and compacts within seconds, with a stream
// of the smallest segments.
func smallSegments(t *testing.T, settings ...string) *rig.TrackingNode {
	t.Helper()
	d := &rig.TrackingNode{T: t, Node: harness.Start(t, slices.Concat(rig.TrackingSettings, settings)...)}
	d.Conn = rig.Dial(t, d.Node)
	t.Cleanup(func() { d.Conn.Close() })
	if err := d.Conn.Create(t.Context(), "orders", map[string]string{"stream-max-segment-size-bytes": "65536"}); err != nil {
		t.Fatal(err)
	}
	return d
}

// A stored offset reaches the disk with nobody publishing, and takes no offset.
func TestStored_reachTheDiskWithoutPublisher(t *testing.T) {
	t.Parallel()
	d := smallSegments(t)
	d.Publish()
	for round := range uint64(6) {
		last := d.LastOffset()
		mustStore(d, "reader", 10+round)
		d.Until("V13: the stored offset is written", func(s *admin.Stream) bool { return s.StoredOffsetsPending == 0 && s.StoredOffsets == 1 })
		killAndRestart(d)
		wantStored(d, fmt.Sprintf("kill %d", round), "reader", 10+round)
		rig.PublishOrders(t, d.Conn, harness.NewLedger(), 1, 1)
		if got := d.LastOffset(); got != last+1 {
			t.Errorf("V10: the message behind offset %d and a stored offset has offset %d", last, got)
		}
	}
}

const (
	publishersKept    = 255
	publishersEvicted = 50
)

// Beyond the cap, a stream forgets the publishers that have been silent longest. It still
// deduplicates the others, across rolls, a stop and a kill.
func TestStored_publisherCap(t *testing.T) {
	t.Parallel()
	d := smallSegments(t, fmt.Sprint("MILLRACE_TRACKING__PUBLISHERS=", publishersKept))
	send := func(i int) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), rig.UsableWithin)
		defer cancel()
		pub, err := d.Conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: "orders", Reference: fmt.Sprintf("publisher-%03d", i)})
		if err != nil {
			t.Fatal(err)
		}
		err = pub.Send(uint64(1000+i), harness.AppendMessage(nil, uint32(i), 1, 600))
		if err == nil {
			err = pub.Drain(ctx)
		}
		if err == nil {
			err = pub.Close(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	check := func(when string) {
		t.Helper()
		for i := range publishersEvicted + publishersKept {
			want := uint64(1000 + i)
			if i < publishersEvicted {
				want = 0
			}
			got, err := d.Conn.QuerySequence(t.Context(), fmt.Sprintf("publisher-%03d", i), "orders")
			if err != nil || got != want {
				t.Fatalf("%s%s: publisher %d is at %d, %v; want %d", rig.IfAnswered("V15", err), when, i, got, err, want)
			}
		}
	}
	for i := range publishersEvicted + publishersKept {
		send(i)
		if i == publishersKept/2 {
			killAndRestart(d)
		}
	}
	check("live")
	if s := describe(d); s.Segments < 3 {
		t.Errorf("%d segments: it did not roll", s.Segments)
	}
	killAndRestart(d)
	check("killed")
	d.Conn.Close()
	if code := d.Node.Stop(); code != 0 {
		t.Errorf("the node ends with %d", code)
	}
	d.Node.Restart()
	d.Conn = rig.Dial(t, d.Node)
	check("stopped")
	last := d.LastOffset()
	for i := publishersEvicted; i < publishersEvicted+publishersKept; i += 20 {
		send(i) // once more
	}
	if got := d.LastOffset(); got != last {
		t.Errorf("V4: messages sent again were stored: the last offset went from %d to %d", last, got)
	}
	check("sent again")
}

// A damaged snapshot never loses a stored offset silently. The node gives the right answer, or says
// that the stream is not available.
func TestStored_damagedSnapshot(t *testing.T) {
	t.Parallel()
	for newest, name := range []string{"newest", "one before"} {
		t.Run(name, func(t *testing.T) {
			d := storedOften(t)
			d.Conn.Close()
			if code := d.Node.Stop(); code != 0 {
				t.Errorf("the node ends with %d", code)
			}
			startsWithDamage(d, newest)
		})
	}
}

// The same holds after a kill, where no checkpoint can replace the snapshot. A kill loses pending
// stores, so the test waits until all are written.
func TestStored_damagedSnapshotKilled(t *testing.T) {
	t.Parallel()
	for newest, name := range []string{"newest", "one before"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := storedOften(t)
			rig.Eventually(t, "the stored offsets are written", func() bool { return describe(d).StoredOffsetsPending == 0 })
			d.Publish() // its confirm tells that what is before it is durable
			d.Conn.Close()
			d.Node.Kill()
			startsWithDamage(d, newest)
		})
	}
}

// storedOften has a stream of many segments, each of which begins with a snapshot
// of every reader's offset.
func storedOften(t *testing.T) *rig.TrackingNode {
	t.Helper()
	d := smallSegments(t)
	for range 6 {
		d.Publish()
		d.Store()
	}
	return d
}

// startsWithDamage flips a bit in a snapshot, counted from the newest, and starts
// the node.
func startsWithDamage(d *rig.TrackingNode, newest int) {
	t := d.T
	t.Helper()
	file, position := snapshotPlace(t, d.Node.DataDir, newest)
	if err := harness.Flip(file, (position+48+20)*8); err != nil {
		t.Fatal(err)
	}
	if err := d.Node.TryRestart(); err != nil {
		t.Logf("the node says so and does not start: %v", err)
		return
	}
	d.Conn = rig.Dial(t, d.Node)
	for i := range rig.TrackingReferences {
		got, err := d.Conn.QueryOffset(t.Context(), fmt.Sprintf("reader-%02d", i), "orders")
		switch code := client.Code(err); {
		case err == nil && got == d.Stored:
		case code == wire.CodeStreamNotAvailable:
			if !strings.Contains(d.Node.Log(), "damage") {
				t.Errorf("the stream is not available, and the log does not say why")
			}
			return
		default:
			t.Fatalf("%sreader %d is answered %d, %v; stored was %d", rig.IfAnswered("V13", err), i, got, err, d.Stored)
		}
	}
}

// snapshotPlace finds the nth newest head snapshot in a stopped node's files.
func snapshotPlace(t *testing.T, dataDir string, nth int) (file string, position int64) {
	t.Helper()
	folders, err := admin.FindFolder(dataDir, hosting.LogName("/", "orders"))
	if err != nil || len(folders) != 1 {
		t.Fatalf("%d folders, %v", len(folders), err)
	}
	list, err := folders[0].Segments()
	if err != nil {
		t.Fatal(err)
	}
	for i := len(list) - 1; i >= 0; i-- {
		chunks, err := folders[0].Chunks(list[i].File)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range chunks {
			if c.Type != "snapshot" {
				continue
			}
			if nth == 0 {
				return filepath.Join(folders[0].Path(), list[i].File), c.Position
			}
			nth--
		}
	}
	t.Fatal("there is no such snapshot")
	return "", 0
}

// After compaction every offset is in its place, and a consumer reaches the reported end. Kills
// during compaction leave segments without gaps or overlaps.
func TestCompacted_placesAndEnd(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	d := smallSegments(t)
	for range 8 {
		d.Publish()
		d.Store()
	}
	d.Until("tracking is compacted", func(s *admin.Stream) bool {
		d.Store()
		return s.Compaction.Drops >= 2
	})
	places(d)
	checkDescribed(d, "compacted")
	for kill := range 5 {
		d.Publish()
		d.Store()
		wait, cancel := context.WithTimeout(t.Context(), rand.N(400*time.Millisecond))
		for n := uint64(0); wait.Err() == nil; n++ {
			for i := range rig.TrackingReferences {
				if err := d.Conn.StoreOffset(fmt.Sprintf("reader-%02d", i), "orders", d.Stored+n); err != nil {
					t.Fatal(err)
				}
			}
			mustStore(d, "reader-49", d.Stored+n)
		}
		cancel()
		d.Stored += 1 << 20 // above all of them
		killAndRestart(d)
		filesTouch(d, fmt.Sprintf("kill %d", kill))
		checkDescribed(d, fmt.Sprintf("kill %d", kill))
	}
	places(d)
}

// places subscribes at offsets all over the stream. It compares each first chunk with the offset
// and with the answer to ResolveOffsetSpec.
func places(d *rig.TrackingNode) {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), 2*rig.UsableWithin)
	defer cancel()
	last := uint64(d.LastOffset())
	for o := uint64(0); o <= last; o += 1 + last/150 {
		first := make(chan [2]uint64, 1)
		consumer, err := d.Conn.Subscribe(ctx, client.ConsumerConfig{
			Stream: "orders", Offset: wire.FromOffset(o), Credit: 1, ManualCredit: true,
			Deliver: func(delivery *client.Delivery) {
				select {
				case first <- [2]uint64{uint64(delivery.Header.BaseOffset), uint64(delivery.Header.Next())}:
				default:
				}
			},
		})
		if err != nil {
			d.T.Fatal(err)
		}
		var got [2]uint64
		select {
		case got = <-first:
		case <-ctx.Done():
			d.T.Fatalf("V10: a consumer at %d gets nothing", o)
		}
		if err := consumer.Close(ctx); err != nil {
			d.T.Fatal(err)
		}
		if got[0] > o || o >= got[1] {
			d.T.Fatalf("V10: a consumer at %d gets the offsets %d up to %d", o, got[0], got[1])
		}
		if base, err := d.Conn.ResolveOffset(ctx, "orders", wire.FromOffset(o)); err != nil || base != got[0] {
			d.T.Fatalf("%soffset %d resolves to %d, %v; a consumer there begins at %d", rig.IfAnswered("V10", err), o, base, err, got[0])
		}
	}
}

// filesTouch checks that no file is left over, and that each segment begins where the previous one
// ends.
func filesTouch(d *rig.TrackingNode, when string) {
	d.T.Helper()
	rig.Eventually(d.T, when+": no temporary file is left", func() bool { // compaction may be writing one
		left, err := filepath.Glob(filepath.Join(d.Node.DataDir, "streams", "*", "*.tmp"))
		return err == nil && len(left) == 0
	})
	var list []admin.Segment
	runCommand(d, &list, "segment", "list", "orders", "-o", "json")
	for i, s := range list {
		if i > 0 && (s.FirstLSN != list[i-1].LastLSN+1 || s.FirstOffset != list[i-1].NextOffset) {
			d.T.Errorf("I24: %s: %s begins at LSN %d, offset %d; the one before ends at %d, %d",
				when, s.File, s.FirstLSN, s.FirstOffset, list[i-1].LastLSN, list[i-1].NextOffset)
		}
	}
}

// A consumer that follows a quiet stream stores its position, so a kill repeats nothing.
func TestConsume_storesWhileIdle(t *testing.T) {
	t.Parallel()
	s := rig.Site{T: t, Node: harness.Start(t)}
	s.Run("stream create orders")
	s.StartCommand(t, nil, "consume", "orders", "-f", "--offset", "first", "--name", "all")
	s.StartCommand(t, nil, "consume", "orders", "-f", "--offset", "first", "--name", "eu", "--filter", "eu")
	conn := s.Connect()
	for offset, region := range []string{"eu", "us"} {
		s.StartCommand(t, strings.NewReader("line\n"), "publish", "orders", "--filter", region).Finish().Want(0)
		for _, name := range []string{"all", "eu"} {
			rig.Eventually(t, "V13: "+name+" has stored its position", func() bool {
				stored, err := conn.QueryOffset(t.Context(), name, "orders")
				return err == nil && stored == uint64(offset)
			})
		}
	}
}
