package vfs

import (
	"fmt"
	"time"
)

// This file adds bytes to a log without reading from the disk.
//
// Before the kernel changes a part of a page that it has evicted, it reads that page. The read queues
// behind those of every consumer that reads old messages, and a confirm then takes 40 ms in place of
// 0.5. A write of a whole page reads nothing. So the writer remembers the bytes that its log has in
// the last page, and writes them again. The disk sees no difference, because the kernel always gives
// it whole pages. segstore/FORMAT.md, 9.16, argues the crash states.

// PageBytes is the size of the usual file systems' blocks, which is what the kernel would read.
const PageBytes = 4096

var zeroPage [PageBytes]byte

// lastPage holds a file's bytes from the last page border up to end.
type lastPage struct {
	end   int64 // -1 if the bytes are unknown
	bytes []byte
}

// Holds tells the writer the whole log, which saves its first write a read.
func (p *lastPage) Holds(log []byte) {
	p.end = int64(len(log))
	p.bytes = append(p.bytes[:0], log[p.end-p.end%PageBytes:]...)
}

// remember follows a successful write at a position.
func (p *lastPage) remember(f File, bufs [][]byte, at int64) {
	known := p.end == at
	p.end = at
	for _, b := range bufs {
		p.end += int64(len(b))
	}
	border := p.end - p.end%PageBytes
	switch {
	case border >= at:
		p.bytes = p.bytes[:0]
	case !known: // the write has brought the page into the cache
		p.bytes = make([]byte, p.end-border)
		if n, _ := f.ReadAt(p.bytes, border); n < len(p.bytes) {
			p.end = -1
		}
		return
	}
	skip := max(border-at, 0)
	for _, b := range bufs {
		skipped := min(skip, int64(len(b)))
		p.bytes = append(p.bytes, b[skipped:]...)
		skip -= skipped
	}
}

// An Overwriter writes a log into a file that is longer than the log. The zero value is ready. It
// serves one file, and one goroutine at a time.
type Overwriter struct {
	lastPage
	vectors [3][]byte
}

// Write puts b at the end of the log, which is at. It fills the rest of the last page with zeros,
// but not beyond the file's size.
func (o *Overwriter) Write(f File, b []byte, at, size int64) error {
	var before []byte
	if o.end == at {
		before = o.bytes
	}
	end := at + int64(len(b))
	rest := min((PageBytes-end%PageBytes)%PageBytes, max(size-end, 0))
	o.vectors = [...][]byte{before, b, zeroPage[:rest]}
	defer clear(o.vectors[:])
	if _, err := f.WriteVAt(o.vectors[:], at-int64(len(before))); err != nil {
		return err
	}
	o.remember(f, o.vectors[1:2], at)
	return nil
}

// An Appender writes a log that ends where its file does. The zero value is ready. It serves one
// file, and one goroutine at a time.
type Appender struct {
	lastPage
	wrote time.Time
}

// Write puts the buffers at the end of the file, which is at. After an error, the caller must
// truncate the file back to at.
func (a *Appender) Write(f File, bufs [][]byte, at int64) (written int, err error) {
	now := time.Now()
	if a.end == at && len(a.bytes) > 0 && now.Sub(a.wrote) >= WrittenFor && !f.Cached(at-1, 1) {
		if err := a.restore(f); err != nil {
			return 0, fmt.Errorf("write the last page again: %w", err)
		}
	}
	if written, err = f.WriteVAt(bufs, at); err == nil {
		a.wrote = now
		a.remember(f, bufs, at)
	}
	return written, err
}

// restore brings the last page back into the cache. The kernel reads a page even for a write that
// ends with the file. So restore writes all of the page, and then truncates the zeros.
func (a *Appender) restore(f File) error {
	page := [][]byte{a.bytes, zeroPage[len(a.bytes):]}
	if _, err := f.WriteVAt(page, a.end-int64(len(a.bytes))); err != nil {
		return err
	}
	return f.Truncate(a.end)
}
