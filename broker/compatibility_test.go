package broker_test

import (
	"fmt"
	"net"
	"testing"

	"github.com/millrace/millrace/wire"
)

// writeCounter is a listener for one connection. It reports the size of each write.
type writeCounter struct {
	net.Listener
	sizes chan int
}

func (l writeCounter) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countedConn{conn, l.sizes}, err
}

type countedConn struct {
	net.Conn
	sizes chan int
}

func (c countedConn) Write(b []byte) (int, error) {
	c.sizes <- len(b)
	return c.Conn.Write(b)
}

// Some clients fail if the first Deliver or ConsumerUpdate comes with the answer to Subscribe.
func TestSubscribe_answerHasItsOwnWrite(t *testing.T) {
	h := serve(t, nil)
	listener := writeCounter{listen(t), make(chan int, 100)}
	go h.broker.Serve(listener)
	h.addr = listener.Addr().String()
	p := h.open(t)
	p.create("s")
	p.declare(1, "", "s")
	p.publish(1, 1, "a")
	p.wantConfirms(1, 1, 1)
	want := len(wire.Append(nil, &wire.Response{To: wire.KeySubscribe}))
	for id := range uint8(100) {
		for len(listener.sizes) > 0 {
			<-listener.sizes
		}
		if id < 50 {
			p.subscribe(id, "s", first, 1)
			p.wantDeliver()
		} else {
			p.subscribe(id, "s", first, 1, "single-active-consumer", "true", "name", fmt.Sprint(id))
			p.await(wire.KeyConsumerUpdate)
		}
		if got := <-listener.sizes; got != want {
			t.Fatalf("subscription %d: the answer of %d bytes left in a write of %d", id, want, got)
		}
	}
}
