package wire

import (
	"cmp"
	"encoding/binary"
)

// The limits of a frame's size, in bytes, without the size bytes themselves.
const (
	// FrameMaxBeforeOpen holds until Open has succeeded.
	FrameMaxBeforeOpen = 8 << 10
	// FrameMaxDefault is what a server proposes.
	FrameMaxDefault = 1 << 20
	// FrameMaxCeiling applies where 0, "no limit", was negotiated.
	FrameMaxCeiling = 16 << 20
)

const (
	spaceFirst = 4 << 10   // the first buffer
	spaceReads = 256 << 10 // buffers grow up to this by reads that fill them
	// readsPerLimit keeps the buffer small while the limit is.
	readsPerLimit = 2
	spaceIdle     = 64 << 10 // an empty buffer above this is given back in time
	// underusedReads is how many reads in a row may use less than a quarter of a large
	// buffer before it is released.
	underusedReads = 64
)

// Splitter splits a stream of bytes into frames. Its owner reads into Space,
// says so by Received, and takes frames by Next until there is none:
//
//	n, err := conn.Read(s.Space())
//	s.Received(n)
//	for payload, err := s.Next(); payload != nil || err != nil; … { … }
//
// The buffer grows with the bytes that came, never with the size that a frame
// declares: it doubles only when it is full. A size above the limit fails as
// soon as the four size bytes are there.
type Splitter struct {
	// Frugal lets the buffer grow only for a frame that does not fit.
	Frugal bool

	buf []byte
	// Invariant: 0 <= start <= end <= len(buf); buf[start:end] is not yet taken.
	start, end int
	limit      uint32
	underused  int // reads in a row that used less than a quarter
}

// NewSplitter returns a Splitter with a limit as SetLimit takes it.
func NewSplitter(limit uint32) *Splitter {
	s := new(Splitter)
	s.SetLimit(limit)
	return s
}

// SetLimit sets the largest size of the frames that Next has not yet given,
// without the size bytes. 0 means FrameMaxCeiling. Servers clamp what they
// negotiate to that; clients may have to take more, since a broker may deliver
// larger chunks.
func (s *Splitter) SetLimit(limit uint32) {
	s.limit = cmp.Or(limit, FrameMaxCeiling)
}

// Space returns where to read to, never empty. It makes the frames that Next
// gave invalid.
func (s *Splitter) Space() []byte {
	if s.start == s.end {
		s.start = 0
		s.end = 0
		s.giveBack()
	}
	if len(s.buf) == 0 {
		s.buf = make([]byte, spaceFirst)
	}
	if s.end == len(s.buf) {
		s.ensureSpace()
	}
	return s.buf[s.end:]
}

// Received says that n bytes were read into Space.
func (s *Splitter) Received(n int) {
	filled := n == len(s.buf)-s.end
	s.end += n
	if s.end-s.start < len(s.buf)/4 {
		s.underused++
	} else {
		s.underused = 0
	}
	// More is waiting than fits: larger reads mean fewer of them.
	if filled && !s.Frugal && len(s.buf) < min(spaceReads, readsPerLimit*int(s.limit)) {
		s.resize(2 * len(s.buf))
	}
}

// Next returns the payload of the next whole frame, nil if there is none yet.
// The payload is at least HeaderSize long and valid until Space is called. The
// error is ErrFrameTooLarge or ErrFrameTooSmall, and later calls repeat it.
func (s *Splitter) Next() ([]byte, error) {
	payload, err := s.peek()
	if payload != nil {
		s.start += SizeSize + len(payload)
	}
	return payload, err
}

// peek is like Next, but leaves the frame in the buffer.
func (s *Splitter) peek() ([]byte, error) {
	have := s.buf[s.start:s.end]
	if len(have) < SizeSize {
		return nil, nil
	}
	size := binary.BigEndian.Uint32(have)
	switch {
	case size > s.limit:
		return nil, ErrFrameTooLarge
	case size < HeaderSize:
		return nil, ErrFrameTooSmall
	}
	end := SizeSize + int(size)
	if len(have) < end {
		return nil, nil
	}
	return have[SizeSize:end:end], nil
}

// Buffered is the number of bytes received and not yet given: after Next had
// no frame, those of a frame that is not complete.
func (s *Splitter) Buffered() int { return s.end - s.start }

// Held returns the bytes that Buffered counts, valid until Space is called.
func (s *Splitter) Held() []byte { return s.buf[s.start:s.end] }

// Skip takes n of the held bytes. With Held, it serves a protocol that has other frames.
func (s *Splitter) Skip(n int) { s.start += n }

// Size is how much memory the buffer takes.
func (s *Splitter) Size() int { return len(s.buf) }

// Detach takes the buffer from a Splitter that holds no bytes, so that its owner
// can wait for some without memory; nil if it holds any, or has no buffer.
func (s *Splitter) Detach() []byte {
	if s.start < s.end {
		return nil
	}
	buf := s.buf
	s.buf = nil
	s.start = 0
	s.end = 0
	return buf
}

// Attach gives a Splitter without a buffer one to use; it may grow out of it.
func (s *Splitter) Attach(buf []byte) {
	if s.buf == nil {
		s.buf = buf[:cap(buf)]
	}
}

// ensureSpace frees space in a full buffer, and keeps the bytes that are still needed.
func (s *Splitter) ensureSpace() {
	if s.start >= len(s.buf)/4 {
		s.end = copy(s.buf, s.buf[s.start:s.end])
		s.start = 0
		return
	}
	s.resize(2 * len(s.buf))
}

func (s *Splitter) resize(size int) { s.Move(make([]byte, size)) }

// Move replaces the buffer by another, which must be large enough for the held bytes.
func (s *Splitter) Move(buf []byte) {
	s.end = copy(buf, s.buf[s.start:s.end])
	s.start = 0
	s.buf = buf
}

// giveBack drops an empty buffer that has been far too large for a while.
func (s *Splitter) giveBack() {
	if len(s.buf) > spaceIdle && s.underused >= underusedReads {
		s.buf = nil
		s.underused = 0
	}
}
