package lag

import (
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A fakeLog counts its reads. Each chunk has ten messages, and its first offset is its timestamp.
// The tests of package lag try the Meter with real replicas too.
type fakeLog struct {
	Replica
	first, next      chunk.Offset
	gapOffsets       uint64
	now              chunk.Timestamp
	offsets          []chunk.Offset
	reads, questions int
	stuck, deposed   bool
	gaps             chunk.Holes
	growth           chunk.Offset // during each question
	readErr          error
	readTakes        time.Duration
}

func (l *fakeLog) ChangeToken() replication.ChangeToken {
	s := l.Stats()
	return replication.ChangeToken{Commit: s.Commit, First: s.First, GapsEnd: s.Gaps.End(), Stores: s.Stores, Scans: s.Scans}
}

func (l *fakeLog) Stats() replication.Stats {
	return replication.Stats{Commit: chunk.LSN(l.next), First: l.first, Next: l.next, Messages: uint64(l.next-l.first) - l.gapOffsets, PendingOffsets: len(l.offsets), Gaps: l.gaps}
}

func (l *fakeLog) BeginTracked(answer func(*replication.Tracked, error)) {
	l.questions++
	l.next += l.growth
	t := &replication.Tracked{Time: l.now}
	for i, o := range l.offsets {
		t.Offsets = append(t.Offsets, tracking.StoredOffset{Name: fmt.Sprint(i), Offset: o})
	}
	switch {
	case l.deposed:
		answer(nil, replication.ErrNotLeader)
	case !l.stuck:
		answer(t, nil)
	}
}

func (l *fakeLog) AwaitTimestampAt(_ context.Context, o chunk.Offset) (chunk.Timestamp, chunk.Offset, bool, error) {
	l.reads++
	time.Sleep(l.readTakes)
	return chunk.Timestamp(o - o%10), o - o%10 + 10, true, l.readErr
}

// Count pretends that the offsets 50 to 59 are an offset gap.
func (l *fakeLog) Count(from, to chunk.Offset) uint64 {
	l.reads++
	return uint64(to-from) - uint64(min(max(to, 50), 60)-min(max(from, 50), 60))
}

func TestMeter_leavesHolesOut(t *testing.T) {
	l := &fakeLog{now: 1000, gapOffsets: 10}
	s := Stream{ID: 1, Replica: l, Expected: []string{"new"}}
	var m Meter
	for _, step := range []struct {
		stored, next chunk.Offset
		want         string
		reads        int
	}{
		{14, 100, "75/990 90/1000 ", 4},
		{14, 110, "85/990 100/1000 ", 0},
		{54, 110, "50/950 100/1000 ", 2},
		{105, 110, "4/900 100/1000 ", 2},
		{109, 110, "0/0 100/1000 ", 0},
	} {
		l.offsets = []chunk.Offset{step.stored}
		l.next = step.next
		l.reads = 0
		if got := describeLag(m.Measure([]Stream{s})[1]); got != step.want || l.reads != step.reads {
			t.Errorf("at %d of %d: %q with %d reads, want %q with %d", step.stored, step.next, got, l.reads, step.want, step.reads)
		}
	}
}

// No read is needed, so a round that has used up its reads shows no lag of 10^12 either.
func TestMeter_leavesSkipsOutWithoutReading(t *testing.T) {
	skips := chunk.Holes{{From: 50, To: 1e12}}
	l := &fakeLog{offsets: []chunk.Offset{39, 70, 1e12, math.MaxUint64}}
	for first, gapOffsets := range map[chunk.Offset]uint64{0: 1e12 - 50, 1e12 + 3: 0} {
		s := measurement{Stream: Stream{Replica: l}, extent: extent{first: first, next: 1e12 + 5, gapOffsets: gapOffsets, gaps: skips}}
		l.BeginTracked(func(tracked *replication.Tracked, _ error) { s.update(s.positions(tracked), 0) })
		want := "15/? 5/? 4/? 0/0 "
		if first > 0 {
			want = "2/? 2/? 2/? 0/0 "
		}
		if got := describeLag(s.Result); got != want {
			t.Errorf("from offset %d on: %q, want %q", first, got, want)
		}
	}
}

func describeLag(r Result) (text string) {
	for _, c := range r.Consumers {
		if c.AgeKnown {
			text += fmt.Sprintf("%d/%d ", c.Messages, c.AgeMS)
		} else {
			text += fmt.Sprintf("%d/? ", c.Messages)
		}
	}
	return text
}

func TestMeter_readsOnlyWhatHasChanged(t *testing.T) {
	l := &fakeLog{now: 1000, next: 100, offsets: []chunk.Offset{14, 12, 99, math.MaxUint64}}
	s := Stream{ID: 1, Replica: l}
	var m Meter
	for _, step := range []struct {
		name   string
		change func()
		want   string // messages/age
		reads  int
	}{
		{"two share a chunk", func() {}, "85/990 87/990 0/0 0/0 ", 1},
		{"time passes", func() { l.now = 2000 }, "85/1990 87/1990 0/0 0/0 ", 0},
		{"a move within the chunk", func() { l.offsets[0] = 18 }, "81/1990 87/1990 0/0 0/0 ", 0},
		{"a move to the next chunk", func() { l.offsets[0] = 19 }, "80/1980 87/1990 0/0 0/0 ", 1},
		{"a move back", func() { l.offsets[0] = 0 }, "99/2000 87/1990 0/0 0/0 ", 1},
		{"retention passes both", func() { l.first = 50 }, "50/1950 50/1950 0/0 0/0 ", 1},
		{"a read fails", func() {
			l.offsets = []chunk.Offset{70}
			l.readErr = io.ErrUnexpectedEOF
		}, "29/? ", 1},
		{"it works again", func() { l.readErr = nil }, "29/1930 ", 1},
		{"the clock is behind", func() { l.now = 5 }, "29/0 ", 0},
		{"two are expected, one has stored", func() {
			l.now = 2000
			s.Expected = []string{"0", "1"}
		}, "29/1930 50/1950 ", 1},
		{"another node leads", func() { l.deposed = true }, "", 0},
	} {
		l.reads = 0
		step.change()
		if got := describeLag(m.Measure([]Stream{s})[1]); got != step.want || l.reads != step.reads {
			t.Errorf("%s: %q after %d reads, want %q after %d", step.name, got, l.reads, step.want, step.reads)
		}
	}
	m.Measure(nil)
	if len(m.streams) != 0 {
		t.Error("the meter remembers a stream that is gone")
	}
}

func TestMeter_20000MovingConsumersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, streams := &fakeLog{now: 1000, next: 1000}, make([]Stream, 10_000)
		for i := range streams {
			streams[i] = Stream{ID: chunk.Incarnation(i), Replica: l}
		}
		var m Meter
		var report Report
		for round := range chunk.Offset(10) {
			l.reads = 0
			l.offsets = []chunk.Offset{10 * round, 500 + 10*round}
			report = m.Measure(streams)
			if l.reads != 2000 {
				t.Fatalf("round %d made %d reads", round, l.reads)
			}
		}
		for _, s := range streams {
			if c := report[s.ID].Consumers; !c[0].AgeKnown || !c[1].AgeKnown || c[0].Messages != 909 {
				t.Fatalf("after ten rounds, stream %d has %s", s.ID, describeLag(report[s.ID]))
			}
		}
	})
}

