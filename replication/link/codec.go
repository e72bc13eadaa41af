package link

import (
	"encoding/binary"
	"fmt"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// A frame is a length, fields and a payload. The fields include the payload's length.
//
//	 0        4    5    6        14       22        30
//	+--------+----+----+--------+--------+---------+--- - - -+- - - - -+
//	| length |kind|flag| stream | epoch  | session | kind's  | payload |
//	+--------+----+----+--------+--------+---------+--- - - -+- - - - -+
//	         |<------------- length bytes ------------------>|
//
// appendFrame appends the length and fields of f. It returns ErrTooLarge if a compacted range or the
// payload exceeds its bound.
func appendFrame(dst []byte, f *Frame) ([]byte, error) {
	be := binary.BigEndian
	m := &f.Message
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, wireKinds[m.Kind], frameFlags(m))
	dst = be.AppendUint64(dst, uint64(f.Stream))
	dst = be.AppendUint64(dst, uint64(m.Epoch))
	dst = be.AppendUint64(dst, uint64(m.Session))
	switch m.Kind {
	case protocol.MsgHello:
		dst = be.AppendUint64(dst, uint64(m.Config))
	case protocol.MsgFound:
		dst = appendTail(dst, m.Tail)
		dst = appendStart(dst, &m.Start)
	case protocol.MsgChunk:
		dst = be.AppendUint64(dst, uint64(m.Commit))
		dst = be.AppendUint32(dst, uint32(len(f.Head)))
		dst = be.AppendUint32(dst, uint32(len(f.Data)))
		if m.First {
			dst = appendTail(dst, m.Tail)
		}
		if m.Compacted != nil {
			dst = appendCompactedRange(dst, m.Compacted)
		}
	case protocol.MsgPending:
		dst = be.AppendUint64(dst, m.ID)
		dst = be.AppendUint32(dst, uint32(len(f.Pending)))
	case protocol.MsgCommit:
		dst = be.AppendUint64(dst, uint64(m.Commit))
		dst = be.AppendUint64(dst, uint64(m.Start.LSN))
	case protocol.MsgCheck, protocol.MsgChecked:
		dst = be.AppendUint64(dst, m.ID)
	case protocol.MsgWelcome:
		dst = be.AppendUint64(dst, uint64(m.Run))
		dst = be.AppendUint64(dst, uint64(m.Registration))
	case protocol.MsgFind:
		dst = appendTail(dst, m.Tail)
	case protocol.MsgJoined, protocol.MsgAck:
		dst = be.AppendUint64(dst, uint64(m.LSN))
	case protocol.MsgRefuse:
		dst = be.AppendUint64(dst, uint64(m.Promised))
		dst = append(dst, byte(m.Reason))
	default:
		panic(fmt.Sprintf("link: no such message: %d", m.Kind))
	}
	if err := checkLengths(f, len(dst)-start-lengthBytes); err != nil {
		return dst[:start], err
	}
	be.PutUint32(dst[start:], uint32(len(dst)-start-lengthBytes))
	return dst, nil
}

func frameFlags(m *protocol.Message) (flags byte) {
	may := flagsOf[wireKinds[m.Kind]]
	if m.First {
		flags |= flagFirst & may
	}
	if m.NonVoting {
		flags |= flagNonVoting & may
	}
	if m.Compacted != nil {
		flags |= flagCompacted & may
	}
	if m.NoReaders {
		flags |= flagNoReaders & may
	}
	return flags
}

func checkLengths(f *Frame, fieldBytes int) error {
	switch {
	case fieldBytes > fieldsMax:
		return fmt.Errorf("fields of %d bytes: %w", fieldBytes, ErrTooLarge)
	case len(f.Head) > chunk.HeadLengthMax || len(f.Data) > chunk.DataLengthMax:
		return fmt.Errorf("chunk of %d and %d bytes: %w", len(f.Head), len(f.Data), ErrTooLarge)
	case len(f.Pending) > pendingMax:
		return fmt.Errorf("pending updates of %d bytes: %w", len(f.Pending), ErrTooLarge)
	}
	return nil
}

func appendTail(dst []byte, t chunk.Tail) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.Epoch))
	return binary.BigEndian.AppendUint64(dst, uint64(t.LSN))
}

func appendLine(dst []byte, l *protocol.EpochLine) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(l.Epoch))
	dst = binary.BigEndian.AppendUint64(dst, uint64(l.LSN))
	return binary.BigEndian.AppendUint64(dst, uint64(l.Offset))
}

func appendStart(dst []byte, s *protocol.LogStart) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(s.LSN))
	dst = binary.BigEndian.AppendUint64(dst, uint64(s.Offset))
	dst = appendLine(dst, &s.Line)
	return binary.BigEndian.AppendUint64(dst, uint64(s.Digest))
}

func appendCompactedRange(dst []byte, g *protocol.CompactedRange) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(g.Lines)))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(g.Segments)))
	for i := range g.Lines {
		dst = appendLine(dst, &g.Lines[i])
	}
	for _, s := range g.Segments {
		dst = binary.BigEndian.AppendUint64(dst, uint64(s.LSN))
		dst = append(dst, bit(s.Unit))
	}
	return dst
}

