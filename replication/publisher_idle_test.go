package replication

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

func TestForgetIdlePublishers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, vfstest.NewMem(), "/data")
		f.lead(1)
		f.wantChanged([]string{"reader"}, set("reader", 3))
		for i := range 10 {
			f.publish(f.declare(fmt.Sprint("p", i)), message{id: 7, body: "m"})
		}
		f.lead(2)
		f.replica.ForgetIdlePublishers(2) // too early: p0 has not reconnected yet
		time.Sleep(redeclareWait * time.Millisecond)
		f.declare("p0")
		f.replica.ForgetIdlePublishers(2)
		f.wantChanged(nil)
		if got := f.replica.Stats().PublishersForgotten; got != 7 {
			t.Errorf("%d are counted, want 7", got)
		}
		f.stop()
		f = f.on(f.fs)
		f.lead(3)
		var names []string
		for _, s := range f.tracked().Sequences {
			names = append(names, s.PublisherName)
		}
		if fmt.Sprint(names) != "[p0 p8 p9]" {
			t.Errorf("the log has %v", names)
		}
		f.wantOffset("reader", 3)
	})
}

// Departed names overflow the cap, also while an idle publisher reconnects after an election.
func TestPublisherCap_keepsConnectedNames(t *testing.T) {
	for count := 10; count < 50; count++ {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) { f.stream.Settings.Log.Caps.Publishers = 16 })
			f.lead(1)
			passBy := func(prefix string, count int) {
				for i := range count {
					name := fmt.Sprint(prefix, i)
					f.replica.Claim(name, tracking.Claim{Instance: 9}, func(tracking.Instance, error) {})
					p := f.declare(name)
					f.publish(p, message{id: 1, body: "m"})
					p.Close()
				}
			}
			f.wantOwner(7, 0, 7)
			f.publish(f.declare("p"), message{id: 5, body: "m"})
			passBy("before", count)
			f.stop()
			f = f.on(f.fs)
			f.lead(2)
			passBy("after", 4)
			f.wantSequence("p", 5)
			f.wantOwner(8, 0, 7)
			if got := len(f.tracked().Sequences); got > 16 {
				t.Errorf("the stream remembers %d names", got)
			}
		})
	}
}
