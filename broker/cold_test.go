package broker_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// A connection replays a stream from a disk that stalls. It still gets its confirms, and all
// messages once the disk answers.
func TestReplay_delaysNoConfirm(t *testing.T) {
	t.Parallel()
	const old = 30 // three times the store's cache
	body := strings.Repeat("x", 100_000)
	start := func(t *testing.T) (h *server, p *peer, resume func()) {
		disk := vfstest.NewCold(vfstest.NewMem())
		h = serveReal(t, disk, "data", nil)
		p = h.open(t)
		p.create("s")
		p.declare(1, "", "s")
		for id := range uint64(old) {
			p.publish(1, id, body)
			p.wantConfirms(1, id, 1)
		}
		disk.Empty()
		resume = disk.Stall()
		t.Cleanup(resume)
		return h, p, resume
	}
	inTime(t, "stream protocol", func(t *testing.T) {
		_, p, resume := start(t)
		p.subscribe(1, "s", wire.OffsetSpec{Type: wire.OffsetFirst}, old+1)
		p.wantSilence()
		p.publish(1, old, "live")
		p.wantConfirms(1, old, 1)
		resume()
		for offset := range uint64(old + 1) {
			if d := p.wantDeliver(); d.first != offset {
				t.Fatalf("got offset %d, want %d", d.first, offset)
			}
		}
	})
	inTime(t, "AMQP", func(t *testing.T) {
		h, _, resume := start(t)
		p := h.openAMQP(t).confirming()
		p.consume("s", "", old+1, "x-stream-offset", "first")
		synctest.Wait()
		p.publish("s", "live")
		p.wantAcks(1)
		resume()
		for offset := range old + 1 {
			if m := p.delivery(); int(m.offset) != offset {
				t.Fatalf("got offset %d, want %d", m.offset, offset)
			}
		}
	})
	// A consumer that rests inside a chunk drops it, and must find it again.
	inTime(t, "AMQP after a pause", func(t *testing.T) {
		disk := vfstest.NewCold(vfstest.NewMem())
		p := filled(t, serveReal(t, disk, "data", nil))
		p.consume("s", "", 1, "x-stream-offset", "first")
		first := p.delivery()
		for i := range uint64(old) {
			p.publish("s", body)
			p.wantAcks(6 + i)
		}
		time.Sleep(5 * time.Second)
		disk.Empty()
		resume := disk.Stall()
		defer resume()
		p.send(1, &amqp091.BasicAck{DeliveryTag: first.tag})
		synctest.Wait()
		p.publish("s", "live")
		p.wantAcks(6 + old)
		resume()
		p.wantDeliveries("1:b")
	})
}

// A consumer's position must be searched on a disk that stalls. Its connection still gets its confirms.
func TestSearch_delaysNoConfirm(t *testing.T) {
	t.Parallel()
	const old = 30 // three times the store's cache
	stall := func(t *testing.T, disk *vfstest.Cold) (resume func()) {
		disk.Empty()
		resume = disk.Stall()
		t.Cleanup(resume)
		return resume
	}
	wantConfirm := func(p *peer, stream string) {
		synctest.Wait()
		p.declare(9, "", stream)
		p.publish(9, 1, "live")
		p.wantConfirms(9, 1, 1)
	}
	inTime(t, "the local replica becomes its source", func(t *testing.T) {
		m := newMesh(t, nil, fourNodes...)
		m.append(old, 100_000)
		m.behind("n2")
		p := m.nodes["n2"].open(t)
		p.subscribe(0, "s", first, 1)
		p.wantDeliver()
		resume := stall(t, m.nodes["n2"].cold)
		m.behind()
		m.nodes["n2"].wantSource("n2")
		p.send(&wire.Credit{Credit: 1})
		wantConfirm(p, "s")
		resume()
		if d := p.wantDeliver(); d.first != 1 {
			t.Errorf("got offset %d, want 1", d.first)
		}
	})
	inTime(t, "the local replica reaches its start", func(t *testing.T) {
		m := newMesh(t, nil, fourNodes...)
		m.append(old, 100_000, "n2")
		p := m.nodes["n2"].open(t)
		p.subscribe(0, "s", wire.FromOffset(2), 1)
		a := m.nodes["n2"].openAMQP(t).confirming()
		a.consume("s", "", 1, "x-stream-offset", 2)
		p.wantSilence()
		m.storeIn(m.replica("n2"), 0)
		resume := stall(t, m.nodes["n2"].cold)
		m.replica("n2").commit()
		wantConfirm(p, "s")
		a.publish("s", "live")
		a.wantAcks(1)
		resume()
		if d, got := p.wantDeliver(), a.delivery(); d.first != 2 || got.offset != 2 {
			t.Errorf("got the offsets %d and %d, want 2", d.first, got.offset)
		}
	})
	inTime(t, "its delivery names the last chunk", func(t *testing.T) {
		disk := vfstest.NewCold(vfstest.NewMem())
		p := serveReal(t, disk, "data", nil).open(t)
		for publisher, stream := range []string{"s", "newer"} {
			p.create(stream)
			p.declare(uint8(publisher), "", stream)
			for id := range uint64(old) {
				p.publish(uint8(publisher), id, strings.Repeat("x", 100_000))
				p.wantConfirms(uint8(publisher), id, 1)
			}
		}
		disk.Empty()
		p.subscribe(0, "s", first, 1)
		p.wantDeliver() // the next chunk is in the page cache now
		resume := disk.Stall()
		defer resume()
		p.ask(&wire.ExchangeCommandVersions{Correlation: p.next(), Versions: wire.CommandVersionsOf(
			wire.CommandVersion{Key: wire.KeyDeliver, Min: 1, Max: 2},
		)})
		p.send(&wire.Credit{Credit: 1})
		wantConfirm(p, "newer")
		resume()
		if d := p.wantDeliver(); d.first != 1 || d.commit != old-1 {
			t.Errorf("chunk %d names %d as the last, want 1 and %d", d.first, d.commit, old-1)
		}
	})
}

// Two consumers of a connection wait for a time. Their searches wake each other, and must still end.
func TestSearch_restsUntilTheNextCommit(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(3, 8)
		m.cut("n2", "n1", "n3")
		p := m.nodes["n2"].open(t)
		for id := range uint8(2) {
			p.subscribe(id, "s", wire.OffsetSpec{Type: wire.OffsetTimestamp, Timestamp: 1001 + 6}, 1)
		}
		for range 3 {
			p.wantSilence()
			m.append(1, 8)
		}
		m.append(1, 8)
		if a, b := p.wantDeliver(), p.wantDeliver(); a.first != 6 || b.first != 6 {
			t.Errorf("got the offsets %d and %d, want 6", a.first, b.first)
		}
	})
}