func bit(b bool) byte {
	if b {
		return 1
	}
	return 0
}

// payloadSizes are the lengths of the payload that follows a frame's fields.
type payloadSizes struct {
	head, data, pending int
}

// decodeFrame checks and reads the fields of a protocol message into f. The caller reads
// the payload. Missing or extra bytes are an ErrFrame.
func decodeFrame(p []byte, f *Frame) (payloadSizes, error) {
	var b payloadSizes
	*f = Frame{}
	c := cursor{fields.NewReader(p)}
	kind := c.U8()
	flags := c.U8()
	m := &f.Message
	m.Kind = messageKinds[kind]
	if m.Kind == 0 || flags&^flagsOf[kind] != 0 {
		return b, fmt.Errorf("kind %#02x with flags %#02x: %w", kind, flags, ErrFrame)
	}
	m.First = flags&flagFirst != 0
	m.NonVoting = flags&flagNonVoting != 0
	m.NoReaders = flags&flagNoReaders != 0
	f.Stream = chunk.Incarnation(c.U64())
	m.Epoch = chunk.Epoch(c.U64())
	m.Session = protocol.SessionID(c.U64())
	switch m.Kind {
	case protocol.MsgHello:
		m.Stream = f.Stream
		m.Config = protocol.ConfigVersion(c.U64())
	case protocol.MsgFound:
		m.Tail = c.tail()
		m.Start = c.start()
	case protocol.MsgChunk:
		m.Commit = chunk.LSN(c.U64())
		b.head = c.length(chunk.HeadLengthMax)
		b.data = c.length(chunk.DataLengthMax)
		c.Require(b.head >= chunk.HeadLengthMin)
		if m.First {
			m.Tail = c.tail()
		}
		if flags&flagCompacted != 0 {
			m.Compacted = c.compactedRange()
		}
	case protocol.MsgPending:
		m.ID = c.U64()
		b.pending = c.length(pendingMax)
	case protocol.MsgCommit:
		m.Commit = chunk.LSN(c.U64())
		m.Start.LSN = chunk.LSN(c.U64())
	case protocol.MsgCheck, protocol.MsgChecked:
		m.ID = c.U64()
	case protocol.MsgWelcome:
		m.Run = protocol.RunID(c.U64())
		m.Registration = protocol.Registration(c.U64())
	case protocol.MsgFind:
		m.Tail = c.tail()
	case protocol.MsgJoined, protocol.MsgAck:
		m.LSN = chunk.LSN(c.U64())
	case protocol.MsgRefuse:
		m.Promised = chunk.Epoch(c.U64())
		m.Reason = protocol.Reason(c.U8())
		c.Require(m.Reason <= protocol.ReasonMissedTombstone)
	}
	if !c.Done() {
		return b, fmt.Errorf("%v of %d bytes: %w", m.Kind, len(p), ErrFrame)
	}
	return b, nil
}

// control is a frame of the link itself.
type control struct {
	kind    byte
	stream  chunk.Incarnation // credit
	bytes   uint32            // credit
	id      uint64            // request, response
	method  uint16            // request; in a response, the status
	timeout uint32            // request, in milliseconds
	body    int               // request, response: bytes that follow
}

// Frames of the link itself begin with length, kind and flags too:
//
//	heartbeat  –
//	credit     stream u64, bytes u32
//	request    id u64, method u16, milliseconds u32, body length u32
//	response   id u64, status u16, body length u32
func appendControl(dst []byte, c *control) []byte {
	be := binary.BigEndian
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, c.kind, 0)
	switch c.kind {
	case kindCredit:
		dst = be.AppendUint64(dst, uint64(c.stream))
		dst = be.AppendUint32(dst, c.bytes)
	case kindRequest, kindResponse:
		dst = be.AppendUint64(dst, c.id)
		dst = be.AppendUint16(dst, c.method)
		if c.kind == kindRequest {
			dst = be.AppendUint32(dst, c.timeout)
		}
		dst = be.AppendUint32(dst, uint32(c.body))
	}
	be.PutUint32(dst[start:], uint32(len(dst)-start-lengthBytes))
	return dst
}

func decodeControl(p []byte) (control, error) {
	c := cursor{fields.NewReader(p)}
	r := control{kind: c.U8()}
	c.Require(c.U8() == 0)
	switch r.kind {
	case kindHeartbeat:
	case kindCredit:
		r.stream = chunk.Incarnation(c.U64())
		r.bytes = c.U32()
		c.Require(r.bytes > 0)
	case kindRequest, kindResponse:
		r.id = c.U64()
		r.method = c.U16()
		if r.kind == kindRequest {
			r.timeout = c.U32()
			c.Require(r.timeout > 0)
		}
		r.body = c.length(bodyMax)
	default:
		c.Fail()
	}
	if !c.Done() {
		return r, fmt.Errorf("kind %#02x of %d bytes: %w", r.kind, len(p), ErrFrame)
	}
	return r, nil
}
