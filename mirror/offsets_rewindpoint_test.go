package mirror

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

func atSecond(n int) time.Time { return time.Unix(int64(n), 0) }

// rewindPointLog is a mirror that begins at offset 5, and has the consumer "c".
type rewindPointLog struct {
	*rewindPoint
	end   replication.MirrorEnd
	limit int
}

func (l *rewindPointLog) restart(second int) {
	end := l.end
	end.RewindPoint = maps.Clone(end.RewindPoint)
	l.rewindPoint = loadRewindPoint(&end, atSecond(second))
}

func (l *rewindPointLog) write() {
	for _, c := range l.takeChanges(l.limit) {
		l.end.RewindPoint[c.Reference] = c.Offset
		if c.Forget {
			delete(l.end.RewindPoint, c.Reference)
		}
	}
}

func (l *rewindPointLog) store(offset chunk.Offset, second int) {
	l.observe([]replication.TrackingChange{{Reference: "c", Offset: offset}}, atSecond(second))
	l.write()
	l.end.Offsets = []tracking.StoredOffset{{Name: "c", Offset: offset}}
}

func (l *rewindPointLog) pass(second int, partial bool) {
	l.advance(watermark{atSecond(second), partial})
	l.write()
}

func TestRewindPoint_givesTheLastOffsetsAfterWhichAllMirrorsCaughtUp(t *testing.T) {
	l := &rewindPointLog{end: replication.MirrorEnd{RewindPoint: storedOffsets{}}, limit: 4}
	l.restart(0)
	for _, step := range []struct {
		name string
		do   func()
		want string // the offset after a forced promotion, and who may be ahead
	}{
		{"a new name", func() { l.store(10, 2) }, "4 []"},
		{"an earlier watermark", func() { l.pass(1, false) }, "4 []"},
		{"the consumer goes on", func() { l.store(20, 4) }, "4 []"},
		{"a watermark between its offsets", func() { l.pass(3, false) }, "10 []"},
		{"a new leader", func() { l.restart(6) }, "10 []"},
		{"a watermark before that leader", func() { l.pass(5, false) }, "10 []"},
		{"a later one", func() { l.pass(7, false) }, "20 []"},
		{"a rewind on the source", func() { l.store(15, 8) }, "15 []"},
		{"another mirror has stopped", func() { l.pass(9, true) }, "15 [c]"},
		{"another leader", func() { l.restart(10) }, "15 [c]"},
		{"the consumer goes on again", func() { l.store(30, 11) }, "15 [c]"},
		{"that mirror has caught up", func() { l.pass(12, false) }, "30 []"},
		{"a lower limit", func() { l.limit = 3 }, "30 []"},
		{"no space for an entry", func() { l.store(40, 13) }, "40 [c]"},
	} {
		step.do()
		offset := l.end.Offsets[0].Offset
		changes, ahead := planRewind(&l.end, 5)
		for _, c := range changes {
			offset = c.Offset
		}
		if got := fmt.Sprintf("%d %s", offset, ahead); got != step.want {
			t.Fatalf("%s: got %s, want %s", step.name, got, step.want)
		}
	}
}

// Metadata can mark records as finished whose results another mirror still lacks.
func TestRewindPoint_clearsMetadataThatIsNewerThanItself(t *testing.T) {
	for _, offset := range []chunk.Offset{10, tracking.AtStart} {
		l := &rewindPointLog{end: replication.MirrorEnd{RewindPoint: storedOffsets{}}, limit: 4}
		commit := func(metadata string, second int) {
			l.observe([]replication.TrackingChange{{Reference: "c", Offset: offset, Metadata: metadata}}, atSecond(second))
			l.write()
			list := &l.end.Offsets
			if offset == tracking.AtStart {
				list = &l.end.Starts
			}
			*list = []tracking.StoredOffset{{Name: "c", Offset: offset, Metadata: metadata}}
		}
		l.restart(0)
		commit("done: 12", 1)
		cleared := []replication.TrackingChange{{Reference: "c", Offset: offset}}
		for _, step := range []struct {
			name string
			do   func()
			want []replication.TrackingChange
		}{
			{"all mirrors have caught up", func() { l.pass(2, false) }, nil},
			{"only the metadata changes", func() { commit("done: 12, 13", 3) }, cleared},
			{"a new leader", func() { l.restart(4); l.write() }, cleared},
			{"they have caught up again", func() { l.pass(5, false) }, nil},
		} {
			step.do()
			if changes, _ := planRewind(&l.end, 5); !slices.Equal(changes, step.want) {
				t.Fatalf("offset %d, %s: a forced promotion changes %v", offset, step.name, changes)
			}
		}
	}
}

func TestWatermarks_waitForAllOtherRunningMirrors(t *testing.T) {
	mirrors := []*catalog.Stream{{Incarnation: 1}, {Incarnation: 2}, {Incarnation: 3}}
	for third, want := range map[mirrorLag]watermark{
		{Lag: time.Second}:      {at: atSecond(98)},
		{Lag: 5 * time.Second}:  {at: atSecond(95)},
		{Lag: 20 * time.Second}: {at: atSecond(80)},
		{}:                      {},
		{State: Missing}:        {at: atSecond(98)},
		{State: Overtaken}:      {at: atSecond(98), partial: true},
	} {
		lags := mirrorLags{1: {Lag: 9 * time.Second}, 2: {Lag: 2 * time.Second}, 3: third}
		if got := watermarks(mirrors, lags, atSecond(100))(1); got != want {
			t.Errorf("beside %+v the watermark is %+v, want %+v", third, got, want)
		}
	}
}
