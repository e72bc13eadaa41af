package replication

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

const briefAge = 10 * time.Minute

func keepBriefly(f *fixture) {
	f.stream.Settings.RetainAge = briefAge
	f.stream.Settings.Log.MaxAge = briefAge
}

// writeTwoUnits seals ten messages, and ten more half of briefAge later.
func (f *fixture) writeTwoUnits() {
	p := f.declare("")
	f.publish(p, numbered(1, 10, 100)...)
	time.Sleep(briefAge / 2)
	f.publish(p, numbered(11, 10, 100)...)
	f.ask(RetentionQuery{EndUnit: true})
	synctest.Wait()
}

func (f *fixture) wantFirst(when string, want chunk.Offset) {
	f.t.Helper()
	synctest.Wait()
	if got := f.replica.First(); got != want {
		f.t.Fatalf("%s, the stream begins at %d, want %d", when, got, want)
	}
}

func (f *fixture) runRetention() <-chan error {
	done := make(chan error, 1)
	f.replica.Retention(RetentionQuery{Run: true}, func(_ *RetentionReport, err error) { done <- err })
	return done
}

// The old leader returns and leads again, so the others would adopt its log start.
func TestRetention_deposedLeaderDeletesNothing(t *testing.T) {
	for _, noticed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, keepBriefly)
			old := c.lead(1, "n1", "n2", "n3")
			old.writeTwoUnits()
			if noticed {
				c.link("n1", false)
			} else { // as a frozen process sees it
				c.mu.Lock()
				c.cut["n1"] = true
				c.mu.Unlock()
			}
			c.nodes["n2"].replica.SetSettings(Settings{})
			c.nodes["n3"].replica.SetSettings(Settings{})
			c.lead(2, "n2", "n3")
			time.Sleep(2 * briefAge)
			old.wantFirst("while it is cut off", 0)
			if noticed {
				if err := <-old.runRetention(); !errors.Is(err, ErrUnconfirmed) {
					t.Errorf("a run without a majority: %v", err)
				}
			}

			old.replica.SetSettings(Settings{})
			c.link("n1", false)
			c.link("n1", true)
			c.agree(c.nodes["n2"], "n1", "n3")
			c.agree(c.lead(3, "n1", "n2", "n3"), "n2", "n3")
			for _, f := range c.nodes {
				f.wantFirst("after its return", 0)
			}
		})
	}
}

// A single replica always has its majority, so only the metadata can tell that its limits are outdated.
func TestRetention_followsTheMetadata(t *testing.T) {
	brief := Settings{RetainAge: briefAge}
	for _, c := range []struct {
		name    string
		current Settings
		err     error
		delay   time.Duration // of the answer
		first   chunk.Offset
	}{
		{"unchanged", brief, nil, 0, 10},
		{"longer", Settings{RetainAge: 2 * briefAge}, nil, 0, 0},
		{"lifted", Settings{}, nil, 0, 0},
		{"a mirror now", Settings{RetainAge: briefAge, Mirror: true}, nil, 0, 0},
		{"no quorum", brief, errors.New("no quorum"), 0, 0},
		{"an old answer covers only what was due before it", brief, nil, briefAge, 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				asked := make(chan func(Settings, error), 1)
				f := newFixture(t, vfstest.NewMem(), "/data", keepBriefly, func(f *fixture) {
					f.config.CurrentSettings = func(_ chunk.Incarnation, answer func(Settings, error)) { asked <- answer }
				})
				defer f.stop()
				f.lead(1)
				f.writeTwoUnits()
				if len(asked) > 0 {
					t.Fatal("the leader asks although nothing is due")
				}
				var answer func(Settings, error)
				select {
				case answer = <-asked:
				case <-time.After(briefAge):
					t.Fatal("the leader does not ask although messages are due")
				}
				time.Sleep(c.delay)
				f.wantFirst("before the answer", 0)
				answer(c.current, c.err)
				f.wantFirst("after the answer", c.first)
			})
		})
	}
}

func TestRetention_runWaitsForCurrentLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		current := Settings{RetainAge: briefAge / 2}
		f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) {
			f.config.CurrentSettings = func(_ chunk.Incarnation, answer func(Settings, error)) { answer(current, nil) }
			f.stream.Settings.Log.MaxAge = briefAge
		})
		defer f.stop()
		f.lead(1)
		f.writeTwoUnits()
		time.Sleep(time.Minute)
		f.replica.SetSettings(Settings{RetainAge: time.Second})
		done := f.runRetention()
		f.wantFirst("under outdated limits", 0)
		if len(done) > 0 {
			t.Fatalf("the run has ended before its deletion: %v", <-done)
		}
		f.replica.SetSettings(current)
		f.must(<-done)
		f.wantFirst("after the run", 10)
	})
}

// Followers with full disks take no chunk, and so can't commit a new leader's barrier. They get space only from its retention.
func TestRetention_needsNoCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, keepBriefly)
		c.lead(1, "n1", "n2", "n3").writeTwoUnits()
		c.mu.Lock()
		c.drops = func(m *protocol.Message) bool { return m.Kind == protocol.MsgChunk }
		c.mu.Unlock()
		c.elect(2, "n1", "n2", "n3")
		time.Sleep(briefAge * 3 / 4)
		for _, f := range c.nodes {
			f.wantFirst("without a committed barrier", 10)
		}
	})
}
