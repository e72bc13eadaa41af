package overtake

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// TestOvertake_throwawayNames: three consumers run for a minute and stop. Then 30,000 names store or commit once,
// through an election, a power loss and a restart. They push out only each other (F10).
func TestOvertake_throwawayNames(t *testing.T) {
	t.Parallel()
	const rounds, namesEach = 30, 1000
	w := newWorld(t, 0)
	s := w.add("orders", smallStream(), 0)
	s.fill(headlineMessages)
	want := map[string]chunk.Offset{"group": 60, "stream client": 60, "group of a quiet topic": 1}
	w.inUse = []string{"group of a quiet topic"}
	s.commit("group of a quiet topic", 1, "")
	for offset := range chunk.Offset(60) {
		s.commit("group", offset+1, "")
		harness.Must(t, s.replica.StoreOffset("stream client", offset+1))
		s.run(time.Second)
	}
	w.inUse = nil
	for round := range rounds {
		newcomer := fmt.Sprint("newcomer-", round)
		w.inUse = append(w.inUse, newcomer)
		want[newcomer] = 7
		s.commit(newcomer, 7, "")
		for i := range namesEach {
			if name := fmt.Sprintf("console-consumer-%032d-%032d", round, i); round%2 == 0 {
				harness.Must(t, s.replica.StoreOffset(name, 1))
			} else {
				s.replica.CommitOffset(s.epoch, name, 1, "", func(err error) { harness.Must(t, err) })
			}
		}
		s.run(time.Second)
		s.sampled() // I22
		switch round % 9 {
		case 1:
			s.lead()
		case 3:
			w.powerOff()
		case 5:
			w.restart()
		}
	}
	for name, offset := range want {
		s.wantCommit(name, offset, 0)
	}
	if stats := s.replica.Stats().Tracking; stats.Offsets != tracking.OffsetsMaxDefault {
		t.Errorf("the stream has %d names", stats.Offsets)
	}
	if first := s.verify(); first != 0 || s.count() != headlineMessages {
		t.Errorf("read %d of %d messages, from offset %d on (I21)", s.count(), headlineMessages, first)
	}
	t.Logf("FIGURE overtake 30,000 throwaway names: %s", s)
}
