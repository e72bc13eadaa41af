package offline

import (
	"io"
	"slices"
	"sync"

	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// extent is one write to a file of an overlay.
type extent struct {
	at   int64
	data []byte
}

func (n *inode) truncate(size int64) {
	n.size = size
	n.inherited = min(n.inherited, size)
	for i, w := range n.writes {
		n.writes[i].data = w.data[:within(size-w.at, w.data)]
	}
}

// within limits a position to the bounds of a slice.
func within(at int64, b []byte) int { return int(min(max(at, 0), int64(len(b)))) }

// overlayFile is an open file of an overlay.
type overlayFile struct {
	mu    *sync.Mutex // guards inode
	inode *inode
	name  string
	base  vfs.File // nil for a new file
}

func (f *overlayFile) ReadAt(b []byte, at int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	found := b[:within(f.inode.size-at, b)]
	clear(found)
	if n := within(f.inode.inherited-at, found); n > 0 {
		if err := segfile.ReadFull(f.base, found[:n], at); err != nil {
			return 0, err
		}
	}
	for _, w := range f.inode.writes {
		copy(found[within(w.at-at, found):], w.data[within(at-w.at, w.data):])
	}
	if len(found) < len(b) {
		return len(found), io.EOF
	}
	return len(found), nil
}

func (f *overlayFile) WriteAt(b []byte, at int64) (int, error) { return f.WriteVAt([][]byte{b}, at) }

func (f *overlayFile) WriteVAt(buffers [][]byte, at int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.inode
	data := slices.Concat(buffers...)
	// A replay of the write-ahead log makes many adjacent writes, and each read visits all extents.
	if last := len(n.writes) - 1; last >= 0 && n.writes[last].at+int64(len(n.writes[last].data)) == at {
		n.writes[last].data = append(n.writes[last].data, data...)
	} else {
		n.writes = append(n.writes, extent{at, data})
	}
	if len(data) > 0 {
		n.size = max(n.size, at+int64(len(data)))
	}
	return len(data), nil
}

func (f *overlayFile) Truncate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inode.truncate(size)
	return nil
}

func (f *overlayFile) Size() (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inode.size, nil
}

func (f *overlayFile) Close() error {
	if f.base == nil {
		return nil
	}
	return f.base.Close()
}

func (f *overlayFile) Name() string         { return f.name }
func (*overlayFile) Sync() error            { return nil }
func (*overlayFile) Datasync() error        { return nil }
func (*overlayFile) Found() error           { return nil }
func (*overlayFile) Cached(_, _ int64) bool { return true }
func (*overlayFile) Prefetch(_, _ int64)    {}
func (*overlayFile) StartWrite(_, _ int64)  {}
func (*overlayFile) Evict(_, _ int64)       {}
