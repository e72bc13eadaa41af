//go:build cases

package streams

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// max-age empties a stream that nobody writes to, because a segment also ends by age. Younger
// messages stay, and the offsets continue.
func TestRetention_ageOfAQuietStream(t *testing.T) {
	t.Parallel()
	r := newRetained(t)
	r.Create("young", "max-age", "1h")
	r.Publish("young", 1)
	r.Create("s", "max-age", "1s")
	r.Units("s", 19)
	begin := time.Now()
	r.Units("s", 1)
	rig.Eventually(t, "the newest segment is gone", func() bool { first, _ := r.Stats("s"); return first > 19*rig.UnitMessages })
	// Timestamps are truncated to milliseconds.
	if age := time.Since(begin); age+time.Millisecond < time.Second {
		t.Errorf("V21: the newest segment is gone after %s", age)
	}
	if first, _ := r.Stats("young"); first != 0 {
		t.Errorf("V21: a stream with max-age 1h begins at offset %d", first)
	}
	rig.Eventually(t, "each stream has one segment", func() bool { return len(r.Node.Segments()) == 2 })
	rig.Eventually(t, "all messages are gone", func() bool { return r.Describe("s").Messages == 0 })
	limit(r, "s", "max-age", "1h") // the next message must outlast the read
	r.Publish("s", 1)
	if first := r.Read("s", rig.FromFirst); first != 20*rig.UnitMessages {
		t.Errorf("M3: the next message has offset %d, want %d", first, 20*rig.UnitMessages)
	}
}

// Retention judges a segment by its last message, so a slow stream never loses a message that is
// younger than the limit.
func TestRetention_takesNothingTooYoung(t *testing.T) {
	t.Parallel()
	const limit = time.Second
	r := newRetained(t)
	r.Create("s", "max-age", "1s")
	var sent []time.Time
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for len(sent) < 50 {
		<-tick.C
		sent = append(sent, time.Now())
		r.Publish("s", 1)
		first, _ := r.Stats("s")
		now := time.Now()
		// Timestamps are truncated to milliseconds.
		if first > 0 && now.Sub(sent[first-1])+time.Millisecond < limit {
			t.Fatalf("V21: message %d is gone after %s", first-1, now.Sub(sent[first-1]))
		}
	}
	rig.Eventually(t, "old messages are gone", func() bool { first, _ := r.Stats("s"); return first > 0 })
}

// A changed limit applies at once, and survives rolls and restarts. It may be higher than the limit
// at the stream's creation.
func TestRetention_changedLimitStays(t *testing.T) {
	t.Parallel()
	const unit = rig.UnitMessages * rig.MessageBytes
	r := newRetained(t)
	r.Create("s", "max-length-bytes", fmt.Sprint(20*unit))
	r.Units("s", 30)
	held := func(when string, units int) {
		t.Helper()
		// The newest unit may have just begun; a unit goes when its end is safe.
		rig.Eventually(t, fmt.Sprintf("%s: at most %d units are kept", when, units), func() bool {
			first, next := r.Stats("s")
			return next-first <= units*rig.UnitMessages
		})
		if first, next := r.Stats("s"); next-first < (units-1)*rig.UnitMessages {
			t.Errorf("V21: %s: only %d of %d messages are kept", when, next-first, units*rig.UnitMessages)
		}
		first, _ := r.Stats("s")
		if read := r.Read("s", rig.FromFirst); read < first {
			t.Errorf("%s: read from %d, the first is %d", when, read, first)
		}
	}
	held("as created", 20)
	limit(r, "s", "max-length-bytes", fmt.Sprint(5*unit+unit/2))
	held("lowered", 5)
	r.Units("s", 50)
	held("after ten times as much", 5)
	r.Restart(func() { r.Node.Stop() })
	held("after a stop", 5)
	r.Restart(r.Node.Kill)
	r.Units("s", 10)
	held("after a kill", 5)
	limit(r, "s", "max-length-bytes", fmt.Sprint(25*unit+unit/2))
	r.Units("s", 40)
	held("raised above the creation's", 25)
	limit(r, "s", "max-length-bytes", "")
	r.Units("s", 10)
	if first, next := r.Stats("s"); next-first < 34*rig.UnitMessages {
		t.Errorf("V21: without a limit %d messages are kept", next-first)
	}
	// A client can still declare the stream with its first arguments.
	err := r.Conn.Create(r.Context(), "s", map[string]string{"stream-max-segment-size-bytes": fmt.Sprint(rig.SmallSegment), "max-length-bytes": fmt.Sprint(20 * unit)})
	if client.Code(err) != wire.CodeStreamAlreadyExists {
		t.Errorf("declared again: %v", err)
	}
}

