package vfs

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// This file deletes a large file without stalling the disk.
//
// A file system frees all blocks of a deleted file at once, and syncs of other files wait
// meanwhile. Reclaimer removes the name at once but keeps the file open. It then shrinks the file in
// small steps, with pauses for those syncs. It does not decide what is deleted.
//
// Invariants:
//   - A file shrinks only after its removal is durable, so a crash never leaves a shortened
//     file under its name. The system frees the rest when the process ends.
//   - A file never shrinks while it has another hard link, or while any process has it open.
//   - Shrinking never changes bytes that sendfile has queued on a socket; see stepBytes.
//   - No space is held back while the disk is short of it.
//
// Where the system can't guarantee this, a removal is an ordinary one.

// pauseMin is the shortest pause before a step. It limits the rate to 2 GB a second.
const pauseMin = time.Millisecond

// backlogAgeMax is how long files may have been waiting without a break before further ones go at
// once. A full load deletes faster than the steps free. The backlog would then grow until the disk
// is short, and freeing all of it would stall the caller for many seconds.
const backlogAgeMax = 30 * time.Second

// Reclaimer is the operating system's file system, with a gentler Remove.
type Reclaimer struct {
	OS
	dir     string
	reserve func(capacity uint64) uint64
	slots   chan struct{} // holds a token for each file that is kept open
	queue   chan *orphan

	backlogSince atomic.Pointer[time.Time] // when a file last found no other one waiting

	stepping sync.Mutex // held while a file is out of the queue
	wake     chan struct{}
}

// NewReclaimer returns an FS for the disk that holds dir. It frees a file at once if filesMax others
// are waiting, or if the disk has fewer free bytes than reserve returns.
func NewReclaimer(dir string, filesMax int, reserve func(capacity uint64) uint64) *Reclaimer {
	return &Reclaimer{
		dir: dir, reserve: reserve,
		slots: make(chan struct{}, filesMax), queue: make(chan *orphan, filesMax), wake: make(chan struct{}, 1),
	}
}

// Remove implements vfs.FS. The name is gone when it returns, and the space follows later.
func (f *Reclaimer) Remove(name string) error {
	o := f.hold(name)
	err := f.OS.Remove(name)
	switch {
	case o == nil:
	case err != nil:
		f.release(o)
	default:
		f.queue <- o
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
	return err
}

// hold opens a file that is about to be removed. It returns nil if the file should go at once.
func (f *Reclaimer) hold(name string) *orphan {
	if e, err := f.Stat(name); err != nil || e.Size <= stepBytes || !supported(name) || f.short(f.dir) || f.behind() {
		return nil
	}
	select {
	case f.slots <- struct{}{}:
	default:
		return nil
	}
	file, err := os.OpenFile(name, os.O_RDWR|syscall.O_NOFOLLOW, 0)
	if err != nil {
		<-f.slots
		return nil
	}
	return &orphan{file: file, removed: time.Now()}
}

// behind reports whether the backlog is older than backlogAgeMax. Without one, it starts that time anew.
func (f *Reclaimer) behind() bool {
	if len(f.slots) == 0 {
		f.backlogSince.Store(new(time.Now()))
	}
	return time.Since(*f.backlogSince.Load()) > backlogAgeMax
}

// release leaves the rest of a file to the system.
func (f *Reclaimer) release(o *orphan) {
	_ = o.file.Close() // its content does not matter any more
	<-f.slots
}

// FreeSpace implements vfs.FS. If the disk is short, it first frees all waiting files, so
// that they never cause a disk alarm.
func (f *Reclaimer) FreeSpace(dir string) (uint64, error) {
	if len(f.slots) > 0 && f.short(dir) {
		f.Flush()
	}
	return f.OS.FreeSpace(dir)
}

func (f *Reclaimer) short(dir string) bool {
	free, err := f.OS.FreeSpace(dir)
	if err != nil {
		return true
	}
	capacity, err := f.Capacity(dir)
	return err != nil || free < f.reserve(capacity)
}

// Flush frees all waiting files at once. Call it after the last Remove.
func (f *Reclaimer) Flush() {
	f.stepping.Lock()
	defer f.stepping.Unlock()
	for len(f.queue) > 0 {
		f.release(<-f.queue)
	}
}

// Run shrinks the waiting files until ctx ends. It uses the disk at most half of the time.
func (f *Reclaimer) Run(ctx context.Context) {
	var took time.Duration
	for {
		var due <-chan time.Time
		wake := f.wake
		if len(f.queue) > 0 {
			due = time.After(max(took, pauseMin))
			wake = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-due:
			began := time.Now()
			f.step()
			took = time.Since(began)
		}
	}
}

// step shrinks one file. The files take turns, so that one with a reader blocks no other.
func (f *Reclaimer) step() {
	f.stepping.Lock()
	defer f.stepping.Unlock()
	if len(f.queue) == 0 {
		return
	}
	if o := <-f.queue; o.shrink() {
		f.queue <- o
	} else {
		f.release(o)
	}
}
