package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/wire"
)

// This test shows over real sockets what integration/overtake shows in virtual time: a small quiet
// stream under many stores. The intervals are a hundredth of the defaults, and a control roll comes
// at 64 KiB instead of 1 MiB, so a minute stands for hours. OVERTAKE_WIRE is how long offsets are
// stored before the kills (make long STEP=overtake-wire: 60 s).

const (
	wireSpanDefault = 2 * time.Second
	wireMessages    = 200_000
	wireReferences  = 1000
	wireConnections = 8
	// wireRollEvery: at least so often a control roll and a compaction must
	// happen, or the test shows nothing.
	wireRollEvery = 6 * time.Second
	wireLongest   = 500 * time.Millisecond // the window's longest
	// wireSlack is what a store may take from its answer to the pacer, and from
	// the pacer's deadline to the file, on a busy machine.
	wireSlack = 250 * time.Millisecond
)

var wireSettings = []string{
	"MILLRACE_TRACKING__INTERVAL_MIN=10ms", "MILLRACE_TRACKING__INTERVAL_MAX=50ms",
	"MILLRACE_TRACKING__INTERVAL_LONGEST=" + wireLongest.String(), "MILLRACE_TRACKING__SHARE_SPAN=6s",
	"MILLRACE_TRACKING__CONTROL_ROLL_BYTES=65536",
}

