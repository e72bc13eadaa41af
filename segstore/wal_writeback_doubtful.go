package segstore

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// A record of the write-ahead log is doubtful if a later record that cancelled it may be lost.
// Newer chunks may then lie at its position in the segment. The file's length does not tell,
// because a file system may keep the length through a power loss and lose the bytes. So a
// doubtful chunk is written wherever it harms no valid chunk.

// validParts lists the parts of a segment's file that hold valid chunks or its footer.
type validParts struct {
	file  vfs.File
	from  int64 // the list is complete from this position on
	parts []filePart
}

type filePart struct{ at, end int64 }

// findValidParts reads a file from the first chunk that may reach beyond a position.
func findValidParts(f vfs.File, inc chunk.Incarnation, from, size int64) (*validParts, error) {
	v := &validParts{file: f, from: from}
	footer, err := segfile.ReadFooter(f, inc, size)
	if errors.Is(err, segfile.ErrRead) {
		return nil, err
	}
	sealed := err == nil
	if sealed {
		size = footer.Size
	}
	w := segfile.NewWalker(f, inc, max(from-chunk.HeadLengthMax-chunk.DataLengthMax, 0), size, true)
	for w.Position < size {
		_, _, _, at, err := w.Next()
		if err == nil {
			v.add(at, w.Position)
		} else if !errors.Is(err, segfile.ErrRead) {
			w.Position = size
			err = segfile.ScanHeads(f, inc, at+1, size, func(_ *chunk.Header, next int64) bool {
				w.Position = next
				return false
			})
		}
		if err != nil {
			return nil, err
		}
	}
	if sealed {
		v.add(size, math.MaxInt64)
	}
	return v, nil
}

func (v *validParts) add(at, end int64) {
	if last := len(v.parts) - 1; last >= 0 && v.parts[last].end == at {
		v.parts[last].end = end
	} else {
		v.parts = append(v.parts, filePart{at, end})
	}
}

// harmedBy reports whether a chunk at a position would change a valid part.
func (v *validParts) harmedBy(data []byte, at int64) bool {
	i, _ := slices.BinarySearchFunc(v.parts, at+1, func(p filePart, end int64) int { return cmp.Compare(p.end, end) })
	if i == len(v.parts) || v.parts[i].at >= at+int64(len(data)) {
		return false
	}
	there := make([]byte, len(data))
	return segfile.ReadFull(v.file, there, at) != nil || !bytes.Equal(there, data)
}

// writeDoubtful writes those chunks of a record that harm nothing.
func (w *writeBack) writeDoubtful(data []byte, at int64) (err error) {
	if w.valid == nil || at < w.valid.from {
		if w.valid, err = findValidParts(w.file, w.inc, at, w.size); err != nil {
			return err
		}
	}
	for len(data) > 0 && err == nil {
		head, rest, bad := chunk.Peek(data)
		n := head + rest
		if bad != nil || n > len(data) {
			n = len(data)
		}
		if !w.valid.harmedBy(data[:n], at) {
			err = w.write(data[:n], at)
		}
		data = data[n:]
		at += int64(n)
	}
	return err
}
