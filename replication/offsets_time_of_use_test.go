package replication

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// pass lets time go by, and answers the polls meanwhile.
func (f polledFixture) pass(d time.Duration, subscribed ...string) {
	for range d / retainEveryDefault {
		time.Sleep(retainEveryDefault)
		f.answer(true, subscribed...)
	}
}

func (f *fixture) timeOfUse(name string) tracking.TimeOfUse {
	for _, o := range f.tracked().Offsets {
		if o.Name == name {
			return o.Use
		}
	}
	f.t.Fatalf("%s has no offset", name)
	return tracking.TimeOfUse{}
}

func TestTimeOfUse_beginsWithFormat10(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(*Settings) {})
		f.storeMany("old", 2)
		f.pass(time.Hour, "old0")
		if use := f.timeOfUse("old0"); use.Known() || f.store.Journal().InForce(journal.Format10) {
			t.Fatalf("a log that release 0.10 must read has the time %v", use)
		}
		f.must(f.store.Journal().Raise(journal.Format10))
		f.storeMany("flood", 20)
		f.answer(true)
		f.wantNames("[flood18 flood19 old0 old1]")
	})
}

func TestTimeOfUse_reportsAnEstablishedVictim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var victims []tracking.Victim
		f := newPolled(t, func(*Settings) {})
		f.node.config.EstablishedEvicted = func(_ chunk.Incarnation, v tracking.Victim) { victims = append(victims, v) }
		f.must(f.store.Journal().Raise(journal.Format10))
		f.storeMany("a", 4)
		f.pass(2*time.Hour, "a0", "a1", "a2", "a3")
		f.pass(2*time.Hour, "a0", "a1", "a3")
		f.lead(2)
		f.storeMany("flood", 20)
		f.answer(true)
		f.wantNames("[a0 a1 a3 flood19]")
		notices := f.node.config.Notices.Current()
		if len(victims) != 1 || victims[0].Name != "a2" || victims[0].Offset != 1 || len(notices) != 1 || notices[0].Subject.Name != "a2" {
			t.Fatalf("reported %+v and %+v", victims, notices)
		}
	})
}

// A new leader knows no names in use, so an inherited new name must not evict one in its barrier.
func TestTimeOfUse_anInheritedNameWaitsForAPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(*Settings) {})
		f.storeMany("a", 4)
		f.wantNames("[a0 a1 a2 a3]")
		f.storeMany("new", 1)
		f.answer(true, "a0")
		f.lead(2)
		f.wantOffset("new0", 1)
		f.answer(true, "a0")
		f.wantNames("[a0 a2 a3 new0]")
	})
}

func TestTimeOfUse_isMirrored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := vfstest.NewMem()
		f := newFixture(t, m, "/data", func(f *fixture) {
			f.stream.Settings.Mirror = true
			f.stream.Settings.Log.Caps.Offsets = 3
		})
		f.must(f.store.Journal().Raise(journal.Format10))
		f.lead(1)
		now := chunk.Timestamp(time.Now().UnixMilli())
		used := func(name string, length chunk.Timestamp) TrackingChange {
			return TrackingChange{Reference: name, Offset: 1, Use: tracking.TimeOfUse{First: now - 900_000, Last: now - 900_000 + length}}
		}
		offsets := []TrackingChange{used("long", 60_000), set("unknown", 1), used("brief0", 0), used("brief1", 0)}
		f.must(f.mirror(MirrorBatch{Epoch: 1, Offsets: offsets}))
		time.Sleep(time.Hour)
		f.must(f.mirror(MirrorBatch{Epoch: 1, Offsets: offsets[3:], Times: []TrackingChange{used("long", 600_000)}}))
		time.Sleep(time.Hour)
		f.stop()
		f.start(false)
		f.lead(2)
		for name, want := range map[string]int64{"long": 600_000, "unknown": 60_000, "brief1": 0} {
			if got := f.timeOfUse(name); got.Length() != want || got.Last > now {
				t.Errorf("%s has the time %v, want a length of %d", name, got, want)
			}
		}
		if err := f.mirror(MirrorBatch{Epoch: 2, Times: []TrackingChange{used("long", -1)}}); err == nil {
			t.Error("a negative length is accepted")
		}
	})
}

func TestTimeOfUse_isRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) { f.stream.Settings.Restoring = true })
		f.must(f.store.Journal().Raise(journal.Format10))
		f.lead(1)
		batch := &RestoreBatch{Offsets: []tracking.StoredOffset{
			{Name: "idle", Use: tracking.TimeOfUse{First: 1000, Last: 3000}}, {Name: "busy", Use: tracking.TimeOfUse{First: 2000, Last: 9000}}, {Name: "unknown"},
		}}
		f.must(AwaitDone(context.Background(), func(done func(error)) { f.replica.BeginRestore(batch, done) }))
		now := chunk.Timestamp(time.Now().UnixMilli())
		for name, want := range map[string]tracking.TimeOfUse{
			"idle": {First: 1000, Last: 3000}, "busy": {First: 2000, Last: 9000}, "unknown": {First: now - 60_000, Last: now},
		} {
			if got := f.timeOfUse(name); got != want {
				t.Errorf("%s has the time %v, want %v", name, got, want)
			}
		}
	})
}