// A flood of stored offsets pushes no message out of a real node's stream with a small limit. The
// tracking data keeps to its bound, and the node answers each stored value.
func TestOvertakeWire(t *testing.T) {
	t.Parallel()
	span := wireSpanDefault
	if text := os.Getenv("OVERTAKE_WIRE"); text != "" {
		var err error
		if span, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	w := &wireTest{t: t, node: harness.Start(t, wireSettings...), ledger: harness.NewLedger(), rolled: map[string]bool{}, compacted: map[string]bool{}}
	w.fill()
	w.storeFor(span, nil)
	for giveUp := time.Now().Add(rig.UsableWithin); w.rolls() == 0 && time.Now().Before(giveUp); {
		w.storeFor(time.Second, nil) // a busy machine stores less in the same time
	}
	w.settle("after the stores")
	if least := int(span / wireRollEvery); w.rolls() < max(least, 1) || len(w.compacted) < least {
		t.Errorf("too little happened: %d control rolls and %d compactions in %s, want %d", w.rolls(), len(w.compacted), span, max(least, 1))
	}
	if code := w.node.Stop(); code != 0 {
		t.Errorf("the node ends with %d", code)
	}
	w.node.Restart()
	w.settle("after a restart")
	w.answers("after a restart", time.Now(), -1)
	kills := max(1, int(span/(20*time.Second)))
	for kill := range kills {
		var killed time.Time
		w.storeFor(time.Second+time.Duration(kill)*170*time.Millisecond, func() {
			killed = time.Now()
			w.node.Kill()
		})
		w.revive(killed)
	}
	w.onDisk()
	t.Logf("FIGURE overtake over the wire, %s: %d of %d messages, %d stores accepted (%.0f/s), tracking at most %.1f %% of its bound, %d control rolls, %d compactions, window %d to %d ms",
		span, w.readable, wireMessages, w.stores, float64(w.stores)/w.storing.Seconds(), 100*w.worst, w.rolls(), len(w.compacted), w.window[0], w.window[1])
	t.Logf("FIGURE overtake over the wire: after %d kills of kill -9 every message was there, and stored offsets were at most %d ms old (window %d ms)",
		kills, w.oldest.Milliseconds(), wireLongest.Milliseconds())
}

type wireTest struct {
	t      *testing.T
	node   *harness.Node
	ledger *harness.Ledger

	groups   []*wireGroup // of references, each on a connection of its own
	readable int
	stores   int
	storing  time.Duration

	filled map[string]bool // first LSNs of the segments that the messages are in
	rolled map[string]bool // first LSNs of segments seen
	// compacted are files seen that took the place of others.
	compacted map[string]bool
	worst     float64 // share of the bound
	window    [2]int64
	oldest    time.Duration
}

// wireGroup is the references of one connection. Round after round all of them
// store the round's number.
type wireGroup struct {
	conn       *client.Conn
	references []string
	round      uint64
	taken      []time.Time // when a round was known to be taken, by number less one
}

func (w *wireTest) fill() {
	w.t.Helper()
	conn := rig.Dial(w.t, w.node)
	defer conn.Close()
	arguments := map[string]string{"max-length-bytes": "20000000", "stream-max-segment-size-bytes": "500000"}
	if err := conn.Create(w.t.Context(), "orders", arguments); err != nil {
		w.t.Fatal(err)
	}
	pub, err := conn.DeclarePublisher(w.t.Context(), client.PublisherConfig{Stream: "orders", Confirmed: func(ids []uint64) {
		for _, id := range ids {
			w.ledger.Confirmed(1, id)
		}
	}})
	if err != nil {
		w.t.Fatal(err)
	}
	for counter := uint64(1); counter <= wireMessages; counter++ {
		w.ledger.Sent(1, counter)
		if err := pub.Send(counter, harness.AppendMessage(nil, 1, counter, 90)); err != nil {
			w.t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), rig.UsableWithin)
	defer cancel()
	if err := pub.Drain(ctx); err != nil {
		w.t.Fatal(err)
	}
	for i := range wireConnections {
		g := &wireGroup{}
		for ref := i; ref < wireReferences; ref += wireConnections {
			g.references = append(g.references, fmt.Sprintf("consumer-%04d-%s", ref, strings.Repeat("x", 48)))
		}
		w.groups = append(w.groups, g)
	}
	w.sample()
	w.filled = w.rolled
	w.rolled = map[string]bool{}
}

// rolls counts the segments that began since the stream was filled: as nobody
// publishes, each is a control roll.
func (w *wireTest) rolls() int { return len(w.rolled) }

// storeFor stores under all references for a while, and samples the stream meanwhile. If kill is
// not nil, it is called at the end, while the stores continue.
func (w *wireTest) storeFor(span time.Duration, kill func()) {
	w.t.Helper()
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	var work sync.WaitGroup
	var killed atomic.Bool
	for _, g := range w.groups {
		g.conn = rig.Dial(w.t, w.node)
	}
	begin, before := time.Now(), w.rounds()
	for _, g := range w.groups {
		work.Go(func() {
			defer g.conn.Abort()
			if err := g.run(ctx); err != nil && !killed.Load() {
				w.t.Errorf("store: %v", err)
			}
		})
	}
	tick, over := time.NewTicker(200*time.Millisecond), time.After(span)
	defer tick.Stop()
	for going := true; going; {
		select {
		case <-tick.C:
			w.sample()
		case <-over:
			going = false
		}
	}
	if kill != nil {
		killed.Store(true)
		kill()
	}
	cancel()
	work.Wait()
	w.storing += time.Since(begin)
	w.stores += (w.rounds() - before) * wireReferences / wireConnections
}

// rounds counts the finished rounds of all groups.
func (w *wireTest) rounds() (n int) {
	for _, g := range w.groups {
		n += len(g.taken)
	}
	return n
}

// roundEvery is the pace of a group.
const roundEvery = 10 * time.Millisecond

func (g *wireGroup) run(ctx context.Context) error {
	pace := time.NewTicker(roundEvery)
	defer pace.Stop()
	var frames []byte
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-pace.C:
		}
		g.round++
		frames = frames[:0]
		for _, ref := range g.references {
			frames = wire.Append(frames, &wire.StoreOffset{Reference: ref, Stream: "orders", Offset: g.round})
		}
		if err := g.conn.SendFrames(frames); err != nil {
			return err
		}
		// A connection's commands are taken in order. The answer is waited for
		// even when the time is over: every round is taken or fails.
		got, err := g.conn.QueryOffset(context.WithoutCancel(ctx), g.references[len(g.references)-1], "orders")
		if err != nil {
			return err
		}
		if got != g.round {
			return fmt.Errorf("%d was stored and %d is answered", g.round, got)
		}
		g.taken = append(g.taken, time.Now())
	}
}

// describe is what `millrace stream describe` says.
func (w *wireTest) describe() (s admin.Stream) {
	w.t.Helper()
	out := w.node.Run(w.t, "stream", "describe", "orders", "-o", "json").Want(0)
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		w.t.Fatalf("stream describe: %v\n%s", err, out)
	}
	return s
}

// sample checks the stream's number of messages, and how much of its bound tracking uses
// (plan.TrackingBound).
func (w *wireTest) sample() {
	w.t.Helper()
	if s := w.describe(); s.Messages != wireMessages {
		w.t.Fatalf("stream describe says %d messages, want %d", s.Messages, wireMessages)
	} else if s.WindowMS > 0 {
		if w.window[0] == 0 {
			w.window[0] = s.WindowMS
		}
		w.window = [2]int64{min(w.window[0], s.WindowMS), max(w.window[1], s.WindowMS)}
	}
	var user, tracking, snapshot uint64
	for _, s := range w.segments() {
		user += s.Bytes.User
		tracking += s.Bytes.Tracking()
		if s.Bytes.Snapshot > 0 {
			snapshot = s.Bytes.Snapshot
		}
		lsn, generation, _ := strings.Cut(strings.TrimSuffix(s.File, ".seg"), ".")
		if !w.filled[lsn] {
			w.rolled[lsn] = true
		}
		if generation != "0" {
			w.compacted[s.File] = true
		}
	}
	bound := max(user/20, 9*snapshot+4<<20)
	w.worst = max(w.worst, float64(tracking)/float64(bound))
	if tracking > bound {
		w.t.Fatalf("bound broken: tracking takes %d bytes, may take %d", tracking, bound)
	}
}

