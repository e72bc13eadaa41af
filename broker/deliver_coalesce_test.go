package broker_test

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// A consumer gets the same offsets and bytes with and without coalescing, and exactly the matches of an
// expression. n2 reads its disk, and n4 relayed chunks.
func TestDeliver_randomLogs(t *testing.T) {
	seeds := uint64(5)
	if testing.Short() || !scaletest.Full() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inMesh(t, coalescing, func(t *testing.T, m *mesh) {
				l := newRandomLog(t, seed, 1000)
				for _, node := range []string{"n1", "n2", "n3"} {
					m.replica(node).store(l.chunks...)
				}
				for i := range 8 {
					r := reading{node: []string{"n2", "n4"}[i&1], red: i&2 > 0, exact: i&4 > 0, javascript: l.IntN(2) == 0, window: 1 + l.IntN(12)}
					start := l.orders[l.IntN(200)]
					r.from = []wire.OffsetSpec{first, wire.FromOffset(uint64(start.Offset)), wire.FromTimestamp(int64(start.Timestamp))}[l.IntN(3)]
					for _, r.coalesce = range []bool{false, true} {
						r.check(t, l, r.read(t, m))
					}
				}
			})
		})
	}
}

// reading is one way to read a randomLog.
type reading struct {
	node                             string
	from                             wire.OffsetSpec
	window                           int
	red, exact, javascript, coalesce bool
}

func (r reading) read(t *testing.T, m *mesh) []*client.Delivery {
	p := m.nodes[r.node].dial(t)
	defer p.Close()
	if r.javascript {
		p.platform = "javascript"
	}
	p.advance(5, "guest", "guest", &wire.Tune{FrameMax: 1 << 20})
	if !r.javascript {
		p.ask(&wire.ExchangeCommandVersions{Correlation: p.next(), Versions: wire.CommandVersionsOf(wire.CommandVersion{Key: wire.KeyDeliver, Min: 1, Max: 2})})
	}
	properties := []string{wire.PropertyCoalesce, fmt.Sprint(r.coalesce)}
	if r.red {
		properties = append(properties, "filter.0", "red")
	}
	if r.exact {
		properties = append(properties, "filter.1", inEurope)
	}
	return p.readAll(r.from, r.window, properties...)
}

func (r reading) leavesOut(o loggedOrder) bool {
	otherValue, otherRegion := r.red && o.value != "red", r.exact && o.region != "eu"
	return otherValue || otherRegion || uint64(o.Offset) < r.from.Offset || int64(o.Timestamp) < r.from.Timestamp
}

func (r reading) check(t *testing.T, l *randomLog, frames []*client.Delivery) {
	due, merges := slices.DeleteFunc(slices.Clone(l.orders), r.leavesOut), 0
	for i, d := range frames {
		require := func(ok bool, problem string) {
			if !ok {
				t.Fatalf("%+v: frame %d %s: %+v", r, i, problem, d.Header)
			}
		}
		var has []loggedOrder
		for got, err := range d.Records() {
			if uint64(got.Offset) >= r.from.Offset || r.exact {
				require(err == nil && len(due) > 0 && got.Offset == due[0].Offset && bytes.Equal(got.Message, due[0].Message), "has a wrong message")
				has = append(has, due[0])
				due = due[1:]
			}
		}
		require(has != nil, "ends before the start")
		oldest, newest := has[0], has[len(has)-1]
		require(d.Header.Timestamp == oldest.Timestamp && newest.Timestamp-oldest.Timestamp <= 100, "has a wrong timestamp")
		require(r.javascript || d.Committed == l.last.chunk, "has a wrong committed chunk id")
		content := chunk.Content{Entries: d.Header.Entries, Records: d.Header.Records, Data: d.Data}
		require(!r.javascript || !content.Shared(), "would crash the JavaScript client")
		if oldest.chunk != newest.chunk {
			merges++
			require(r.coalesce && i >= 100 && !content.Shared(), "must not be merged")
			require(r.exact || newest.chunk != l.last.chunk, "hides the last chunk")
		}
	}
	if len(due) > 0 || r.coalesce != (merges > 0) {
		t.Fatalf("%+v: %d messages are missing, and %d of %d frames are merged", r, len(due), merges, len(frames))
	}
}

func singles(count int, message []byte) []chunk.Content {
	return slices.Repeat([]chunk.Content{plainChunk(message)}, count)
}

