package harness

import (
	"cmp"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	// A connection has at most packetsInFlightMax packets on their way in each direction. That
	// allows 3 GB/s at a round trip of 40 ms.
	packetBytesMax     = 64 << 10
	packetsInFlightMax = 1024
	// rateSlice is how long one connection may occupy a limited link before the next has its turn.
	rateSlice = 5 * time.Millisecond
)

// Link gives connections a delay and a shared rate limit. Both may change at any time, and the zero
// value has neither. Unlike Wires, it needs no root, and it also works in virtual time.
type Link struct {
	oneWay, bytesPerSecond atomic.Int64
	toServer, toClient     linkDirection
}

// SetRoundTrip delays each direction by half of d.
func (l *Link) SetRoundTrip(d time.Duration) { l.oneWay.Store(int64(d / 2)) }

// SetRate limits what all connections together carry in each direction. Zero means no limit.
func (l *Link) SetRate(bytesPerSecond int64) { l.bytesPerSecond.Store(bytesPerSecond) }

// Carried returns the bytes that have entered the link.
func (l *Link) Carried() (toServer, toClient int64) {
	return l.toServer.carried.Load(), l.toClient.carried.Load()
}

// Proxy returns a loopback address that leads to target over the link. Its large TCP segments stall the
// official Go client, which needs StartBalancer.
func (l *Link) Proxy(t testing.TB, target string) (addr string) {
	t.Helper()
	return "localhost:" + strconv.Itoa(l.balancer(t, net.ListenConfig{}, plainTargets(func() []string { return []string{target} })))
}

// Join copies between two connections until either ends, and closes both.
func (l *Link) Join(client, server net.Conn) {
	pump := func(from net.Conn, to io.WriteCloser) {
		defer to.Close()
		// The wrapper hides WriteTo, which would use a smaller buffer.
		_, _ = io.CopyBuffer(to, struct{ io.Reader }{from}, make([]byte, packetBytesMax)) // ends with either side
	}
	go pump(client, l.writer(server, &l.toServer))
	pump(server, l.writer(client, &l.toClient))
}

// linkDirection is the capacity that all connections share in one direction.
type linkDirection struct {
	carried atomic.Int64

	mu        sync.Mutex
	busyUntil time.Time
}

// occupy waits until the link has had d of time for the caller.
func (c *linkDirection) occupy(d time.Duration) {
	c.mu.Lock()
	// A sender that woke up late makes up for it, so the timers' error does not lower the rate.
	if earliest := time.Now().Add(-rateSlice); c.busyUntil.Before(earliest) {
		c.busyUntil = earliest
	}
	c.busyUntil = c.busyUntil.Add(d)
	until := c.busyUntil
	c.mu.Unlock()
	time.Sleep(time.Until(until))
}

type packet struct {
	due  time.Time
	data []byte // nil closes the connection
}

// packetBuffers recycles large packets, which would otherwise keep the garbage collector busy.
var packetBuffers = sync.Pool{New: func() any { return new([packetBytesMax]byte) }}

func copyPacket(data []byte) []byte {
	if len(data) < packetBytesMax/8 {
		return append([]byte(nil), data...)
	}
	return append(packetBuffers.Get().(*[packetBytesMax]byte)[:0], data...)
}

// linkWriter is one direction of one connection. One goroutine uses it.
type linkWriter struct {
	link      *Link
	direction *linkDirection
	to        net.Conn
	// inFlight is nil until the first delay. Until then a slow receiver blocks the sender directly.
	inFlight chan packet
	failed   atomic.Bool
}

func (l *Link) writer(to net.Conn, direction *linkDirection) *linkWriter {
	return &linkWriter{link: l, direction: direction, to: to}
}

func (w *linkWriter) Write(data []byte) (written int, err error) {
	for written < len(data) && err == nil {
		size := min(len(data)-written, packetBytesMax)
		if rate := w.link.bytesPerSecond.Load(); rate > 0 {
			size = min(size, cmp.Or(int(rate/int64(time.Second/rateSlice)), 1))
			w.direction.occupy(time.Duration(size) * time.Second / time.Duration(rate))
		}
		w.direction.carried.Add(int64(size))
		err = w.send(data[written : written+size])
		written += size
	}
	return written, err
}

func (w *linkWriter) delay() time.Duration { return time.Duration(w.link.oneWay.Load()) }

func (w *linkWriter) send(data []byte) error {
	if w.inFlight == nil {
		if w.delay() == 0 {
			_, err := w.to.Write(data)
			return err
		}
		w.inFlight = make(chan packet, packetsInFlightMax)
		go w.deliver()
	}
	if w.failed.Load() {
		return net.ErrClosed
	}
	w.inFlight <- packet{due: time.Now().Add(w.delay()), data: copyPacket(data)}
	return nil
}

// Close closes the connection after the data in flight has arrived.
func (w *linkWriter) Close() error {
	if w.inFlight == nil {
		return w.to.Close()
	}
	w.inFlight <- packet{due: time.Now().Add(w.delay())}
	return nil
}

func (w *linkWriter) deliver() {
	defer w.to.Close()
	for p := range w.inFlight {
		time.Sleep(time.Until(p.due))
		if p.data == nil {
			return
		}
		if _, err := w.to.Write(p.data); err != nil {
			w.failed.Store(true)
		}
		if cap(p.data) == packetBytesMax {
			packetBuffers.Put((*[packetBytesMax]byte)(p.data[:packetBytesMax]))
		}
	}
}
