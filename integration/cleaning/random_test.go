package cleaning

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// history writes random messages over few keys.
type history struct {
	*rig
	random *rand.Rand
	keys   int
	mixed  bool // with messages that replace nothing
}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{rig: newRig(t), random: rand.New(rand.NewPCG(seed, 0)), mixed: seed%3 == 0}
	h.keys = 2 + h.random.IntN(60)
	h.tableBytes = int64(seed % 2) // the smallest table needs several passes
	h.config.SegmentBytes = segstore.SegmentBytesMin
	if seed%4 == 1 {
		h.config.MaxAge = time.Second // few units are merged, so a round has many jobs
	}
	h.config.Cleaning.DirtyRatio = h.random.Float64() / 2
	h.rig = h.on(h.disk.Crash(vfstest.Policy{}, vfstest.Seeded(seed)))
	return h
}

func (h *history) key() string { return fmt.Sprint("k", h.random.IntN(h.keys)) }

func (h *history) write() {
	records := make([]packedtest.Record, 1+h.random.IntN(8))
	for i := range records {
		records[i].Key = []byte(h.key())
		if h.random.IntN(4) > 0 {
			records[i].Value = bytes.Repeat(fmt.Append(nil, len(h.written), "."), h.random.IntN(20))
		}
	}
	switch n := h.random.IntN(40); {
	case h.mixed && n < 3:
		h.publishRouted(h.key())
	case h.mixed && n == 3:
		h.publish("=1")
	case n < 15:
		h.publishPlain(records...)
	default:
		h.append(h.batch(packedtest.Codecs[n%len(packedtest.Codecs)], records...), false)
	}
}

// Rounds run in small steps, between appends, compactions of tracking, deletions, power losses and a slow reader's chunks.
func TestRandom(t *testing.T) {
	var purged, readers int
	for seed := range uint64(scaletest.Pick(24, 2000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHistory(t, seed)
			slow := h.newReader()
			for range 500 {
				switch n := h.random.IntN(100); {
				case n < 20:
					h.write()
				case n < 25:
					h.storeOffset()
				case n < 27:
					h.roll(0)
				case n < 31:
					h.endUnit()
				case n < 34:
					h.now += chunk.Timestamp(h.random.IntN(tombstoneMillis))
				case n < 35:
					h.rig = h.on(h.disk.Crash(vfstest.Policy{Writes: vfstest.KeepAny, Names: vfstest.KeepAny}, vfstest.Seeded(seed)))
					slow = h.newReader()
				case n < 36 && seed%5 == 4 && h.log.Stats().Segments > 4:
					h.must(h.log.Retention.RaiseLogStart(h.log.Segments()[1].FirstLSN))
					slow = h.newReader()
				case n < 40:
					h.check()
				case n < 70:
					h.tick()
				case h.now-slow.began >= tombstoneMillis:
					slow = h.newReader()
				case !h.next(slow):
					if err := h.written.Check(slow.got, uint64(h.log.First()), uint64(h.log.Next())); err != nil {
						t.Fatalf("T3: %v", err)
					}
					readers++
					slow = h.newReader()
				}
			}
			h.wantOnlyLastMessages()
			if h.log.Cleaned().Purge > 0 {
				purged++
			}
		})
	}
	if !t.Failed() && (purged < 10 || readers < 10) {
		t.Errorf("tombstones expired in only %d histories, and %d readers finished", purged, readers)
	}
}

// wantOnlyLastMessages lets all rounds end, and checks that nothing is left that could go.
func (h *history) wantOnlyLastMessages() {
	h.publish("last=1")
	h.endUnit()
	h.configure(func(c *plan.CleanerConfig) { c.DirtyRatio = 0 })
	for range 2 {
		for h.tick(); h.log.Cleaner.Backlog().DueSince != 0; h.tick() {
			if cause := h.log.Cleaner.Backlog().Cause; cause != "" {
				h.t.Fatal(cause)
			}
		}
		h.now += tombstoneMillis
	}
	got := h.check()
	if want := len(tables.Of(got)); !h.mixed && len(got) != want {
		h.t.Fatalf("%d messages are left for %d keys", len(got), want)
	}
}

// A power loss before any operation of a round leaves a log with the right table, even if MANIFEST is lost too. The next
// rounds finish the work.
func TestCrash(t *testing.T) {
	states := 0
	for seed := range uint64(scaletest.Pick(2, 60)) {
		h := newHistory(t, 1+seed*3)
		for range 3 {
			for range 3 {
				for range 4 {
					h.write()
				}
				h.storeOffset()
				h.endUnit()
			}
			h.now += tombstoneMillis
			var disks []*vfstest.Mem
			h.disk.Observe(func(vfstest.Op, string) {
				for _, p := range []vfstest.Policy{{}, {Writes: vfstest.KeepAny, Names: vfstest.KeepAny, Tears: vfstest.TearAny, BordersMax: 2, Grown: true}} {
					disks = append(disks, h.disk.Crash(p, vfstest.Seeded(uint64(len(disks)))))
				}
			})
			h.round()
			h.disk.Observe(nil)
			for i, disk := range disks {
				if i%3 == 0 {
					h.loseManifest(disk)
				}
				after := &history{rig: h.on(disk), mixed: h.mixed}
				after.check()
				if i%8 == 0 {
					after.written = append(tables.Written(nil), after.written...)
					after.wantOnlyLastMessages()
				}
			}
			states += len(disks)
		}
	}
	t.Logf("%d states", states)
	if states < 300 {
		t.Errorf("only %d states were looked at", states)
	}
}

func (r *rig) loseManifest(disk *vfstest.Mem) {
	folders, err := disk.List("data/streams")
	r.must(err)
	r.must(disk.Remove("data/streams/" + folders[0].Name + "/" + segfile.ManifestName))
}
