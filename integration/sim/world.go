package sim

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"reflect"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// World is one run.
type World struct {
	seed    uint64
	stretch int64 // how many times longer than usual it runs
	opts    options
	rng     *rand.Rand
	now     int64 // microseconds since the start
	queue   eventQueue
	serial  uint64
	calm    bool
	trace   tracer
	nodes   []*node
	links   []*link
	meta    *metadata
	raft    *raft
	streams []*stream
	failure error
	stats   Counts

	coverage Coverage

	load      workload
	operators operators
	faults    faults
	checker   checker
	ages      *ages          // nil: the run is of seconds
	previews  *previews      // nil: no operator changes limits
	tables    *compactTopics // nil: no stream is a compact topic
}

// Counts tell how much happened, so that a report shows what was tried.
type Counts struct {
	Steps, Iterations, Frames                                int
	Crashes, PowerLosses, Resets, Cuts, Elections            int
	Published, Confirmed, Delivered, Committed               int
	Stores, Queries, Truncations, LogResets, CompactedRanges int
	DiskFaults, Moves, Rolls, Starts                         int
	MetaLeaders, Commands, Grants, Commits                   int
}

// event is something that happens at a time.
type event struct {
	at     int64
	serial uint64
	do     func()
}

// eventQueue is a heap. That of container/heap boxes each event, which took a
// fifth of a run.
type eventQueue []event

func (q eventQueue) before(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].serial < q[j].serial
}

func (q *eventQueue) push(e event) {
	*q = append(*q, e)
	h := *q
	for i := len(h) - 1; i > 0 && h.before(i, (i-1)/2); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

func (q *eventQueue) pop() event {
	h := *q
	first := h[0]
	last := len(h) - 1
	h[0] = h[last]
	h[last] = event{}
	h = h[:last]
	*q = h
	for i := 0; ; {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(h); child++ {
			if h.before(child, least) {
				least = child
			}
		}
		if least == i {
			return first
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
}

const (
	microsecond = int64(1)
	millisecond = 1000 * microsecond
	second      = 1000 * millisecond
)

// epochOfTime is what the clock of a node without skew shows at the start.
var epochOfTime = time.UnixMilli(1_700_000_000_000)

// after has something happen later.
func (w *World) after(delay int64, do func()) {
	w.serial++
	w.queue.push(event{w.now + max(delay, 0), w.serial, do})
}

// run lets things happen up to a time, or until done says so, if given.
func (w *World) run(until int64, done func() bool) {
	for w.failure == nil && len(w.queue) > 0 && w.queue[0].at <= until {
		e := w.queue.pop()
		w.now = e.at
		w.stats.Steps++
		e.do()
		for _, n := range w.nodes {
			if n.dead {
				n.die()
			}
		}
		if done != nil && done() {
			return
		}
	}
	if w.failure == nil && (len(w.queue) == 0 || w.queue[0].at > until) {
		w.now = max(w.now, until)
	}
}

// chance is true so many times in a thousand.
func (w *World) chance(perMille int) bool { return w.rng.IntN(1000) < perMille }

// between draws a number.
func (w *World) between(low, high int64) int64 {
	if high <= low {
		return low
	}
	return low + w.rng.Int64N(high-low+1)
}

// choose serves vfstest.Mem's crashes.
func (w *World) choose(n int) int { return w.rng.IntN(n) }

// violate ends the run.
func (w *World) violate(invariant, format string, args ...any) {
	if w.failure == nil {
		w.failure = fmt.Errorf("%s: %s", invariant, fmt.Sprintf(format, args...))
		w.log("VIOLATION", "%s", w.failure)
	}
}

// tracer hashes one line for each event that matters, and keeps them if asked.
type tracer struct {
	hash  uint64
	keep  bool
	lines [][]byte
	line  []byte
}

// log writes a line of the trace.
func (w *World) log(what, format string, args ...any) {
	t := &w.trace
	t.line = fmt.Appendf(t.line[:0], "%10.3f  %-9s ", float64(w.now)/1000, what)
	t.line = fmt.Appendf(t.line, format, args...)
	h := fnv.New64a()
	h.Write(t.line)
	t.hash = t.hash*0x9E3779B97F4A7C15 + h.Sum64()
	if t.keep {
		t.lines = append(t.lines, append([]byte(nil), t.line...))
	}
}

// stream is what the observer knows of one stream.
type stream struct {
	index    int
	name     string
	inc      chunk.Incarnation
	settings streamSettings
	ghost    ghost
	// made and deleted follow the catalog. A deleted stream's name may be in use again.
	made, deleted bool
	want          int // replicas
	bookmarks     map[string]*bookmark
	shunned       *node // a leader that clients neither find nor stay with, or nil
	groups        []*group
	producers     []*producerEpoch
}

func (s *stream) String() string { return s.name }

// published is what a client sent under a uid.
type published struct {
	stream    int
	client    int
	id        uint64
	part      int // of the sub-batch that has the id
	reference string
	length    int
	key       string // only in a compact topic
	deletes   bool   // it is a tombstone
	sent      int    // how often
	refused   bool   // the leader must refuse its batch
	committed bool
	offset    chunk.Offset
}

func nodeID(i int) protocol.NodeID { return protocol.NodeID(fmt.Sprint("n", i+1)) }

func (c *Counts) add(d *Counts) {
	sum := reflect.ValueOf(c).Elem()
	by := reflect.ValueOf(d).Elem()
	for i := range sum.NumField() {
		sum.Field(i).SetInt(sum.Field(i).Int() + by.Field(i).Int())
	}
}

func (w *World) anyNode() *node { return w.nodes[w.rng.IntN(len(w.nodes))] }

func (w *World) anyStream() *stream {
	if living := w.living(); len(living) > 0 {
		return living[w.rng.IntN(len(living))]
	}
	return w.streams[len(w.streams)-1] // not made yet
}

func (w *World) streamOf(inc chunk.Incarnation) *stream {
	for _, s := range w.streams {
		if s.inc == inc {
			return s
		}
	}
	panic("sim: unknown stream")
}

func (w *World) jump() time.Duration {
	if w.chance(500) {
		return -clockJump
	}
	return clockJump
}
