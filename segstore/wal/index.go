package wal

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// index says where each stream's records are. Log.mu guards it.
type index map[chunk.Incarnation]*stream

// stream is a stream with records that a start would replay.
type stream struct {
	// writing is held while the stream's records are written back to its own files.
	writing wait.Mutex
	// locations point to the records that were not written back yet, oldest first.
	locations []recordLocation
	// gathered counts the bytes of the records since the last write-back began.
	gathered int64
	// in says which of the log's two files hold records of this stream. A flag stays set after the
	// write-back, because the records remain in the file until it is emptied.
	in [2]bool
}

type recordLocation struct {
	at, length uint32
	file       uint8
	doubtful   bool
}

func (x index) add(r *Record, file int, at int64) {
	s := x[r.Stream]
	if s == nil {
		s = &stream{}
		x[r.Stream] = s
	}
	s.locations = append(s.locations, recordLocation{at: uint32(at), length: uint32(r.length()), file: uint8(file)})
	s.in[file] = true
}

// load adds a record that a start has found.
func (x index) load(r *Record, file int, at int64) {
	if r.Kind == void {
		delete(x, r.Stream)
	} else {
		x.add(r, file, at)
	}
}

// doubt marks all records so far as Doubtful: damage may hide a record that cancels them.
func (x index) doubt() {
	for _, s := range x {
		for i := range s.locations {
			s.locations[i].doubtful = true
		}
	}
}

// sorted returns the streams in an order that is the same in every run.
func (x index) sorted() []chunk.Incarnation { return slices.Sorted(maps.Keys(x)) }

// forget removes what an emptied file held.
func (x index) forget(file int) {
	for inc, s := range x {
		s.locations = slices.DeleteFunc(s.locations, func(p recordLocation) bool { return int(p.file) == file })
		s.in[file] = false
		if !s.in[1-file] {
			delete(x, inc)
		}
	}
}