// A kill right after a roll loses no confirmed message, and the offsets continue.
func TestRetention_killBehindARoll(t *testing.T) {
	t.Parallel()
	r := newRetained(t)
	r.Create("s", "max-length-bytes", "1")
	for round := range 6 {
		r.Units("s", 2)
		r.Publish("s", 1) // rolls, and has retention take all before it
		r.Restart(r.Node.Kill)
		rig.Eventually(t, "the stream has a leader", func() bool { return r.Describe("s").Leader != "" })
		if _, next := r.Stats("s"); next != r.Next["s"] {
			t.Fatalf("M3: round %d: the next offset is %d, want %d", round, next, r.Next["s"])
		}
		if first := r.Read("s", rig.FromFirst); first >= r.Next["s"] {
			t.Fatalf("V1: round %d: nothing can be read", round)
		}
	}
	rig.Eventually(t, "retention has removed a unit", func() bool { first, _ := r.Stats("s"); return first > 0 })
}

// Streams are created and deleted beside streams that are at their limits. Those limits hold, and
// the node logs no error.
func TestRetention_besideDeletions(t *testing.T) {
	t.Parallel()
	const streams, limit = 8, 4 * rig.SmallSegment
	r := newRetained(t)
	for i := range streams {
		r.Create(fmt.Sprint("kept", i), "max-length-bytes", fmt.Sprint(limit))
	}
	deadline := time.Now().Add(1500 * time.Millisecond)
	var work sync.WaitGroup
	for w := range 2 {
		conn := rig.Dial(t, r.Node)
		defer conn.Abort()
		work.Go(func() {
			for i := 0; time.Now().Before(deadline); i++ {
				name := fmt.Sprintf("passing%d.%d", w, i)
				if err := passBy(r, conn, name); err != nil {
					t.Errorf("%s: %v", name, err)
					return
				}
			}
		})
	}
	last := fmt.Sprint("kept", streams-1)
	for time.Now().Before(deadline) || r.Next[last] <= 3*limit/rig.MessageBytes { // else no limit is at work
		for i := range streams {
			r.Units(fmt.Sprint("kept", i), 1)
		}
	}
	work.Wait()
	for i := range streams {
		name := fmt.Sprint("kept", i)
		rig.Eventually(t, name+" is within its limit and a segment", func() bool {
			return r.Describe(name).Bytes.User <= limit+rig.SmallSegment
		})
		r.Read(name, rig.FromFirst)
	}
	wantQuietLog(r)
}

// passBy makes a stream, fills it beyond its limit, and deletes it.
func passBy(r *rig.NumberedNode, conn *client.Conn, name string) error {
	ctx := r.Context()
	if err := conn.Create(ctx, name, map[string]string{"stream-max-segment-size-bytes": fmt.Sprint(rig.SmallSegment), "max-length-bytes": "1"}); err != nil {
		return err
	}
	other := &rig.NumberedNode{T: r.T, Conn: conn, Next: map[string]int{}}
	for range 3 {
		if err := other.TryPublish(ctx, name, rig.UnitMessages); err != nil {
			return err
		}
	}
	return conn.Delete(ctx, name)
}

// StreamStats, the API, the metrics and a reader agree on the first offset, at
// once after a start.
func TestRetention_firstOffsetAfterARestart(t *testing.T) {
	t.Parallel()
	r := newRetained(t)
	r.Create("s", "max-length-bytes", fmt.Sprint(3*rig.SmallSegment))
	r.Units("s", 10)
	rig.Eventually(t, "the stream is trimmed", func() bool { first, _ := r.Stats("s"); return first == 8*rig.UnitMessages })
	before, _ := r.Stats("s")
	for name, stop := range map[string]func(){"stop": func() { r.Node.Stop() }, "kill": r.Node.Kill} {
		r.Restart(stop)
		first, next := r.Stats("s")
		metric, err := r.Node.Metric("/metrics/streams", `millrace_stream_first_offset{vhost="/",stream="s"}`)
		harness.Must(t, err)
		described, read := r.Describe("s"), r.Read("s", rig.FromFirst)
		if first != before || int(metric) != first || int(described.FirstOffset) != first || read != first || next != r.Next["s"] {
			t.Errorf("V1: after a %s: StreamStats %d, API %d, metrics %v, reader %d; before it was %d", name, first, described.FirstOffset, metric, read, before)
		}
	}
}

