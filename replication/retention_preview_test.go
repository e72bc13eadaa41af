package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// A preview of a max-age names every message that the limit then deletes.
func TestRetention_previewNamesWhatGoes(t *testing.T) {
	for _, c := range []struct {
		name        string
		age         time.Duration
		prepare     func(f *fixture)
		goes, later uint64
	}{
		{"the newest unit is too old", 5 * time.Hour, func(*fixture) {}, 1000, 0},
		{"it is old enough to end, but not to go", 20 * time.Hour, func(*fixture) {}, 0, 0},
		{"a young message keeps its unit", 5 * time.Hour, func(f *fixture) { f.publish(f.declare(""), numbered(1001, 1, 100)...) }, 0, 0},
		{"the time is not known yet", 5 * time.Hour, func(f *fixture) {
			f.stop()
			f.start(false)
			f.lead(2)
		}, 1000, 0},
		{"the messages were just restored", 5 * time.Minute, func(f *fixture) {
			f.stream.Settings.Restored = chunk.Timestamp(time.Now().UnixMilli())
			f.replica.SetSettings(f.stream.Settings)
		}, 0, 1000},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) { f.config.RetainEvery = time.Minute })
				defer f.stop()
				f.lead(1)
				f.publish(f.declare(""), numbered(1, 1000, 100)...)
				time.Sleep(15 * time.Hour)
				c.prepare(f)
				before := len(f.records())
				var goes, later uint64
				for _, u := range f.ask(RetentionQuery{Age: &c.age}).Units {
					if u.Goes() {
						goes += u.Records
					} else if u.GoesLater() {
						later += u.Records
					}
				}
				f.stream.Settings.RetainAge = c.age
				f.stream.Settings.Log.MaxAge = c.age
				f.replica.SetSettings(f.stream.Settings)
				time.Sleep(15 * time.Minute)
				synctest.Wait()
				if gone := uint64(before - len(f.records())); goes != c.goes || later != c.later || gone != goes+later {
					t.Errorf("the preview names %d messages, and %d for later; %d are gone", goes, later, gone)
				}
			})
		})
	}
}

// A message that only the leader has keeps its unit there, but not on the next leader.
func TestRetention_previewDoesNotRelyOnUncommittedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		l := c.lead(1, "n1", "n2", "n3")
		p := l.declare("")
		l.publish(p, numbered(1, 10, 100)...)
		time.Sleep(time.Minute)
		c.link("n1", false)
		l.replica.Publish(batchOf(p, newCollector(), message{id: 11, body: "young"}))
		time.Sleep(time.Second)
		if u := l.ask(RetentionQuery{Age: new(30 * time.Second)}).Units[0]; u.Records != 11 || !u.Goes() {
			t.Errorf("the preview says %+v", u)
		}
		c.link("n1", true)
		c.agree(l, "n2", "n3")
		if u := l.ask(RetentionQuery{Age: new(30 * time.Second)}).Units[0]; u.Goes() {
			t.Errorf("after the commit, the preview says %+v", u)
		}
	})
}
