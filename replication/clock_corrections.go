package replication

import (
	"sync"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/retention"
)

// saveRetry is the pause after a failed write of the corrections.
const saveRetry = 10 * time.Second

// correctionsFile keeps the clock corrections on disk. They record when messages got
// timestamps that were too low, so that retention does not delete those early. It writes on
// a goroutine of its own, so a disk that hangs does not stop the node's time.
type correctionsFile struct {
	store  *segstore.Store
	clock  Clock
	failed func(error) // may be nil
	// running counts the writes in progress. Add is called under mu and never after close, so wait misses none.
	running sync.WaitGroup

	mu      sync.Mutex            // guards the fields below
	saved   retention.Corrections // on disk
	wanted  retention.Corrections
	writing bool
	closed  bool
}

// load returns the corrections of the node's last run.
func (f *correctionsFile) load() retention.Corrections {
	list, err := f.store.Corrections()
	if err != nil {
		f.report(err)
		list = retention.UnknownCorrections()
	}
	f.saved = list
	f.wanted = list
	return list
}

// save has the list written soon, unless the disk has it already. It never blocks.
func (f *correctionsFile) save(list retention.Corrections) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wanted = list
	f.schedule(0)
}

func (f *correctionsFile) schedule(after time.Duration) {
	if !f.writing && !f.closed && !f.wanted.Near(f.saved) {
		f.writing = true
		f.clock.AfterFunc(after, f.write)
	}
}

func (f *correctionsFile) write() {
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return
	}
	list := f.wanted
	f.running.Add(1)
	defer f.running.Done()
	f.mu.Unlock()
	err := f.store.SaveCorrections(list)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writing = false
	if err != nil {
		f.report(err)
		f.schedule(saveRetry)
		return
	}
	f.saved = list
	f.schedule(0)
}

func (f *correctionsFile) report(err error) {
	if f.failed != nil {
		f.failed(err)
	}
}

// close lets no further write begin.
func (f *correctionsFile) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
}

// wait returns when a write that began before close has ended.
func (f *correctionsFile) wait() { f.running.Wait() }
