package backups

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/osiris"
)

// This file reads the chunks of a RabbitMQ stream from its files.

const (
	segmentSuffix = ".segment"
	indexSuffix   = ".index"
	// offsetDigits is the length of the offset that names a segment and its index.
	offsetDigits = 20
	// indexEntryLength is the length of a chunk's entry in an index. The entry begins with the offset.
	indexEntryLength = 29
	readBytes        = 256 << 10
)

// rabbitSegment is one *.segment file.
type rabbitSegment struct {
	path  string
	first chunk.Offset // as its name says
}

// rabbitSegments lists a folder's segments in order. It returns none for any other path.
func rabbitSegments(folder string) (segments []rabbitSegment, err error) {
	if info, err := os.Stat(folder); err != nil || !info.IsDir() {
		return nil, nil
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		suffix := filepath.Ext(entry.Name())
		digits := strings.TrimSuffix(entry.Name(), suffix)
		path := filepath.Join(folder, entry.Name())
		first, err := strconv.ParseUint(digits, 10, 63)
		switch {
		case err != nil || len(digits) != offsetDigits:
		case suffix == segmentSuffix:
			segments = append(segments, rabbitSegment{path, chunk.Offset(first)})
		case suffix == indexSuffix:
			if err := checkIndexed(path); err != nil {
				return nil, err
			}
		}
	}
	return segments, nil
}

// checkIndexed refuses an index that lists chunks and lacks its segment. Nothing else would show
// that the first or the last segment is missing.
func checkIndexed(index string) error {
	segment := strings.TrimSuffix(index, indexSuffix) + segmentSuffix
	info, err := os.Stat(index)
	if _, missing := os.Stat(segment); err == nil && info.Size() > int64(len(osiris.SegmentHeader)) && errors.Is(missing, os.ErrNotExist) {
		return terminal.Fail(terminal.Failed, "%s is missing, although its index is there", segment).Suggest(anotherFolder)
	}
	return err
}

// lastIndexed returns the offset of the last chunk in the segment's index. An import needs no index,
// so an unreadable one counts as empty.
func (s rabbitSegment) lastIndexed() (_ chunk.Offset, ok bool) {
	index, err := os.ReadFile(strings.TrimSuffix(s.path, segmentSuffix) + indexSuffix)
	entries := (len(index) - len(osiris.SegmentHeader)) / indexEntryLength
	if err != nil || entries < 1 {
		return 0, false
	}
	return chunk.Offset(binary.BigEndian.Uint64(index[len(osiris.SegmentHeader)+(entries-1)*indexEntryLength:])), true
}

const anotherFolder = "copy the folder again while RabbitMQ is stopped, or take that of another replica"

// segmentReader reads one segment. It holds one chunk in memory at a time.
type segmentReader struct {
	path           string
	file           *os.File
	in             *bufio.Reader
	size           int64
	position, last int64 // of the next chunk, and of the one that next has looked at
}

func openSegment(ctx context.Context, path string) (*segmentReader, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, terminal.Fail(terminal.Failed, "%s is not a regular file", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return &segmentReader{path: path, file: file, in: bufio.NewReaderSize(interruptible{ctx, file}, readBytes), size: info.Size()}, nil
}

// damaged reports a problem with the last chunk.
func (r *segmentReader) damaged(why error) error {
	return terminal.Fail(terminal.Failed, "%s, byte %d: %w", r.path, r.last, why).Suggest(anotherFolder)
}

// errTorn means that a crash has interrupted the last write to a file.
var errTorn = errors.New("the file ends with an incomplete chunk")

// next returns the next chunk, io.EOF or errTorn. It explains all other problems with the bytes.
func (r *segmentReader) next() (*osiris.Chunk, error) {
	if r.position == 0 {
		if err := r.skipHeader(); err != nil {
			return nil, err
		}
	}
	r.last = r.position
	if r.position == r.size {
		return nil, io.EOF
	}
	left := r.size - r.position
	head, err := r.in.Peek(int(min(left, osiris.HeaderLength)))
	if err != nil {
		return nil, r.failed(err)
	}
	length, err := osiris.StoredLength(head)
	switch {
	case errors.Is(err, osiris.ErrShort):
		return nil, errTorn
	case err != nil:
		return nil, r.tornIfZero(err)
	case int64(length) > left:
		return nil, r.tornIfLast(head)
	}
	b := make([]byte, length)
	if _, err := io.ReadFull(r.in, b); err != nil {
		return nil, r.failed(err)
	}
	r.position += int64(length)
	c, err := osiris.DecodeStored(b)
	if err != nil {
		return nil, r.damaged(err)
	}
	return c, nil
}

// failed explains an error of a read. The reader never goes beyond the size that the file had when it was opened, so
// an EOF means that the file has shrunk.
func (r *segmentReader) failed(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return r.damaged(errors.New("the file has shrunk meanwhile"))
	}
	return err
}

func (r *segmentReader) skipHeader() error {
	head, err := r.in.Peek(int(min(r.size, int64(len(osiris.SegmentHeader)))))
	switch {
	case err != nil:
		return r.failed(err)
	case !strings.HasPrefix(osiris.SegmentHeader, string(head)):
		return r.tornIfZero(fmt.Errorf("it starts with %x, and not as a segment of RabbitMQ does", head))
	case len(head) < len(osiris.SegmentHeader):
		return errTorn
	}
	r.position = int64(len(head))
	_, err = r.in.Discard(len(head))
	return err
}

// tornIfZero accepts a rest of zeros. A power loss leaves them if a file's size reached the disk
// and its data did not.
func (r *segmentReader) tornIfZero(otherwise error) error {
	return r.tornUnless(1, func(b []byte) bool { return b[0] != 0 }, otherwise)
}

// tornIfLast judges a chunk whose header announces more bytes than the file has. No checksum covers that length.
// If the header of the following chunk is there, the length is damaged, and dropping the rest would
// lose messages.
func (r *segmentReader) tornIfLast(head []byte) error {
	h, _ := chunk.DecodeClient(head) // can't fail: the caller has already checked this header
	const offsetAt = 24
	magic := head[0]
	next := binary.BigEndian.AppendUint64(nil, uint64(h.Next()))
	isNext := func(b []byte) bool {
		if b[0] != magic || !bytes.HasPrefix(b[offsetAt:], next) {
			return false
		}
		_, err := osiris.StoredLength(b)
		return err == nil
	}
	return r.tornUnless(osiris.HeaderLength, isNext, fmt.Errorf("%w: at offset %d, its length reaches beyond the next chunk", osiris.ErrMalformed, h.BaseOffset))
}

// tornUnless reports the damage if any run of so many bytes in the rest of the file matches, and errTorn otherwise.
func (r *segmentReader) tornUnless(length int, matches func([]byte) bool, damage error) error {
	for {
		window, err := r.in.Peek(readBytes)
		for i := 0; i+length <= len(window); i++ {
			if matches(window[i : i+length]) {
				return r.damaged(damage)
			}
		}
		if errors.Is(err, io.EOF) {
			return errTorn
		}
		if err != nil {
			return err
		}
		_, _ = r.in.Discard(len(window) - length + 1) // these bytes are in the buffer
	}
}
