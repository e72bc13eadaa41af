package harness

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
)

// Wires is a simulated switch between the nodes of PrepareInNamespaces. Each node has a TAP device
// (its plug), and each pair of nodes has one line per direction. A cut line drops all frames,
// including gossip. A line can also add loss, delay or a bandwidth limit.
//
//	n1 ── plug ─┐             ┌─ plug ── n2
//	            ├── Wires ────┤
//	            │  (frames)   └─ plug ── n3
//	         a line each way
type Wires struct {
	t     testing.TB
	nodes []*namespace
	lines map[direction]*line
	ended sync.WaitGroup // one for each plug and line
}

// Behaviour is how a line behaves; the zero value passes everything at once.
type Behaviour struct {
	// Loss is the share of frames that are lost.
	Loss float64
	// Duplicate is the share of frames that arrive twice.
	Duplicate float64
	// Reorder is the share of frames that later frames overtake.
	Reorder float64
	// Delay is how long each frame is under way.
	Delay time.Duration
	// BytesPerSecond limits the bandwidth. 0 means no limit.
	BytesPerSecond int
}

const (
	// wiresMTU allows jumbo frames, because forwarding each frame costs time.
	wiresMTU = 9000
	// ethernetBytes are in front of each packet: two addresses and a type.
	ethernetBytes = 14
	// lineFrames bounds the frames in flight on a line. lineBacklog bounds their wait for
	// bandwidth. Like a real switch, a line drops the excess.
	lineFrames  = 4096
	lineBacklog = 200 * time.Millisecond
	// reorderDelay is how long a reordered frame is held back.
	reorderDelay = 30 * time.Millisecond
)

// line is one direction between two nodes.
type line struct {
	frames chan underway
	to     *os.File

	mu        sync.Mutex // guards all below
	cut       bool
	is        Behaviour
	latency   time.Duration // of the healthy line
	random    *rand.Rand
	free      time.Time // when the queued frames will all have been sent
	disturbed int       // frames that met a cut or a Behaviour
}

type underway struct {
	due   time.Time
	frame []byte
}

func newLine(to *os.File, seed, number uint64) *line {
	return &line{frames: make(chan underway, lineFrames), to: to, random: rand.New(rand.NewPCG(seed, number))}
}

// joinPlugs creates the lines between all namespaces.
func joinPlugs(t testing.TB, nodes []*namespace) *Wires {
	w := &Wires{t: t, nodes: nodes, lines: map[direction]*line{}}
	seed := rand.Uint64()
	t.Logf("the wires' seed is %d", seed)
	for i, from := range nodes {
		outgoing := map[byte]*line{}
		for k, to := range nodes {
			if i == k {
				continue
			}
			l := newLine(to.plug, seed, uint64(i*len(nodes)+k))
			w.lines[direction{from.node, to.node}] = l
			outgoing[to.mac()[5]] = l
			w.ended.Go(l.carry)
		}
		w.ended.Go(func() { from.send(outgoing) })
	}
	return w
}

// send forwards each frame from a node to the line of its destination. It closes the lines when the
// plug is closed.
func (n *namespace) send(outgoing map[byte]*line) {
	defer func() {
		for _, l := range outgoing {
			close(l.frames)
		}
	}()
	buf := make([]byte, wiresMTU+ethernetBytes)
	for {
		size, err := n.plug.Read(buf)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil || size < ethernetBytes { // the interface may come up again
			continue
		}
		if l := outgoing[buf[5]]; l != nil && buf[12] == 0x08 && buf[13] == 0 { // IPv4 only
			l.take(time.Now(), buf[:size])
		}
	}
}

// take drops a frame or schedules its delivery.
func (l *line) take(now time.Time, frame []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cut || l.is != (Behaviour{}) {
		l.disturbed++
	}
	if l.cut || l.random.Float64() < l.is.Loss {
		return
	}
	frame = slices.Clone(frame)
	if l.random.Float64() < l.is.Duplicate {
		_, _ = l.to.Write(frame)
	}
	if l.random.Float64() < l.is.Reorder {
		time.AfterFunc(l.is.Delay+reorderDelay, func() { _, _ = l.to.Write(frame) })
		return
	}
	due := now
	if rate := l.is.BytesPerSecond; rate > 0 {
		if l.free.Before(now) {
			l.free = now
		}
		if l.free.Sub(now) > lineBacklog {
			return
		}
		l.free = l.free.Add(time.Duration(len(frame)) * time.Second / time.Duration(rate))
		due = l.free
	}
	select {
	case l.frames <- underway{due.Add(l.latency + l.is.Delay), frame}:
	default: // too many are under way
	}
}

// carry delivers frames, each when it is due.
func (l *line) carry() {
	for f := range l.frames {
		if wait := time.Until(f.due); wait > 0 {
			<-time.After(wait)
		}
		_, _ = l.to.Write(f.frame) // fails while the interface is down
	}
}

// change changes one direction.
func (w *Wires) change(from, to *Node, how func(*line)) {
	l := w.lines[direction{from.Name, to.Name}]
	l.mu.Lock()
	defer l.mu.Unlock()
	how(l)
}

// Cut drops all frames from one node to another.
func (w *Wires) Cut(from, to *Node) { w.change(from, to, func(l *line) { l.cut = true }) }

// CutBoth drops all frames between two nodes.
func (w *Wires) CutBoth(a, b *Node) {
	w.Cut(a, b)
	w.Cut(b, a)
}

// Shape sets the loss, delay and bandwidth from one node to another.
func (w *Wires) Shape(from, to *Node, as Behaviour) { w.change(from, to, func(l *line) { l.is = as }) }

// SetLatency delays the frames on all lines. It is no fault, so Heal keeps it.
func (w *Wires) SetLatency(latency time.Duration) {
	for _, l := range w.lines {
		l.mu.Lock()
		l.latency = latency
		l.mu.Unlock()
	}
}

// Disturbed counts the frames that have met a cut or a Behaviour.
func (w *Wires) Disturbed() (frames int) {
	for _, l := range w.lines {
		l.mu.Lock()
		frames += l.disturbed
		l.mu.Unlock()
	}
	return frames
}

// Unplug takes a node's interface down. Unlike with Cut, the node's kernel reports errors.
func (w *Wires) Unplug(n *Node) { w.link(n, "down") }

func (w *Wires) link(n *Node, state string) {
	w.t.Helper()
	for _, ns := range w.nodes {
		if ns.node != n.Name {
			continue
		}
		if err := ip("-n", ns.name, "link", "set", plugName, state); err != nil {
			w.t.Fatal(err)
		}
		ns.out = state == "down"
		if !ns.out {
			if err := ns.addNeighbors(w.nodes); err != nil {
				w.t.Fatal(err)
			}
		}
	}
}

// Heal removes all cuts and shaping, and brings every interface up.
func (w *Wires) Heal() {
	w.t.Helper()
	for _, l := range w.lines {
		l.mu.Lock()
		l.cut = false
		l.is = Behaviour{}
		l.mu.Unlock()
	}
	for _, ns := range w.nodes {
		if ns.out {
			w.link(&Node{Name: ns.node}, "up")
		}
	}
}
