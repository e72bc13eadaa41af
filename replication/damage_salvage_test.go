package replication

import (
	"cmp"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// salvaged fences the replica as a recovery does, again after a truncation that has ended the run.
func (f *fixture) salvaged(epoch chunk.Epoch) (report protocol.Report) {
	f.t.Helper()
	until(f.t, "it reports", func() bool {
		result := f.node.Fence(f.context(), []FenceRequest{{Stream: streamUnderTest, Epoch: epoch, Salvage: true}})[0]
		report = result.Report
		return result.Err == nil
	})
	return report
}

// A recovery keeps what Remains has announced, and the replica then leads. It may keep more of a
// sealed segment that becomes the last one.
func TestSalvage_keepsWhatItAnnounces(t *testing.T) {
	flip := func(b []byte) []byte { b[len(b)/2] ^= 8; return b }
	halve := func(b []byte) []byte { return b[:len(b)/2] }
	zero := func(b []byte) []byte { clear(b); return b }
	for _, row := range []struct {
		name    string
		harm    map[int]func([]byte) []byte // by the segment's distance from the end
		intact  int                         // the distance of the last segment that must stay whole
		damaged int
	}{
		{"a bit in the last segment", map[int]func([]byte) []byte{0: flip}, 1, 0},
		{"zeros in the last segment", map[int]func([]byte) []byte{0: zero}, 1, 0},
		{"an older segment too", map[int]func([]byte) []byte{0: flip, 2: halve}, 1, 1},
		{"the segment that tracking needs too", map[int]func([]byte) []byte{0: zero, 1: halve}, 2, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := vfstest.NewMem()
				before := newFixture(t, m, "/data", smallSegments)
				before.lead(1)
				p := before.declare("p")
				for i := range uint64(26) {
					before.publish(p, numbered(1+10*i, 10, 1000)...)
				}
				segments := before.replica.log.Load().Segments()
				back := func(distance int) int { return len(segments) - 1 - distance }
				saved := make(chan error, 1)
				before.replica.inbox.call(func(error) { before.replica.log.Load().SaveProgress(func(err error) { saved <- err }) })
				before.must(<-saved)
				crashed := m.Crash(vfstest.Policy{Writes: vfstest.KeepAll, Names: vfstest.KeepAll}, vfstest.Seeded(1))
				for distance, harm := range row.harm {
					before.must(crashed.Edit(before.segmentFile(segments[back(distance)]), harm))
				}
				f := before.on(crashed)
				remains, err := f.replica.Remains(f.context())
				f.must(err)
				if !remains.Damaged || remains.Next >= 260 || remains.Next < segments[back(row.intact)].NextOffset || remains.DamagedSegments != row.damaged {
					t.Fatalf("it announces %+v", remains)
				}
				f.fence(3)
				if late := f.node.Fence(f.context(), []FenceRequest{{Stream: streamUnderTest, Epoch: 2, Salvage: true}})[0]; late.Err == nil || !f.fence(3).Damaged {
					t.Fatal("a late fence has accepted the damage")
				}
				report := f.salvaged(3)
				more := report.Tail.Compare(remains.Tail)
				if report.Damaged || more < 0 || more > 0 && row.intact < 2 {
					t.Fatalf("it reports %+v, and has announced %v", report, remains.Tail)
				}
				f.lead(4)
				f.publish(f.declare("q"), numbered(1, 10, 10)...)
				if next := f.replica.Stats().Next; cmp.Compare(next, remains.Next+10) != more {
					t.Errorf("10 new messages end at %d, after %d were announced", next, remains.Next)
				}
			})
		})
	}
}
