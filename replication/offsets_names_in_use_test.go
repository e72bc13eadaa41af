package replication

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// polledFixture is a leader with a cap of four names, whose polls the test answers.
type polledFixture struct {
	*fixture
	polls chan func(Usage)
}

func newPolled(t *testing.T, change func(*Settings)) polledFixture {
	polls := make(chan func(Usage), 10)
	f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) {
		f.stream.Settings.Log.Caps.Offsets = 4
		change(&f.stream.Settings)
		f.config.PollUsage = func(_ chunk.Incarnation, answer func(Usage)) { polls <- answer }
	})
	f.lead(1)
	return polledFixture{f, polls}
}

// answer answers polls until there are no more.
func (f polledFixture) answer(complete bool, subscribed ...string) {
	uses := tracking.Uses{}
	for _, name := range subscribed {
		uses.Add(name, tracking.Subscribed)
	}
	for synctest.Wait(); len(f.polls) > 0; synctest.Wait() {
		(<-f.polls)(Usage{Names: maps.Clone(uses), Complete: complete})
	}
}

func (f polledFixture) storeMany(prefix string, count int) {
	for i := range count {
		f.must(f.replica.StoreOffset(fmt.Sprint(prefix, i), 1))
	}
}

// wantNames checks the log's names without using them.
func (f polledFixture) wantNames(want string) {
	f.t.Helper()
	f.wantChanged(nil)
	var got []string
	for _, o := range f.tracked().Offsets {
		got = append(got, o.Name)
	}
	slices.Sort(got)
	if fmt.Sprint(got) != want {
		f.t.Fatalf("the stream has %v, want %s", got, want)
	}
}

func TestUsage_capEvictsUnusedNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(*Settings) {})
		f.storeMany("old", 4)
		f.wantNames("[old0 old1 old2 old3]")

		f.lead(2) // this leader knows no consumer yet
		f.storeMany("new", 10)
		f.wantOffset("new0", 1)
		f.answer(true, "old0", "new0")
		f.wantNames("[new0 new8 new9 old0]")

		f.storeMany("silent", 2)
		f.answer(false)
		f.wantNames("[new0 old0 silent0 silent1]")

		f.storeMany("late", 1)
		f.answer(true, "old0", "new0")
		f.wantOffset("silent0", 1) // its consumer connects just before the eviction is written
		f.wantNames("[late0 new0 old0 silent0]")

		f.replica.BeginChangeTracking([]TrackingChange{set("set0", 1), set("set1", 1)}, func([]string, error) {})
		f.answer(true, "old0", "new0")
		f.wantNames("[new0 old0 set0 set1]")
	})
}

func TestUsage_reportsTooManyNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(*Settings) {})
		f.storeMany("a", 5)
		f.answer(true, "a0", "a1", "a2", "a3", "a4")
		f.wantNames("[a1 a2 a3 a4]")
		if len(f.node.Crowded()) != 1 {
			t.Fatal("five names in use are not reported")
		}
		time.Sleep(retainEveryDefault)
		f.answer(true, "a1")
		if len(f.node.Crowded()) != 0 {
			t.Fatal("the report outlasts its cause")
		}
	})
}

func TestUsage_electionEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(*Settings) {})
		f.storeMany("a", 5)
		failed := make(chan error, 1)
		f.replica.BeginChangeTracking([]TrackingChange{set("b", 1)}, func(_ []string, err error) { failed <- err })
		f.lead(2)
		if err := <-failed; !errors.Is(err, ErrNotLeader) {
			t.Fatal(err)
		}
		f.answer(true)
		f.wantOffset("a4", 1)
	})
}

func TestUsage_graceCountsFromTheLastUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(s *Settings) {
			s.RetainAge = retainEveryDefault
			s.Log.MaxAge = s.RetainAge
			s.Grace = time.Minute
		})
		f.storeMany("a", 2)
		p := f.declare("")
		pass := func(d time.Duration, complete bool, subscribed ...string) {
			for range d / retainEveryDefault {
				f.publish(p, message{body: "m"})
				time.Sleep(retainEveryDefault)
				f.answer(complete, subscribed...)
			}
		}
		pass(5*time.Minute, false)
		f.wantNames("[a0 a1]")
		pass(5*time.Minute, true, "a0")
		f.wantNames("[a0]")
		pass(40*time.Second, true)
		f.wantNames("[a0]")
		pass(time.Minute, true)
		f.wantNames("[]")
	})
}

func TestUsage_mirrorKeepsWhatItsSourceEvicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(s *Settings) { s.Mirror = true })
		f.storeMany("a", 3)
		for _, changes := range [][]TrackingChange{{forget("a0"), forget("a1"), forget("a2")}, {set("a2", 0)}} {
			f.replica.BeginMirror(&MirrorBatch{Epoch: 1, Offsets: changes}, func(error) {})
		}
		f.answer(true, "a0")
		f.wantNames("[a0 a2]")
	})
}

func TestUsage_keepsTheRememberedStartOfAConnectedConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPolled(t, func(*Settings) {})
		f.wantChanged([]string{tracking.StartName("app")}, set(tracking.StartName("app"), 4))
		f.storeMany("a", 6)
		f.answer(true, "app")
		f.wantOffset(tracking.StartName("app"), 4)
	})
}
