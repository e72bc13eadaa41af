package broker

import (
	"testing"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/wire"
)

// The answer to Subscribe leaves in a write of its own, before the first Deliver,
// wherever the writer is when it comes.
func TestSubscribe_isAnsweredFirst(t *testing.T) {
	answer := &wire.Response{To: wire.KeySubscribe, Correlation: 1, Code: wire.CodeOK}
	for name, steps := range map[string]func(o *outbox, w *writer, start func()){
		"the writer has begun its round": func(o *outbox, w *writer, start func()) {
			o.take(w)
			o.answer(answer)
			start()
			if sub, _, _ := o.next(); sub != nil {
				t.Error("a chunk leaves before the answer")
			}
			o.take(w)
		},
		"the writer takes both": func(o *outbox, w *writer, start func()) {
			o.answer(answer)
			start()
			o.take(w)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, w := &outbox{}, &writer{}
			o.init()
			sub := &subscription{use: &streamUse{}, reader: &segstore.Reader{}}
			steps(o, w, func() { o.start(sub, 1) })
			if len(w.socket.Buf) == 0 {
				t.Fatal("the writer has no answer")
			}
			if early, _, _ := o.next(); early != nil {
				t.Error("a chunk leaves with the answer")
			}
			w.socket.Buf = w.socket.Buf[:0] // as flush does
			o.take(w)
			if now, _, _ := o.next(); now != sub {
				t.Error("nothing is delivered behind the answer")
			}
		})
	}
}