// segments returns the stream's files. It may miss one that compaction has just replaced; the next
// call is complete.
func (w *wireTest) segments() (list []admin.Segment) {
	w.t.Helper()
	for giveUp := time.Now().Add(rig.UsableWithin); ; {
		list = nil
		err := w.node.Call("GET", "/api/v1/streams/%2F/orders/segments", nil, &list)
		gone := func(s admin.Segment) bool { return s.State == "damaged" }
		if err == nil && !slices.ContainsFunc(list, gone) {
			return list
		}
		if time.Now().After(giveUp) {
			w.t.Fatalf("list the segments: %v\n%+v", err, list)
		}
	}
}

// settle reads the whole stream, and compares it with what was published and with the stream's
// description.
func (w *wireTest) settle(when string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	conn := rig.Dial(w.t, w.node)
	defer conn.Close()
	stats, err := conn.Stats(ctx, "orders")
	if err != nil || stats["committed_offset"] != wireMessages-1 {
		w.t.Fatalf("%s: the last offset is %d (error %v)", when, stats["committed_offset"], err)
	}
	reading, err := rig.ReadAll(ctx, conn, "orders", wireMessages, w.ledger)
	if err == nil {
		err = reading.End()
	}
	if err != nil {
		w.t.Fatalf("%s: %v", when, err)
	}
	w.readable = reading.Count()
	if w.readable != wireMessages {
		w.t.Errorf("%s: %d of %d messages are left", when, w.readable, wireMessages)
	}
	w.sample()
}

// answers queries every stored offset. None may be ahead of what was stored, or older than allowed
// at the time end.
func (w *wireTest) answers(when string, end time.Time, allowed time.Duration) {
	w.t.Helper()
	conn := rig.Dial(w.t, w.node)
	defer conn.Close()
	for _, g := range w.groups {
		taken := uint64(len(g.taken))
		for _, ref := range g.references {
			got, err := conn.QueryOffset(w.t.Context(), ref, "orders")
			if err != nil && client.Code(err) != wire.CodeNoOffset {
				w.t.Fatal(err)
			}
			if got > g.round {
				w.t.Fatalf("%s: %s is at %d, stored %d", when, ref, got, g.round)
			}
			if got >= taken {
				continue
			}
			age := end.Sub(g.taken[got]) // of the first round that is lost
			w.oldest = max(w.oldest, age)
			if age > allowed {
				w.t.Fatalf("%s: %s is at %d, which was overtaken %s before; %s is allowed", when, ref, got, age, allowed)
			}
		}
	}
}

// revive restarts the node after a kill, and checks its messages and offsets.
func (w *wireTest) revive(killed time.Time) {
	w.t.Helper()
	w.node.Restart()
	w.settle("after kill -9")
	w.answers("after kill -9", killed, wireLongest+wireSlack)
	for _, g := range w.groups { // what was not taken is stored over by the next round
		for uint64(len(g.taken)) < g.round {
			g.taken = append(g.taken, killed)
		}
	}
}

// onDisk compares the sizes of a stopped node's files with the bound. They may hold only messages,
// tracking and a little overhead.
func (w *wireTest) onDisk() {
	w.t.Helper()
	if code := w.node.Stop(); code != 0 {
		w.t.Errorf("the node ends with %d", code)
	}
	a, err := bench.AccountOf(w.node.DataDir, hosting.LogName("/", "orders"), "orders")
	if err != nil {
		w.t.Fatal(err)
	}
	if a.Messages != wireMessages {
		w.t.Errorf("the files hold %d messages, want %d", a.Messages, wireMessages)
	}
	bound := max(a.UserBytes/20, 9*a.SnapshotBytes/int64(max(a.SnapshotChunks, 1))+4<<20)
	if rest := a.DiskBytes - a.UserBytes; rest > bound+a.UserBytes/20 {
		w.t.Errorf("the files are %d bytes longer than the messages in them; tracking may take %d: %+v", rest, bound, a)
	}
	if left, _ := filepath.Glob(filepath.Join(a.Folder, "*.tmp")); len(left) > 0 {
		w.t.Errorf("left behind: %s", left)
	}
}