// A reader at or before a moving first offset goes on at the new one.
func TestRetention_readersAtAMovingFirstOffset(t *testing.T) {
	t.Parallel()
	r := newRetained(t)
	r.Create("s", "max-age", "1s")
	r.Publish("s", rig.UnitMessages)
	harness.Must(t, r.Conn.StoreOffset("r", "s", 3))
	for round := range 3 {
		before := r.Next["s"]
		r.Units("s", 5)
		rig.Eventually(t, "the first offset moves", func() bool { first, _ := r.Stats("s"); return first > before })
		if round%2 == 0 {
			r.Restart(r.Node.Kill)
		} else {
			r.Restart(func() { r.Node.Stop() })
		}
		stored, err := r.Conn.QueryOffset(r.Context(), "r", "s")
		if err != nil {
			t.Fatalf("%sthe stored offset: %v", rig.IfAnswered("V13", err), err)
		}
		if stored != 3 {
			t.Errorf("V13: the stored offset is %d", stored)
		}
		first, _ := r.Stats("s")
		if first <= int(stored) {
			t.Fatalf("the first offset is %d: nothing was overtaken", first)
		}
		limit(r, "s", "max-age", "1h") // the next messages must outlast the reads
		r.Publish("s", 5)
		for name, from := range map[string]wire.OffsetSpec{"first": rig.FromFirst, "offset 0": fromOffset(0), "the stored offset": fromOffset(int(stored))} {
			if got := r.Read("s", from); got < first || got > r.Next["s"]-5 {
				t.Errorf("V10: round %d: a reader at %s begins with %d, the first is %d", round, name, got, first)
			}
		}
		limit(r, "s", "max-age", "1s")
	}
}

// The node checks every argument of a new stream. Each create gets one answer, and the connection
// stays open.
func TestRetention_badArguments(t *testing.T) {
	t.Parallel()
	r := newRetained(t)
	for key, values := range map[string][]string{
		"max-age":                       {"D", "10", "-1s", "1000000000Y", "", "5 s", "0s", "1.5h", "PT1H", "7d"},
		"max-length-bytes":              {"-1", "1e6", "99999999999999999999", "", "0", " 5", "5MB"},
		"stream-max-segment-size-bytes": {"-1", "1e6", "9999999999999999999", "0", "3000000001"},
		"stream-filter-size-bytes":      {"15", "256", "x", "-16"},
	} {
		for _, value := range values {
			err := r.Conn.Create(r.Context(), "bad", map[string]string{key: value})
			if client.Code(err) != wire.CodePreconditionFailed {
				t.Errorf("%s = %q: %v", key, value, err)
			}
		}
	}
	for i, good := range []map[string]string{
		{"max-age": "100000000Y"}, {"stream-filter-size-bytes": "16"}, {"stream-filter-size-bytes": "255"},
		{"max-length-bytes": "9223372036854775807"}, {"nobody-knows-this": "x"},
	} {
		if err := r.Conn.Create(r.Context(), fmt.Sprint("good", i), good); err != nil {
			t.Errorf("%v: %v", good, err)
		}
	}
	if list := streams(r); list != "good0 good1 good2 good3 good4" {
		t.Errorf("streams: %s", list)
	}
	// The node refuses to change the segment size of an existing stream.
	r.Create("s")
	if err := r.Node.Call("PUT", "/api/v1/streams/%2F/s/retention", map[string]string{"stream-max-segment-size-bytes": "100000"}, nil); err == nil || !strings.Contains(err.Error(), "400") {
		t.Errorf("the size of segments was changed: %v", err)
	}
}

func streams(r *rig.NumberedNode) string {
	r.T.Helper()
	var list []admin.Stream
	harness.Must(r.T, r.Node.Call("GET", "/api/v1/streams", nil, &list))
	var names []string
	for _, s := range list {
		names = append(names, s.Name)
	}
	return strings.Join(names, " ")
}
