package replication

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// A leader that has given up goes on when its majority returns, and stores a resent message once.
func TestGiveUp(t *testing.T) {
	c := newCluster(t)
	l := c.lead(1, "n1", "n2", "n3")
	p := l.declare("p")
	l.publish(p, message{id: 1, body: "a"})
	c.link("n2", false)
	c.link("n3", false)
	sink := newCollector()
	l.replica.Publish(batchOf(p, sink, message{id: 2, body: "b"}))
	until(t, "the leader has it", func() bool { return l.replica.Stats().Log.Durable.LSN == 3 })

	l.node.GiveUp([]chunk.Incarnation{streamUnderTest})
	if err := sink.wait(t, 1); !errors.Is(err, ErrStuck) || len(sink.unstored) > 0 {
		t.Errorf("the batch ends with %v, and %v count as unstored", err, sink.unstored)
	}
	if _, err := l.replica.Declare("p"); !errors.Is(err, ErrStuck) {
		t.Errorf("a new publisher gets %v", err)
	}

	c.link("n2", true)
	l.node.GiveUp(nil)
	l.publish(l.declare("p"), message{id: 2, body: "b"}, message{id: 3, body: "c"})
	l.wantRecords("a", "b", "c")
	if got := sink.ids(); len(got) > 0 {
		t.Errorf("the failed batch is confirmed too: %v", got)
	}
}
