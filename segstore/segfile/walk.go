package segfile

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// walkWindow is how much a walker reads at once when it reads data too.
const walkWindow = 256 << 10

// headWindow is how much a walker reads at once when it skips data: enough for
// many small chunks, little to waste before a big one.
const headWindow = 64 << 10

// Walker steps through the chunks of a file, reading few and big pieces. Each chunk's head is checked by
// its CRC; data only if asked for. It does not check that the chunks continue each other.
type Walker struct {
	file io.ReaderAt
	inc  chunk.Incarnation
	// Position is where the next chunk starts, limit where the chunks end.
	Position, limit int64
	checksData      bool // read and check the data sections too

	window   []byte // bytes of the file from windowAt on
	windowAt int64
	buffer   []byte
}

// NewWalker returns a Walker over [from, limit). With data set, it verifies data sections
// too.
func NewWalker(file io.ReaderAt, inc chunk.Incarnation, from, limit int64, data bool) *Walker {
	return &Walker{file: file, inc: inc, Position: from, limit: limit, checksData: data}
}

// Reset is NewWalker for an existing Walker, and keeps its buffer.
func (w *Walker) Reset(file io.ReaderAt, inc chunk.Incarnation, from, limit int64, data bool) {
	*w = Walker{file: file, inc: inc, Position: from, limit: limit, checksData: data, buffer: w.buffer}
}

// Next returns the next chunk and where it starts; head and data alias the
// Walker's buffer and live until the next call. data is nil unless asked for.
//
// Errors: io.EOF at the limit; those of chunk.Verify; a read error that wraps
// ErrRead. After an error the walker stays where it was.
func (w *Walker) Next() (h chunk.Header, head, data []byte, at int64, err error) {
	at = w.Position
	if at >= w.limit {
		return h, nil, nil, at, io.EOF
	}
	b, err := w.need(chunk.StorageHeaderLength)
	if err != nil {
		return h, nil, nil, at, err
	}
	headLength, dataLength, err := chunk.Peek(b)
	if err != nil {
		return h, nil, nil, at, err
	}
	length := headLength
	if w.checksData {
		length += dataLength
	}
	if b, err = w.need(length); err != nil {
		return h, nil, nil, at, err
	}
	head = b[:min(headLength, len(b))]
	if h, err = chunk.Decode(w.inc, head); err != nil {
		return h, nil, nil, at, err
	}
	if w.limit-at < int64(h.Length()) {
		return h, nil, nil, at, fmt.Errorf("%w: %d of %d bytes of chunk %d", chunk.ErrShort, w.limit-at, h.Length(), h.LSN)
	}
	if w.checksData {
		data = b[headLength:length]
		if err := h.VerifyData(data); err != nil {
			return h, nil, nil, at, err
		}
	}
	w.Position += int64(h.Length())
	return h, head, data, at, nil
}

// ErrRead reports an I/O error. The bytes themselves may be intact.
var ErrRead = errors.New("segstore: read failed")

// need returns at least n bytes from the position on, or all up to the limit.
func (w *Walker) need(n int) ([]byte, error) {
	n = int(min(int64(n), w.limit-w.Position))
	skip := w.Position - w.windowAt
	if skip >= 0 && skip+int64(n) <= int64(len(w.window)) {
		return w.window[skip:], nil
	}
	want := headWindow
	if w.checksData {
		want = walkWindow
	}
	want = int(min(int64(max(n, want)), w.limit-w.Position))
	if cap(w.buffer) < want {
		w.buffer = make([]byte, want)
	}
	got, err := w.file.ReadAt(w.buffer[:want], w.Position)
	if got < n {
		if err == nil || errors.Is(err, io.EOF) {
			err = chunk.ErrShort // the file ends below its limit
			return nil, fmt.Errorf("%w: file ends at %d", err, w.Position+int64(got))
		}
		return nil, fmt.Errorf("%w: %d bytes at %d: %w", ErrRead, n, w.Position, err)
	}
	w.window = w.buffer[:got]
	w.windowAt = w.Position
	return w.window, nil
}

