package broker_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/wire"
)

const (
	farRoundTrip = 10 * time.Millisecond
	farChunk     = 60_000
)

// farReplay is a consumer on n4, whose only source is n2.
type farReplay struct {
	*peer
	mesh       *mesh
	next       int
	mostMemory int64
}

func startFarReplay(m *mesh, latency func(bytes int) time.Duration) *farReplay {
	m.cut("n4", "n1", "n3")
	m.locked(func() { m.latency = latency })
	r := &farReplay{peer: m.nodes["n4"].open(m.t), mesh: m}
	r.subscribe(0, "s", first, 10)
	return r
}

// read wants the next chunks in order, and returns how long they took.
func (r *farReplay) read(chunks int) time.Duration {
	r.mesh.t.Helper()
	begin := time.Now()
	for range chunks {
		r.SetDeadline(peerDeadline())
		if d := r.wantDeliver(); d.first != uint64(r.next) {
			r.mesh.t.Fatalf("got offset %d, want %d", d.first, r.next)
		}
		r.send(&wire.Credit{Credit: 1})
		r.next++
		r.mostMemory = max(r.mostMemory, r.mesh.nodes["n4"].broker.Stats().Relayed.Memory)
	}
	return time.Since(begin)
}

// jittery lets answers overtake each other.
func jittery(int) time.Duration { return farRoundTrip + rand.N(farRoundTrip/10) }

// A round trip moves megabytes, and no chunk crosses the link twice.
func TestRelayed_pipelinesReads(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(700, farChunk, "n1", "n3")
		r := startFarReplay(m, jittery)
		r.read(300)
		if trips := int(r.read(400) / farRoundTrip); trips > 8 {
			t.Errorf("24 MB took %d round trips", trips)
		}
		if got := m.nodes["n4"].broker.Stats().Relayed.WithinRack; got > 700*farChunk*101/100 {
			t.Errorf("fetched %d bytes of %d", got, 700*farChunk)
		}
	})
}

// Confirms share the link with the answers, so a thin link must not fill with them.
func TestRelayed_keepsAThinLinkShort(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(200, farChunk, "n1", "n3")
		var free time.Time
		var longest time.Duration
		startFarReplay(m, func(bytes int) time.Duration { // 10 MB/s
			queued := max(time.Until(free), 0) + time.Duration(bytes)*100
			free = time.Now().Add(queued)
			longest = max(longest, queued)
			return farRoundTrip + queued
		}).read(200)
		m.locked(func() {
			if longest > 130*time.Millisecond {
				t.Errorf("an answer was queued for %v", longest)
			}
		})
	})
}

// Whatever interrupts a pipeline, the consumer gets each chunk once and the memory comes back.
func TestRelayed_pipelineIsInterrupted(t *testing.T) {
	t.Parallel()
	briefly := func(m *mesh, fault *bool) {
		m.locked(func() { *fault = true })
		time.AfterFunc(2*farRoundTrip, func() { m.locked(func() { *fault = false }) })
	}
	const limit = 16 << 20
	for name, fault := range map[string]func(*mesh){
		"lost reads":     func(m *mesh) { briefly(m, &m.nodes["n2"].silent) },
		"damaged chunks": func(m *mesh) { briefly(m, &m.nodes["n2"].garbles) },
		"a broken link":  func(m *mesh) { m.cut("n2", "n4"); m.heal() },
		"another reader": func(m *mesh) { m.nodes["n4"].open(m.t).subscribe(0, "s", wire.FromOffset(121), 3) },
	} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, func(c *broker.Config) { c.RelayMemory = limit }, func(t *testing.T, m *mesh) {
				m.append(200, farChunk, "n1", "n3")
				m.append(1, 2<<20, "n1", "n3") // fits no read
				m.append(100, farChunk, "n1", "n3")
				r := startFarReplay(m, jittery)
				r.read(60)
				fault(m)
				r.read(241)
				time.Sleep(20 * time.Second) // the return to the first source uses the last block once more
				if held := m.nodes["n4"].broker.Stats().Relayed.Memory; held > 0 || r.mostMemory > limit {
					t.Errorf("the relay held up to %d bytes, and %d stay", r.mostMemory, held)
				}
			})
		})
	}
}
