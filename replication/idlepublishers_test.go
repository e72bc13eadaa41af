package replication

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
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
			names = append(names, s.Reference)
		}
		if fmt.Sprint(names) != "[p0 p8 p9]" {
			t.Errorf("the log has %v", names)
		}
		f.wantOffset("reader", 3)
	})
}