// Resume sets the walker to the first whole head from a position on, and tells
// whether there is one.
func (w *Walker) Resume(from int64) (found bool) {
	_ = ScanHeads(w.file, w.inc, from, w.limit, func(_ *chunk.Header, at int64) bool {
		w.Position = at
		found = true
		return false
	})
	return found
}

// ScanHeads searches [from, limit) byte by byte for intact heads of this incarnation. It
// calls found for each until that returns false. Heads after a bad chunk show how far the
// file had been written and synced.
func ScanHeads(file io.ReaderAt, inc chunk.Incarnation, from, limit int64, found func(h *chunk.Header, at int64) (more bool)) error {
	buffer := make([]byte, max(0, min(1<<20, limit-from)))
	for from < limit {
		want := int(min(int64(len(buffer)), limit-from))
		got, err := file.ReadAt(buffer[:want], from)
		if got == 0 {
			if err == nil || errors.Is(err, io.EOF) {
				return nil
			}
			return fmt.Errorf("%w: %d bytes at %d: %w", ErrRead, want, from, err)
		}
		// A short read means that the file ends before limit.
		final := from+int64(got) >= limit || got < want
		window := buffer[:got]
		for {
			at, h, whole := chunk.Scan(inc, window, final)
			from += int64(at)
			if !whole {
				break
			}
			if !found(&h, from) {
				return nil
			}
			window = window[at+1:]
			from++
		}
		if final {
			return nil
		}
		if len(window) == got && len(buffer) < chunk.HeadLengthMax && int64(len(buffer)) < limit-from {
			buffer = make([]byte, chunk.HeadLengthMax) // for a head that exceeds the window
		}
	}
	return nil
}

// IsBadChunk reports whether err means that the bytes were read but are not a valid chunk.
func IsBadChunk(err error) bool {
	for _, bad := range []error{
		chunk.ErrShort, chunk.ErrMagic, chunk.ErrVersion, chunk.ErrLength, chunk.ErrHeadCRC,
		chunk.ErrDataCRC, chunk.ErrReserved, chunk.ErrMalformed,
	} {
		if errors.Is(err, bad) {
			return true
		}
	}
	return false
}

// ReadFooter returns the summary that a segment file ends with.
// Errors: those of manifest.DecodeFooter, ErrRead.
func ReadFooter(f io.ReaderAt, inc chunk.Incarnation, size int64) (manifest.Summary, error) {
	tail := make([]byte, manifest.FooterTailLength)
	if size < int64(len(tail)) {
		return manifest.Summary{}, manifest.ErrNoFooter
	}
	if err := ReadFull(f, tail, size-int64(len(tail))); err != nil {
		return manifest.Summary{}, err
	}
	n := int64(manifest.FooterLength(tail))
	if n == 0 || n > size {
		return manifest.Summary{}, manifest.ErrNoFooter
	}
	block := make([]byte, n)
	if err := ReadFull(f, block, size-n); err != nil {
		return manifest.Summary{}, err
	}
	s, err := manifest.DecodeFooter(inc, block)
	if err == nil && s.Size != size-n {
		err = fmt.Errorf("%w: it is of a file of %d bytes of chunks", manifest.ErrNoFooter, s.Size)
	}
	return s, err
}

// ReadFull fills b, or returns ErrRead.
func ReadFull(f io.ReaderAt, b []byte, at int64) error {
	if n, err := f.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("%w: %d bytes at %d: %w", ErrRead, len(b), at, err)
	}
	return nil
}

// SameSummary reports whether two summaries have the same encoding.
func SameSummary(a, b *manifest.Summary) bool {
	return slices.Equal(manifest.AppendFooter(nil, a), manifest.AppendFooter(nil, b))
}
