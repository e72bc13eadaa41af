package vfstest

import (
	"io/fs"
	"sync"

	"github.com/millrace/millrace/segstore/vfs"
)

// Cold puts a page cache and a disk that can stall below a file system. Only reads wait for that disk.
type Cold struct {
	vfs.FS

	mu      sync.Mutex    // guards the fields below
	pages   map[page]bool // true: cached; false: prefetched, and cached once a read has waited for the disk
	stalled chan struct{} // nil while the disk answers
}

type page struct {
	file   string
	number int64
}

// NewCold returns a Cold whose cache is empty.
func NewCold(below vfs.FS) *Cold { return &Cold{FS: below, pages: map[page]bool{}} }

// Empty evicts all pages.
func (c *Cold) Empty() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.pages)
}

// CachedBytes returns the size of the cache.
func (c *Cold) CachedBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int64(len(c.pages)) * vfs.PageBytes
}

// Stall makes reads of uncached pages wait until resume is called, which may happen repeatedly.
func (c *Cold) Stall() (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	stalled := make(chan struct{})
	c.stalled = stalled
	return sync.OnceFunc(func() { close(stalled) })
}

// OpenFile implements FS.
func (c *Cold) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &coldFile{f, c}, nil
}

type coldFile struct {
	vfs.File
	disk *Cold
}

// each calls do under the lock for the pages of a range.
func (f *coldFile) each(off, n int64, do func(pages map[page]bool, p page)) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	for number := off / vfs.PageBytes; number*vfs.PageBytes < off+n; number++ {
		do(f.disk.pages, page{f.Name(), number})
	}
}

func (f *coldFile) Cached(off, n int64) bool {
	all := true
	f.each(off, n, func(pages map[page]bool, p page) { all = all && pages[p] })
	return all
}

func (f *coldFile) Prefetch(off, n int64) {
	f.each(off, n, func(pages map[page]bool, p page) {
		if !pages[p] {
			pages[p] = false
		}
	})
}

func (f *coldFile) Evict(off, n int64) {
	f.each(off, n, func(pages map[page]bool, p page) { delete(pages, p) })
}

func (f *coldFile) ReadAt(b []byte, off int64) (int, error) {
	if !f.Cached(off, int64(len(b))) {
		f.Prefetch(off, int64(len(b)))
		f.disk.await(f.Name(), (off+int64(len(b))-1)/vfs.PageBytes)
	}
	return f.File.ReadAt(b, off)
}

// await waits for the disk, which then has read a file's prefetched pages up to a number.
func (c *Cold) await(file string, number int64) {
	c.mu.Lock()
	stalled := c.stalled
	c.mu.Unlock()
	if stalled != nil {
		<-stalled
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range c.pages {
		if p.file == file && p.number <= number {
			c.pages[p] = true
		}
	}
}

func (f *coldFile) WriteAt(b []byte, off int64) (int, error) { return f.WriteVAt([][]byte{b}, off) }

func (f *coldFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	n, err := f.File.WriteVAt(bufs, off)
	f.each(off, int64(n), func(pages map[page]bool, p page) { pages[p] = true })
	return n, err
}
