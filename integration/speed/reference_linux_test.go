package speed

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// The reference is the least that a durable broker must do. It receives messages over loopback,
// copies them into a chunk, computes its checksum, sends it to the followers, appends it, calls
// fdatasync and confirms. Another machine changes the price of each part, but for both brokers alike.
//
// It uses none of the product's code, which could slow both down. Any change here needs new baselines.

const (
	keyPublish   = 2
	keyConfirm   = 3
	keySubscribe = 7
	keyDeliver   = 8

	// These are positions in a frame, which starts with its length, key and version.
	keyAt     = 4
	countAt   = 9 // of Publish and PublishConfirm
	entriesAt = 13
	recordsAt = 13 // of Deliver
	crcAt     = 41
	dataAt    = 57
)

var be = binary.BigEndian

// A frameReader reads frames from a connection.
type frameReader struct {
	in    *bufio.Reader
	frame []byte
}

func newFrameReader(conn net.Conn) *frameReader {
	return &frameReader{in: bufio.NewReaderSize(conn, 64<<10)}
}

// next returns a frame that is valid until the next call.
func (r *frameReader) next() (key uint16, frame []byte, err error) {
	head, err := r.in.Peek(4)
	if err != nil {
		return 0, nil, err
	}
	length := 4 + int(be.Uint32(head))
	r.frame = slices.Grow(r.frame[:0], length)[:length]
	_, err = io.ReadFull(r.in, r.frame)
	return be.Uint16(r.frame[keyAt:]), r.frame, err
}

// seal fills in the length and the key of a frame.
func seal(frame []byte, key uint16) []byte {
	be.PutUint32(frame, uint32(len(frame)-4))
	be.PutUint16(frame[keyAt:], key)
	return frame
}

// serveReference is the child process. It prints its address, and makes a stream of each connection.
func serveReference(dir string, chunkMessages int, followers []string) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr())
	for {
		s := &referenceStream{
			conn: must(listener.Accept()), file: must(os.CreateTemp(dir, "")), chunkMessages: chunkMessages,
			chunk: make([]byte, dataAt), confirm: make([]byte, entriesAt),
		}
		for _, addr := range followers {
			s.followers = append(s.followers, must(net.Dial("tcp", addr)))
		}
		go s.serve()
	}
}

// must ends the child process after an error.
func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal("reference broker: ", err)
	}
	return value
}

type referenceStream struct {
	conn           net.Conn
	followers      []net.Conn
	file           *os.File
	chunkMessages  int
	chunk, confirm []byte // frames under construction
	lengths        []int  // of the chunks in the file
}

func (s *referenceStream) serve() {
	frames := newFrameReader(s.conn)
	for {
		key, frame, err := frames.next()
		switch {
		case err != nil:
			return
		case key == keyPublish:
			s.publish(frame[entriesAt:])
		case key == keyDeliver:
			s.follow(frame)
		case key == keySubscribe:
			s.deliver()
		}
	}
}

func (s *referenceStream) publish(entries []byte) {
	for len(entries) > 0 { // each has an id, a length and a body
		end := 12 + be.Uint32(entries[8:])
		s.confirm = append(s.confirm, entries[:8]...)
		s.chunk = append(s.chunk, entries[8:end]...)
		entries = entries[end:]
	}
	messages := len(s.confirm[entriesAt:]) / 8
	if messages < s.chunkMessages {
		return
	}
	be.PutUint32(s.chunk[recordsAt:], uint32(messages))
	be.PutUint32(s.chunk[crcAt:], crc32.ChecksumIEEE(s.chunk[dataAt:]))
	seal(s.chunk, keyDeliver)
	for _, follower := range s.followers {
		must(follower.Write(s.chunk))
	}
	s.store(s.chunk)
	for _, follower := range s.followers {
		must(follower.Read(make([]byte, 1)))
	}
	be.PutUint32(s.confirm[countAt:], uint32(messages))
	must(s.conn.Write(seal(s.confirm, keyConfirm)))
	s.chunk = s.chunk[:dataAt]
	s.confirm = s.confirm[:entriesAt]
}

func verify(chunk []byte) {
	if crc32.ChecksumIEEE(chunk[dataAt:]) != be.Uint32(chunk[crcAt:]) {
		log.Fatal("reference broker: wrong checksum")
	}
}

func (s *referenceStream) follow(chunk []byte) {
	verify(chunk)
	s.store(chunk)
	must(s.conn.Write([]byte{1}))
}

func (s *referenceStream) store(chunk []byte) {
	s.lengths = append(s.lengths, must(s.file.Write(chunk)))
	must(0, unix.Fdatasync(int(s.file.Fd())))
}

// deliver sends large chunks with sendfile, and reads and verifies small ones, as Millrace does.
func (s *referenceStream) deliver() {
	buffer := make([]byte, 64<<10)
	must(s.file.Seek(0, io.SeekStart))
	for _, length := range s.lengths {
		if length > len(buffer) {
			must(io.CopyN(s.conn, s.file, int64(length)))
			continue
		}
		must(io.ReadFull(s.file, buffer[:length]))
		verify(buffer[:length])
		must(s.conn.Write(buffer[:length]))
	}
}