func TestMeter_slowReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := &fakeLog{now: 100, next: 50, offsets: []chunk.Offset{9}}
		slow := &fakeLog{now: 100, next: 50, offsets: []chunk.Offset{19, 29, 39}, readTakes: time.Second}
		streams := []Stream{{ID: 1, Replica: stuck}, {ID: 2, Replica: slow}}
		var m Meter
		for _, want := range []string{"30/80 20/? 10/? ", "30/80 20/70 10/? ", "30/80 20/70 10/60 "} {
			if r := m.Measure(streams); describeLag(r[1]) != "40/90 " || describeLag(r[2]) != want {
				t.Errorf("got %q and %q, want the second to be %q", describeLag(r[1]), describeLag(r[2]), want)
			}
			stuck.stuck = true
		}
		if stuck.questions != 2 {
			t.Errorf("the stuck replica got %d questions", stuck.questions)
		}
	})
}

func TestMeter_samplesAskOnlyWhatHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &fakeLog{next: 10}
		s := Stream{ID: 1, Replica: l}
		var m Meter
		for _, step := range []struct {
			name      string
			change    func()
			want      string
			questions int
		}{
			{"no consumer", func() {}, "", 0},
			{"an offset", func() {
				l.next = 20
				l.offsets = []chunk.Offset{1}
			}, "18/? ", 1},
			{"no change", func() {}, "18/? ", 0},
			{"another partition has a consumer", func() { s.Expected = []string{"a"} }, "18/? 20/? ", 1},
			{"it subscribes", func() { s.Subscribed = map[string]chunk.Offset{"a": 15} }, "18/? 5/? ", 1},
			{"the replica hangs", func() {
				l.next = 21
				l.stuck = true
			}, "18/? 5/? ", 1},
			{"it still hangs", func() { l.next = 22 }, "18/? 5/? ", 0},
		} {
			l.questions = 0
			step.change()
			got := m.Sample([]Stream{s})[1]
			if describeLag(got) != step.want || l.questions != step.questions || l.reads > 0 || got.Overdue != l.stuck {
				t.Errorf("%s: %q after %d questions and %d reads, overdue %v", step.name, describeLag(got), l.questions, l.reads, got.Overdue)
			}
		}
	})
}

func TestMeter_samplesTakeTurns(t *testing.T) {
	l, streams := &fakeLog{offsets: []chunk.Offset{0}}, make([]Stream, 2*looksMax)
	for i := range streams {
		streams[i] = Stream{ID: chunk.Incarnation(i), Replica: l}
	}
	var m Meter
	for _, want := range []int{looksMax, 2 * looksMax} {
		l.next++
		if got := len(m.Sample(streams)); got != want || l.questions != want {
			t.Errorf("%d streams are known after %d questions, want %d", got, l.questions, want)
		}
	}
}

