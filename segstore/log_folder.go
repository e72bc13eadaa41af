package segstore

import (
	"fmt"
	"path"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/wal"
)

// folder is the directory of one log, with the means to read, write and sync its files.
// Any goroutine may use it.
type folder struct {
	inc        chunk.Incarnation
	dir        string
	fs         vfs.FS
	syncer     *vfs.Syncer
	handles    *handles
	loader     *loader // nil: Readers wait for the disk themselves
	shared     *wal.Log
	quarantine quarantine
	alarm      damageAlarm
	// reopened reports whether the log has closed, and another Log has opened the folder.
	reopened func() bool
	// unsynced is set for a new stream while only the node's write-ahead log makes its directory
	// entries durable. Only the goroutine that changes the log uses it.
	unsynced bool
}

// syncNames makes a new stream's directory entries durable. Every sync of the stream's own files
// needs that.
func (f *folder) syncNames() error {
	if !f.unsynced {
		return nil
	}
	if err := f.shared.Release(f.inc); err != nil {
		return err
	}
	if err := f.fs.SyncDir(f.dir); err != nil { // the write-ahead log may have had no record of the first segment
		return err
	}
	f.unsynced = false
	return nil
}

// file returns the path of a file of the log.
func (f *folder) file(name string) string { return path.Join(f.dir, name) }

// wrap adds the log and the failed step to an error.
func (f *folder) wrap(step string, err error) error {
	return fmt.Errorf("log %s: %s: %w", f.inc, step, err)
}

// damageAlarm passes on the news of damage in one log's files.
type damageAlarm struct {
	found    func(*DamageError)     // tells the node, once for each damage
	listener atomic.Pointer[func()] // tells the log's owner, each time a read meets damage
}

func (a *damageAlarm) notify() {
	if f := a.listener.Load(); f != nil {
		(*f)()
	}
}