func TestCoalesce_sizeOfFrames(t *testing.T) {
	for name, row := range map[string]struct {
		setting    string
		frameMax   uint32
		properties []string
		most       uint32 // messages in a frame
	}{
		"on":                  {setting: "on", most: 65},
		"a small frame_max":   {setting: "on", frameMax: 8192, most: 8},
		"off":                 {setting: "off", most: 1},
		"an upgraded cluster": {properties: []string{wire.PropertyCoalesce, "true"}, most: 1},
		"a copier":            {setting: "on", properties: []string{"chunk_selector", "all"}, most: 1},
	} {
		inTime(t, name, func(t *testing.T) {
			h, replica := serveStream(t, func(c *broker.Config) {
				c.Coalesce = row.setting
			})
			replica.store(singles(600, make([]byte, 996))...)
			var most uint32
			for _, d := range h.openAs(t, "guest", "guest", &wire.Tune{FrameMax: row.frameMax}).readAll(first, 1, row.properties...) {
				most = max(most, d.Header.Records)
			}
			if most > row.most || most < row.most-row.most/10 {
				t.Errorf("the largest frame has %d messages, want about %d", most, row.most)
			}
		})
	}
}

// Without coalescing, a consumer holds one unhandled message for each credit.
func TestCoalesce_aSlowConsumerHoldsLittle(t *testing.T) {
	for _, row := range []struct{ credit, fastUntil, judgedFrom int }{{1, 0, 0}, {2, 0, 0}, {10, 0, 0}, {10, 500, 4000}} {
		inTime(t, fmt.Sprintf("%+v", row), func(t *testing.T) {
			h, replica := serveStream(t, coalescing)
			replica.store(singles(row.judgedFrom+1000, []byte("m"))...)
			p := h.openAs(t, "guest", "guest", &wire.Tune{})
			p.subscribe(0, "s", first, uint16(row.credit))
			queue := p.framesUntilSilence(20 * time.Millisecond)
			for handled := 0; handled < row.judgedFrom+400; {
				if held := int(queue[len(queue)-1].Header.Next()) - handled; held > 2*row.credit && handled >= row.judgedFrom {
					t.Fatalf("it holds %d messages after it has handled %d", held, handled)
				}
				if handled >= row.fastUntil {
					time.Sleep(time.Duration(queue[0].Header.Records) * 50 * time.Millisecond)
				}
				handled = int(queue[0].Header.Next())
				p.SetDeadline(peerDeadline())
				p.send(&wire.Credit{Credit: 1})
				queue = append(queue[1:], p.framesUntilSilence(time.Microsecond)...)
			}
		})
	}
}

// Each consumer has a connection. It reads fast enough for large frames, and then stops with credit left.
func TestMemory_aThousandConsumersReplayOrFilter(t *testing.T) {
	consumers := 1000
	if testing.Short() || !scaletest.Full() {
		consumers = 100
	}
	batch := plainChunk(slices.Repeat([][]byte{order("eu", 4000), order("us", 4000)}, 25)...)
	for name, properties := range map[string][]string{"replay": nil, "filter": {"filter.0", inEurope}} {
		inTime(t, name, func(t *testing.T) {
			memory := admission.NewBudget(int64(consumers) * 128 << 10)
			h, replica := serveStream(t, func(c *broker.Config) {
				coalescing(c)
				c.Memory = memory
			})
			replica.store(singles(400, order("eu", 1))...)
			if properties == nil {
				replica.store(singles(500, order("eu", 4000))...)
			}
			replica.store(slices.Repeat([]chunk.Content{batch}, 10)...)
			var peers []*peer
			for range consumers {
				peers = append(peers, h.open(t))
			}
			before := liveHeap()
			var reading sync.WaitGroup
			for _, p := range peers {
				reading.Go(func() {
					p.subscribe(0, "s", first, 20, properties...)
					for frames := 1; p.wantDeliver().first < 400; frames++ {
						if frames%20 == 0 {
							p.send(&wire.Credit{Credit: 20})
						}
					}
					p.send(&wire.Credit{Credit: 80})
				})
			}
			reading.Wait()
			wantWithin(t, memory)
			inClients := int64(consumers) * 3 * nettest.BufferBytes // a socket's buffer and a frame's, with spare capacity
			grown := liveHeap() - before
			t.Logf("%d bytes are counted, and the heap has grown by %d", memory.Held(), grown)
			if grown > memory.Max()+inClients || memory.Held() < memory.Max()/2 {
				t.Error("the consumers hold too much, or the test does not strain the budget")
			}
			for _, p := range peers {
				p.Close()
			}
			synctest.Wait()
			if memory.Held() > 0 {
				t.Errorf("%d bytes are still held", memory.Held())
			}
		})
	}
}
