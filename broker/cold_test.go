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
