package broker_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// In these tests, more clients than the memory can serve each stop reading inside another large delivery.

const stalledReaders = 6

// spooling is a node's memory for three large deliveries, and a spool.
type spooling struct {
	memory *admission.Budget
	spool  *socket.Spool
}

func newSpooling(t *testing.T) spooling {
	return spooling{memory: admission.NewBudget(smallBudget), spool: &socket.Spool{Dir: t.TempDir(), FilesMax: 100, Spare: func() int64 { return 1 << 30 }}}
}

func (s spooling) configure(c *broker.Config) {
	c.Memory = s.memory
	c.Spool = s.spool
}

func largeValue(offset int) string {
	return string(bytes.Repeat(fmt.Appendf(nil, "%09d,", offset), largeBytes/10))
}

// storePacked gives each reader a packed chunk with one large record.
func storePacked(r *fakeReplica) {
	for offset := range stalledReaders + 1 {
		r.store(packedtest.Content(0, 2000, packedtest.Entry(chunk.CompressionLZ4, packedtest.Record{Value: []byte(largeValue(offset))})))
	}
}

// A largeReader subscribes at an offset, and returns the function that reads that message.
type largeReader func(offset int) (read func() string)

func overStreamPort(t *testing.T, open func(testing.TB) *peer, properties ...string) largeReader {
	return func(offset int) func() string {
		p := open(t)
		p.subscribe(0, "s", wire.OffsetSpec{Type: wire.OffsetAt, Offset: uint64(offset)}, 1, properties...)
		return func() string {
			p.SetDeadline(peerDeadline())
			return p.wantDeliver().messages[0]
		}
	}
}

// stall wants one more reader to get its message at once. It returns the function that lets the others finish.
func (s spooling) stall(t *testing.T, subscribe largeReader) (finish func()) {
	var readers []func() string
	for offset := range stalledReaders {
		readers = append(readers, subscribe(offset))
	}
	time.Sleep(time.Second)
	began := time.Now()
	wantLarge(t, subscribe(stalledReaders)(), stalledReaders)
	if waited := time.Since(began); waited > 200*time.Millisecond {
		t.Errorf("a prompt reader has waited for %s", waited)
	}
	return func() {
		time.Sleep(30 * time.Second)
		if names, err := os.ReadDir(s.spool.Dir); len(names) > 0 || s.spool.Bytes() == 0 {
			t.Errorf("the spool has %d bytes, and the names %v (%v)", s.spool.Bytes(), names, err)
		}
		for offset, read := range readers {
			wantLarge(t, read(), offset)
		}
		wantWithin(t, s.memory)
		if s.spool.Bytes() > 0 {
			t.Errorf("the spool still has %d bytes", s.spool.Bytes())
		}
	}
}

func wantLarge(t *testing.T, message string, offset int) {
	t.Helper()
	if !strings.HasSuffix(message, largeValue(offset)) {
		t.Fatalf("V1: the message at offset %d is %.60q", offset, message)
	}
}

func TestSpool_stalledReadersDelayNobody(t *testing.T) {
	for name, reader := range map[string]func(*testing.T, *tlsServer) largeReader{
		"stream port": func(t *testing.T, h *tlsServer) largeReader { return overStreamPort(t, h.open) },
		"TLS": func(t *testing.T, h *tlsServer) largeReader {
			return overStreamPort(t, func(t testing.TB) *peer {
				p := h.secure(t)
				p.advance(5, "guest", "guest", &wire.Tune{})
				return p
			})
		},
		"expression": func(t *testing.T, h *tlsServer) largeReader {
			return overStreamPort(t, h.open, "filter.0", "x-sql:region IS NULL")
		},
		"AMQP": func(t *testing.T, h *tlsServer) largeReader {
			return func(offset int) func() string {
				p := h.openAMQP(t)
				p.consume("s", "", 1, "x-stream-offset", offset)
				return func() string { return p.delivery().body }
			}
		},
	} {
		inTime(t, name, func(t *testing.T) {
			s := newSpooling(t)
			h := serveTLS(t, s.configure, tls.NoClientCert)
			h.open(t).create("s")
			storePacked(h.replica(t, "s"))
			s.stall(t, reader(t, h))()
		})
	}
}

func TestSpool_onANodeWithoutAReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpooling(t)
		m := newMesh(t, func(c *broker.Config) {
			if c.NodeName == "n4" {
				s.configure(c)
			}
		}, "n1", "n2", "n3", "n4")
		for _, node := range []string{"n1", "n2", "n3"} {
			storePacked(m.replica(node))
		}
		s.stall(t, overStreamPort(t, m.nodes["n4"].open))()
	})
}

func TestSpool_aFrameOutlastsItsSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpooling(t)
		h, replica := serveStream(t, s.configure)
		storePacked(replica)
		finish := s.stall(t, overStreamPort(t, h.open))
		start := replica.log.LogStart()
		start.LSN = replica.log.Tail().LSN + 1
		start.Offset = replica.log.Next()
		if _, err := replica.log.Reset(start); err != nil {
			t.Fatal(err)
		}
		finish()
	})
}

// Readers that the spool refuses keep their memory, so the others wait until they read.
func TestSpool_keepsToItsLimits(t *testing.T) {
	for name, limit := range map[string]func(*socket.Spool){
		"files":       func(s *socket.Spool) { s.FilesMax = 1 },
		"disk space":  func(s *socket.Spool) { s.Spare = func() int64 { return 2*largeBytes - s.Bytes() } },
		"half a file": func(s *socket.Spool) { s.Spare = func() int64 { return largeBytes - s.Bytes() } },
		"no folder":   func(s *socket.Spool) { s.Dir += "/missing" },
	} {
		inTime(t, name, func(t *testing.T) {
			s := newSpooling(t)
			limit(s.spool)
			h, replica := serveStream(t, s.configure)
			storePacked(replica)
			subscribe := overStreamPort(t, h.open)
			var readers []func() string
			for offset := range stalledReaders {
				readers = append(readers, subscribe(offset))
				time.Sleep(200 * time.Millisecond)
			}
			if s.spool.Bytes() > largeBytes || s.memory.Waiting() == 0 {
				t.Errorf("the spool has %d bytes, and %d readers wait", s.spool.Bytes(), s.memory.Waiting())
			}
			for offset, read := range readers {
				wantLarge(t, read(), offset)
			}
		})
	}
}

func TestSpool_isUnusedWhileMemoryIsPlenty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpooling(t)
		h, replica := serveStream(t, s.configure)
		storePacked(replica)
		overStreamPort(t, h.open)(0)
		time.Sleep(time.Second)
		if s.spool.Bytes() > 0 {
			t.Errorf("the spool has %d bytes", s.spool.Bytes())
		}
	})
}

func TestSpool_isFreedWhenAReaderTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpooling(t)
		h, replica := serveStream(t, s.configure)
		storePacked(replica)
		s.stall(t, overStreamPort(t, h.open))
		time.Sleep(broker.Defaults().BlockedSocketTimeout + 10*time.Second)
		if s.spool.Bytes() > 0 || s.memory.Held() > 0 {
			t.Errorf("the spool has %d bytes, and the memory %d", s.spool.Bytes(), s.memory.Held())
		}
	})
}
