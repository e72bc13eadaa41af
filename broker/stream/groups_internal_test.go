package stream

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
)

// contacts is metadata whose leader was heard so long ago.
type contacts struct {
	unchanged
	ago atomic.Int64
}

func (c *contacts) Contact() time.Duration { return time.Duration(c.ago.Load()) }

// TestServe_endOfStaleness: a member's turn that is cut short for staleness ends
// after that is over and all members were looked at; it has another turn then.
func TestServe_endOfStaleness(t *testing.T) {
	directory := new(contacts)
	s := pipeSession(t, directory)
	sub := &subscription{consumerLog: new(route.ConsumerLog), use: &streamUse{}, member: new(member), credit: 1}
	s.out.activate(sub, new(segstore.Reader), route.Start{})
	_, _, seen := s.out.next()
	directory.ago.Store(int64(time.Hour))

	s.out.mu.Lock() // so that the turn can't end
	ended := make(chan error)
	go func() {
		_, err := s.newWriter().deliveries.serve(sub, 1, seen)
		ended <- err
	}()
	for !s.port.groups.stale.Load() {
		runtime.Gosched()
	}
	directory.ago.Store(0)
	s.port.groups.stale.Store(false)
	s.out.enqueueLocked(sub) // as resume does
	s.out.mu.Unlock()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	if sub.phase != queued {
		t.Errorf("after its turn the phase is %d, want %d", sub.phase, queued)
	}
}
