package client

import (
	"fmt"
	"math"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/compress"
)

// framer batches messages into Publish frames. All entries of a frame use the same command version.
type framer struct {
	publisher   uint8 // its id on the wire
	frameMax    int   // in bytes, without the size field
	messagesMax int
	// emit receives each finished frame and its number of entries. It returns a buffer for the
	// next frame.
	emit func(frame []byte, entries int) ([]byte, error)

	pack    compress.Packer
	frame   wire.PublishBuilder
	buf     []byte
	version uint16 // of the frame being built
	first   uint64 // first publishing id of that frame
	last    uint64 // last publishing id of that frame
}

// frameMaxOf is the largest frame that a broker takes.
func frameMaxOf(s *Server) int {
	if s.FrameMax == 0 {
		return math.MaxInt32
	}
	return int(s.FrameMax)
}

func (f *framer) add(id uint64, message []byte) error {
	if f.version != 1 || f.frame.Count() == 0 || f.frame.Size()+len(message)+12 > f.frameMax {
		if err := f.begin(1, 12+len(message)); err != nil {
			return err
		}
	}
	f.frame.Add(id, message)
	return f.added(id)
}

func (f *framer) addFiltered(id uint64, filter string, message []byte) error {
	if err := checkNames(filter); err != nil {
		return err
	}
	if err := f.begin(2, 14+len(filter)+len(message)); err != nil {
		return err
	}
	f.frame.AddFiltered(id, filter, message)
	return f.added(id)
}

func (f *framer) addSubBatch(id uint64, compression chunk.Compression, messages [][]byte) error {
	if len(messages) > math.MaxUint16 {
		return fmt.Errorf("sub-batch of %d messages: %w", len(messages), ErrTooLarge)
	}
	packed, size, err := f.pack.Pack(compression, messages)
	if err != nil {
		return err
	}
	if err := f.begin(1, 19+len(packed)); err != nil {
		return err
	}
	f.frame.AddSubBatch(id, uint8(compression), uint16(len(messages)), uint32(size), packed)
	return f.added(id)
}

// addEntry adds an entry of a decoded frame.
func (f *framer) addEntry(version uint16, e *wire.Entry) error {
	size := 8 + len(e.Raw)
	if version == 2 {
		size += 2 + len(e.Filter)
	}
	if err := f.begin(version, size); err != nil {
		return err
	}
	f.frame.AddEntry(e)
	return f.added(e.PublishingID)
}

// begin ensures that a frame of this version is open and has room for size bytes.
func (f *framer) begin(version uint16, size int) error {
	if size+wire.PublishOverhead-12 > f.frameMax {
		return fmt.Errorf("%w: entry of %d bytes in frames of %d", ErrTooLarge, size, f.frameMax)
	}
	if f.frame.Count() > 0 && (f.version != version || f.frame.Size()+size > f.frameMax) {
		if err := f.flush(); err != nil {
			return err
		}
	}
	if f.frame.Count() == 0 {
		f.version = version
		f.frame.Begin(f.buf[:0], version, f.publisher)
	}
	return nil
}

func (f *framer) added(id uint64) error {
	if f.frame.Count() == 1 {
		f.first = id
	}
	f.last = id
	if f.frame.Count() < f.messagesMax {
		return nil
	}
	return f.flush()
}

// flush hands over what was gathered, if there is anything.
func (f *framer) flush() (err error) {
	n := f.frame.Count()
	if n == 0 {
		return nil
	}
	frame := f.frame.End()
	f.frame = wire.PublishBuilder{}
	f.buf, err = f.emit(frame, n)
	return err
}
