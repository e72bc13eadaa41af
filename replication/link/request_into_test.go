package link

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/replication/protocol"
)

// An answer that fits arrives in the asker's memory, and the link holds the answering side's only until it has written it.
func TestRequests_inPooledMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answer, held := bytes2(200_000, 7), new(counted)
		b.mu.Lock()
		b.serve = func(_ protocol.NodeID, r *Request) { r.ReplyHeld(0, answer, held) }
		b.mu.Unlock()
		for _, capacity := range []int{len(answer) + 1, len(answer), len(answer) - 1} {
			into, came := make([]byte, capacity), make(chan []byte, 1)
			err := a.links.AskInto(b.name, 1, nil, into, time.Now().Add(time.Second), func(r Response, _ error) { came <- r.Body })
			if err != nil {
				t.Fatal(err)
			}
			if got := <-came; !bytes.Equal(got, answer) || (&got[0] == &into[0]) != (capacity >= len(answer)) {
				t.Errorf("with a capacity of %d bytes, %d arrived", capacity, len(got))
			}
			synctest.Wait()
			if held.count() != 0 {
				t.Errorf("the link keeps %d references", held.count())
			}
		}
	})
}