// After a clock was ahead, messages have timestamps in the future. Their age counts from when the meter first saw them.
func TestMeter_timestampsInTheFuture(t *testing.T) {
	const first = 1e6 // and so are the timestamps
	l := &fakeLog{first: first, next: first, offsets: []chunk.Offset{0, 0}}
	s := Stream{ID: 1, Replica: l}
	var m Meter
	for range 1000 {
		l.now++
		l.next += 10
		l.offsets[1] = l.next - 31
		m.Sample([]Stream{s})
	}
	const want = "10000/999 30/2 "
	result := m.Measure([]Stream{s})[1]
	if got := describeLag(result); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	l.BeginTracked(func(tracked *replication.Tracked, _ error) {
		if got := describeLag(Result{Consumers: s.Measure(tracked, "", result.Sightings)}); got != want || len(result.Sightings) > sightingsMax {
			t.Errorf("on demand: got %q from %d sightings, want %q", got, len(result.Sightings), want)
		}
	})
}

func TestMeter_offsetAhead(t *testing.T) {
	for _, row := range []struct {
		name          string
		log           fakeLog
		copying, want bool
	}{
		{name: "beyond the end", log: fakeLog{next: 498}, want: true},
		{name: "at the end", log: fakeLog{next: 499}},
		{name: "in a restore's gap", log: fakeLog{next: 22, gaps: chunk.Holes{{From: 22, To: 1e12}}}},
		{name: "on a mirror", log: fakeLog{next: 22}, copying: true},
		{name: "read during the round", log: fakeLog{next: 22, growth: 478}},
	} {
		row.log.offsets = []chunk.Offset{499}
		if got := new(Meter).Sample([]Stream{{Replica: &row.log, Copying: row.copying}})[0].Consumers[0].Ahead; got != row.want {
			t.Errorf("%s: ahead is %v", row.name, got)
		}
	}
}

func TestMeasure_whichPositionCounts(t *testing.T) {
	start := tracking.StoredOffset{Name: tracking.StartName("app"), Offset: 59}
	stored := func(o chunk.Offset) tracking.StoredOffset { return tracking.StoredOffset{Name: "app", Offset: o} }
	atFirst := tracking.StoredOffset{Name: start.Name, Offset: tracking.AtStart}
	long := strings.Repeat("a", tracking.ReferenceLengthMax)
	abridged := tracking.StoredOffset{Name: tracking.StartName(long), Offset: 59}
	at := func(o chunk.Offset) map[string]chunk.Offset { return map[string]chunk.Offset{"app": o} }
	connected := at(90)
	all := func(string) bool { return true }
	for name, c := range map[string]struct {
		stream  Stream
		offsets []tracking.StoredOffset
		want    string
	}{
		"a remembered start alone":          {Stream{}, []tracking.StoredOffset{start}, "app 40"},
		"as if it were an offset":           {Stream{WithRemembered: true}, []tracking.StoredOffset{start}, "app 40"},
		"of an expected consumer":           {Stream{Expected: SuperConsumers{"app"}}, []tracking.StoredOffset{start}, "app 40"},
		"of an untracked consumer":          {Stream{Untracked: all}, []tracking.StoredOffset{start}, ""},
		"of one that has asked for first":   {Stream{Subscribed: at(0)}, []tracking.StoredOffset{start}, "app 100"},
		"of an abridged name":               {Stream{}, []tracking.StoredOffset{abridged}, ""},
		"unless the whole name is known":    {Stream{Expected: SuperConsumers{long}}, []tracking.StoredOffset{abridged}, long + " 40"},
		"beside a 0, and away":              {Stream{}, []tracking.StoredOffset{start, stored(0)}, "app 40"},
		"connected at the start":            {Stream{Subscribed: at(60)}, []tracking.StoredOffset{start, stored(0)}, "app 40"},
		"connected beyond the start":        {Stream{Subscribed: connected}, []tracking.StoredOffset{start, stored(0)}, "app 40"},
		"connected after the 0":             {Stream{Subscribed: at(1)}, []tracking.StoredOffset{start, stored(0)}, "app 99"},
		"message 0 may come again":          {Stream{}, []tracking.StoredOffset{atFirst, stored(0)}, "app 100"},
		"but not to a running subscription": {Stream{Subscribed: at(0)}, []tracking.StoredOffset{atFirst, stored(0)}, "app 99"},
		"tracked and connected":             {Stream{Subscribed: connected}, []tracking.StoredOffset{stored(9)}, "app 90"},
		"untracked and connected":           {Stream{Subscribed: connected, Untracked: all}, []tracking.StoredOffset{stored(9)}, "app 10"},
		"untracked and away":                {Stream{Untracked: all}, []tracking.StoredOffset{stored(9)}, "app 90"},
	} {
		c.stream.Replica = &fakeLog{next: 100}
		got := ""
		for _, consumer := range c.stream.Measure(&replication.Tracked{Offsets: c.offsets}, "", nil) {
			got += fmt.Sprint(consumer.Name, " ", consumer.Messages)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
