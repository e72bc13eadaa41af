package node

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/node/config"
)

func TestListen_onlyKafkaHasFullSegments(t *testing.T) {
	c := config.Dev()
	c.StreamAddr = "127.0.0.1:0"
	c.KafkaAddr = "127.0.0.1:0"
	c.HTTPAddr = "127.0.0.1:0"
	c.ManagementAddr = ""
	l, err := takePorts(new(systemSockets), c)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if stream, kafka := segmentBytesOf(t, l.Stream[0]), segmentBytesOf(t, l.Kafka[0]); stream > segmentBytesMax || kafka <= segmentBytesMax {
		t.Errorf("a segment has %d bytes on the stream port, and %d on Kafka's", stream, kafka)
	}
}

// segmentBytesOf returns the size of the segments that a client may send.
func segmentBytesOf(t *testing.T, port ReservedPort) (bytes int) {
	listener, err := port.Listen()
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.DialTCP("tcp", nil, port.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, _ := conn.SyscallConn()
	_ = raw.Control(func(fd uintptr) { bytes, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}
