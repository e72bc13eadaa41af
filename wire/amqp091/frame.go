package amqp091

import (
	"encoding/binary"
	"errors"
)

// ProtocolHeader is what a client sends first. A server answers any other header with it.
const ProtocolHeader = "AMQP\x00\x00\x09\x01"

// FrameType says what a frame holds.
type FrameType uint8

// The types of frames.
const (
	FrameMethod    FrameType = 1
	FrameHeader    FrameType = 2
	FrameBody      FrameType = 3
	FrameHeartbeat FrameType = 8
)

const (
	// HeadSize is the number of bytes before a frame's payload.
	HeadSize = 7
	// Overhead is what a frame takes beside its payload. A negotiated frame size includes it.
	Overhead = HeadSize + 1
	// FrameMaxFloor is the lowest frame size that may be negotiated.
	FrameMaxFloor = 4096

	frameEnd = 0xce
)

// The errors of the decoders.
var (
	ErrFrame         = errors.New("frame has an unknown type or no end marker")
	ErrMalformed     = errors.New("frame's fields are malformed")
	ErrUnknownMethod = errors.New("method is unknown")
)

// Frame is a decoded frame.
type Frame struct {
	Type    FrameType
	Channel uint16
	Payload []byte
}

// FrameSize returns the size of the whole frame that begins with head, which has HeadSize bytes.
func FrameSize(head []byte) uint64 { return uint64(binary.BigEndian.Uint32(head[3:])) + Overhead }

// DecodeFrame reads exactly one frame.
func DecodeFrame(b []byte) (Frame, error) {
	if len(b) < Overhead || FrameSize(b) != uint64(len(b)) || b[len(b)-1] != frameEnd {
		return Frame{}, ErrFrame
	}
	switch kind := FrameType(b[0]); kind {
	case FrameMethod, FrameHeader, FrameBody, FrameHeartbeat:
		return Frame{Type: kind, Channel: binary.BigEndian.Uint16(b[1:]), Payload: b[HeadSize : len(b)-1]}, nil
	}
	return Frame{}, ErrFrame
}

// AppendFrame appends a frame.
func AppendFrame(b []byte, kind FrameType, channel uint16, payload []byte) []byte {
	b, start := beginFrame(b, kind, channel)
	return endFrame(append(b, payload...), start)
}

// AppendBody appends the body of a message in frames of at most frameMax bytes.
func AppendBody(b []byte, channel uint16, body []byte, frameMax uint32) []byte {
	for len(body) > 0 {
		n := min(len(body), int(frameMax)-Overhead)
		b = AppendFrame(b, FrameBody, channel, body[:n])
		body = body[n:]
	}
	return b
}

// AppendBodyHead begins a body frame whose payload the caller sends without a copy. AppendFrameEnd follows that.
func AppendBodyHead(b []byte, channel uint16, size int) []byte {
	b, start := beginFrame(b, FrameBody, channel)
	return binary.BigEndian.AppendUint32(b[:start-4], uint32(size))
}

// AppendFrameEnd ends a frame that AppendBodyHead has begun.
func AppendFrameEnd(b []byte) []byte { return append(b, frameEnd) }

func beginFrame(b []byte, kind FrameType, channel uint16) (longer []byte, start int) {
	return append(b, byte(kind), byte(channel>>8), byte(channel), 0, 0, 0, 0), len(b) + HeadSize
}

func endFrame(b []byte, start int) []byte { return append(EndValue(b, start), frameEnd) }

func appendLong[S ~string | ~[]byte](b []byte, text S) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
}

// reader consumes a payload. After the first failure, every read returns zero.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) bytes(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.rest = nil
		r.failed = true
		return nil
	}
	taken := r.rest[:n:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *reader) number(width uint64) uint64 { return Value{Data: r.bytes(width)}.Bits() }
func (r *reader) short() []byte              { return r.bytes(r.number(1)) }
func (r *reader) long() []byte               { return r.bytes(r.number(4)) }
func (r *reader) done() bool                 { return !r.failed && len(r.rest) == 0 }

func (r *reader) table() Table {
	table := Table(r.long())
	r.failed = r.failed || !table.Valid()
	return table
}
