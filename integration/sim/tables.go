package sim

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

const (
	// In the seeds from tablesFrom on, all streams are compact topics. Each replica runs the product's cleaner, and
	// followers stay away for longer than tombstones last. tables_checks.go has the invariants.
	tablesFrom = 10_000_000
	// tablesEvery is the number of ordinary seeds with which one such seed is run.
	tablesEvery = 10
)

// compactTopics is the state of such a run, which has one stream.
type compactTopics struct {
	w       *World
	keys    int
	written tables.Written
	// uids has each message as it is stored in a simple entry. So a message that is found here has its original bytes (T2).
	uids map[string]uint64
}

// drawTables makes a run with compact topics.
func (w *World) drawTables() {
	o := &w.opts
	w.tables = &compactTopics{w: w, keys: int(w.between(4, 80)), uids: map[string]uint64{}}
	o.streams = 1
	o.publishers = min(o.publishers, 2)
	o.length = w.stretch * w.between(10*second, 16*second)
	o.pace = 3
	o.bodyMax = min(o.bodyMax, 3000)
	o.batchMax = 0 // no tombstone expires after a sub-batch
	o.visitEvery = 0
	o.settings.Log.Caps.Publishers = 0
	o.recreateEvery = 0
	o.clockEvery = 0 // T3 is about true time
	o.retainEvery = 100 * time.Millisecond
	o.compactRate = w.between(200_000, 20_000_000)
	o.tombstonePatience = time.Duration(w.between(50, 400)) * time.Millisecond
	o.settings.Log.Cleaning = plan.CleanerConfig{
		On: true, UnitMillis: w.between(200, 1000), TombstoneMillis: w.between(100, 700), DirtyRatio: []float64{0.01, 0.3, 0.6}[w.rng.IntN(3)],
	}
	if w.chance(600) {
		o.settings.RetainBytes = 0
	}
	if o.nodes == 1 || o.faultless {
		return
	}
	o.absentEvery = w.between(700*millisecond, 1500*millisecond)
	if w.chance(400) {
		o.rotEvery = w.between(200*millisecond, second)
	}
}

// record draws the key of a message when it is first sent. Low keys are busy, so that others keep an old value.
func (t *compactTopics) record(uid uint64) packedtest.Record {
	u := &t.w.load.uids[uid]
	isNew := u.key == ""
	if isNew {
		u.key = fmt.Sprint("k", t.w.rng.IntN(1+t.w.rng.IntN(t.keys)))
		u.deletes = t.w.chance(250)
	}
	r := packedtest.Record{Key: []byte(u.key), Millis: int64(uid) + 1} // the time tells two tombstones apart
	if !u.deletes {
		r.Value = t.w.load.bodyOf(nil, uid)
	}
	if isNew {
		t.uids[string(messageOf(r))] = uid
	}
	return r
}

// messageOf returns a record as the Kafka port stores it if it does not pack its batch.
func messageOf(r packedtest.Record) []byte {
	content := packedtest.Content(0, 0, packedtest.Entry(chunk.CompressionNone, r))
	plain, err := packed.Plain(nil, &content)
	if err != nil {
		panic(err)
	}
	e, _ := chunk.ParseEntry(plain.Data)
	return e.Body
}

// absentOne keeps a follower away for some rounds. Its power may fail soon after it is back, and so in
// the middle of emptying its log.
func (fl *faults) absentOne() {
	w := fl.w
	n := w.anyNode()
	if _, _, p := n.replica(w.anyStream()); p == nil || p.Role() != protocol.Following || w.now < fl.absentUntil {
		return
	}
	d := w.between(second, 4*second)
	fl.absentUntil = w.now + d
	w.log("absent", "%s", n.id)
	fl.isolate(n, d)
	if w.chance(300) {
		w.after(d, func() {
			if n.up && !w.calm {
				n.fuse.changes = 1 + w.rng.IntN(12)
				n.fuse.file = ""
			}
		})
	}
}

func (fl *faults) refillBegan(n *node, s *stream) {
	fl.w.reach(markRefill)
	fl.w.log("refill", "%s s%d", n.id, s.index)
	fl.mayCrashLeader(s, 400, 300*millisecond)
}

// mayCrashLeader lets an election meet a voter with a short log.
func (fl *faults) mayCrashLeader(s *stream, perMille int, within int64) {
	w := fl.w
	if w.opts.absentEvery == 0 || !w.chance(perMille) {
		return
	}
	w.after(w.between(0, within), func() {
		if leader, _, _ := w.load.leading(s); leader != nil && !w.calm {
			leader.crash()
		}
	})
}
