//go:build cases

package streams

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// `stream describe -o json` gives the exact number of messages and the use of the segments' bytes,
// also after tracking, compaction, retention and restarts.
func TestDescribe_countsExactly(t *testing.T) {
	t.Parallel()
	d := &rig.TrackingNode{T: t, Node: harness.Start(t, rig.TrackingSettings...)}
	d.Conn = rig.Dial(t, d.Node)
	err := d.Conn.Create(t.Context(), "orders", map[string]string{"max-length-bytes": "600000", "stream-max-segment-size-bytes": "65536"})
	if err != nil {
		t.Fatal(err)
	}
	for range 20 { // more than the limit allows
		d.Publish()
		d.Store()
	}
	d.Until("messages are retired", func(s *admin.Stream) bool { return s.FirstOffset >= rig.TrackingRetired })
	d.Until("tracking is compacted", func(s *admin.Stream) bool {
		d.Store()
		return s.Compaction.Dropped >= rig.TrackingDroppedLeast
	})
	d.Publish()
	s := describe(d)
	checkDescribed(d, "live")

	d.Conn.Close()
	if code := d.Node.Stop(); code != 0 {
		t.Errorf("the node ends with %d", code)
	}
	offline(d)
	d.Node.Restart()
	d.Conn = rig.Dial(t, d.Node)
	checkDescribed(d, "after a restart")
	references(d)

	for range 3 { // behind the restart all goes on
		d.Publish()
		d.Store()
	}
	d.Node.Kill()
	d.Node.Restart()
	d.Conn = rig.Dial(t, d.Node)
	defer d.Conn.Close()
	checkDescribed(d, "after kill -9")
	t.Logf("FIGURE stream describe: counts exact to the message with %d messages retired and %d B of tracking compacted away, live, after SIGTERM and after kill -9",
		s.FirstOffset, s.Compaction.Dropped)
}

func describe(d *rig.TrackingNode) admin.Stream {
	d.T.Helper()
	var s admin.Stream
	runCommand(d, &s, "stream", "describe", "orders", "-o", "json")
	return s
}

// runCommand runs the command line and decodes what it prints.
func runCommand(d *rig.TrackingNode, into any, args ...string) {
	d.T.Helper()
	out := d.Node.Run(d.T, args...).Want(0)
	if err := json.Unmarshal([]byte(out), into); err != nil {
		d.T.Fatalf("millrace %v: %v\n%s", args, err, out)
	}
}

// checkDescribed compares the stream's description with its segments, its files and a full read.
// Retention and compaction may run between two of these samples, so only a lasting
// mismatch counts.
func checkDescribed(d *rig.TrackingNode, when string) {
	d.T.Helper()
	for deadline := time.Now().Add(rig.UsableWithin); ; {
		s := describe(d)
		if s.NextOffset != d.Id || s.Messages != s.NextOffset-s.FirstOffset {
			d.T.Fatalf("M3: %s: %d published, told %d messages from %d up to %d", when, d.Id, s.Messages, s.FirstOffset, s.NextOffset)
		}
		if s.TrackingBytes > s.TrackingBound || s.TrackingBytes == 0 {
			d.T.Fatalf("%s: tracking takes %d of %d bytes", when, s.TrackingBytes, s.TrackingBound)
		}
		err := mismatch(d, &s)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			d.T.Fatalf("%s: %v", when, err)
		}
	}
}

// mismatch reports where a description differs from a full read, the segments or the files.
func mismatch(d *rig.TrackingNode, s *admin.Stream) error {
	d.T.Helper()
	var segments []admin.Segment
	runCommand(d, &segments, "segment", "list", "orders", "-o", "json")
	if read := readTracked(d, s.NextOffset); read != s.Messages {
		return fmt.Errorf("V10: the stream has %d messages, a full read finds %d", s.Messages, read)
	}
	var sum admin.Bytes
	var records, droppable, files uint64
	for _, g := range segments {
		sum.User += g.Bytes.User
		sum.Trailer += g.Bytes.Trailer
		sum.Delta += g.Bytes.Delta
		sum.Snapshot += g.Bytes.Snapshot
		sum.Filter += g.Bytes.Filter
		sum.Index += g.Bytes.Index
		records += g.Records
		droppable += g.Droppable
		files += g.Bytes.Disk
	}
	sum.Disk = s.Bytes.Disk // without the footers
	if sum != s.Bytes || records != s.Messages || len(segments) != s.Segments || droppable != s.Compaction.Droppable {
		return fmt.Errorf("V20: the stream has %d messages, %d segments, %+v, %+v; its segments %d, %d, %+v, %d droppable",
			s.Messages, s.Segments, s.Bytes, s.Compaction, records, len(segments), sum, droppable)
	}
	found, err := filepath.Glob(filepath.Join(d.Node.DataDir, "streams", "*", "*.seg"))
	if err != nil {
		d.T.Fatal(err)
	}
	var bytes uint64
	for _, name := range found {
		if info, err := os.Stat(name); err == nil {
			bytes += uint64(info.Size())
		}
	}
	if bytes != files {
		return fmt.Errorf("the files have %d bytes, segment list tells %d", bytes, files)
	}
	return nil
}

// offline checks that the stopped node's files give the same stats.
func offline(d *rig.TrackingNode) {
	d.T.Helper()
	var segments []admin.Segment
	runCommand(d, &segments, "segment", "list", "orders", "--data-dir", d.Node.DataDir, "-o", "json")
	records, first := uint64(0), segments[0].FirstOffset
	for _, g := range segments {
		records += g.Records
	}
	if first+records != d.Id {
		d.T.Errorf("M3: the files hold %d messages from %d on, %d were published", records, first, d.Id)
	}
}

// references checks each reference's last value and exact lag.
func references(d *rig.TrackingNode) {
	d.T.Helper()
	var list []admin.TrackingEntry
	runCommand(d, &list, "tracking", "list", "orders", "-o", "json")
	if len(list) != rig.TrackingReferences {
		d.T.Errorf("V13: %d references, want %d", len(list), rig.TrackingReferences)
	}
	readable := max(d.Stored+1, uint64(describe(d).FirstOffset))
	lag := d.Id - readable
	expired := readable - (d.Stored + 1)
	for _, r := range list {
		if r.Value != d.Stored || r.Lag == nil || *r.Lag != lag || r.Expired != expired || r.LagMS == nil {
			d.T.Errorf("V13: %+v, want value %d, lag %d and %d expired", r, d.Stored, lag, expired)
		}
	}
}

// readTracked counts the messages that a consumer gets up to the offset end.
func readTracked(d *rig.TrackingNode, end uint64) uint64 {
	d.T.Helper()
	conn := rig.Dial(d.T, d.Node)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(d.T.Context(), rig.UsableWithin)
	defer cancel()
	var n uint64
	err := rig.ReadRecords(ctx, conn, "orders", rig.FromFirst, end, func(client.Record) error {
		n++
		return nil
	})
	if err != nil {
		d.T.Fatal(err)
	}
	return n
}
