package stream

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/wire"
)

// The hold begins when the answer to Subscribe is written, however late the writer is.
func TestSubscribe_isAnsweredFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, w := &outbox{}, &writer{}
		o.init()
		sub := &subscription{use: &streamUse{}, reader: &segstore.Reader{}}
		o.take(w) // the writer has begun a round
		o.answer(&wire.Response{To: wire.KeySubscribe, Correlation: 1, Code: wire.CodeOK})
		o.start(sub, 1)
		time.Sleep(time.Second)
		state := o.take(w)
		if len(w.socket.Buf) == 0 {
			t.Fatal("the writer has no answer")
		}
		o.releaseSoon(state.starting)
		if early, _, _ := o.next(); early != nil {
			t.Error("a chunk leaves with the answer")
		}
		time.Sleep(startHold)
		synctest.Wait()
		if now, _, _ := o.next(); now != sub {
			t.Error("nothing is delivered behind the answer")
		}
	})
}
