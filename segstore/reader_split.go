package segstore

import (
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
)

// split is a Reader's progress through a chunk with chunk.FlagShared. Such a chunk mixes a sub-batch with
// other entries.
type split struct {
	wanted bool
	from   chunk.Offset // parts that end at or before it are skipped

	// These two are set between the first part of a chunk and its last.
	whole View
	rest  chunk.Content

	// kept includes bytes for whole, if KeepShared has counted it.
	kept  *atomic.Int64
	bytes int64
}

func (s *split) open() bool { return s.rest.Entries > 0 }

func (s *split) close() {
	s.whole.Release()
	s.rest = (chunk.Content{})
	if s.kept != nil {
		s.kept.Add(-s.bytes)
		s.kept = nil
	}
}

// NextUnshared is like Next, but gives a chunk with chunk.FlagShared out in parts. Each part is one
// sub-batch or has none, and has its own client header. Don't call Next while InShared is true. A thinned chunk
// comes whole, because the caller must take it apart anyway.
//
// The Reader keeps the chunk in memory until its last part, even after Rest.
func (r *Reader) NextUnshared(commit chunk.LSN) (View, bool, error) {
	s := &r.split
	s.wanted = true
	if !s.open() {
		v, ok, err := r.Next(commit)
		if !ok || !v.Header.Has(chunk.FlagShared) || v.Header.Has(chunk.FlagThinned) {
			return v, ok, err
		}
		s.whole = v
		s.rest = chunk.ContentOf(&v.Header, v.Head, v.Data)
	}
	var part chunk.Content
	for part, s.rest = s.rest.CutUnshared(); part.Next() <= s.from && s.open(); {
		part, s.rest = s.rest.CutUnshared()
	}
	v := View{Data: part.Data, owner: s.whole.owner}
	v.Header, v.Head = s.whole.Header.Part(&part)
	v.owner.Retain()
	s.from = part.Next()
	if !s.open() {
		s.close()
	}
	return v, true, nil
}

// InShared reports whether NextUnshared has further parts of its last chunk.
func (r *Reader) InShared() bool { return r.split.open() }

// KeepShared bounds the chunks that several Readers keep for NextUnshared. It counts this Reader's chunk
// in kept until its last part, or drops it if kept would exceed bytesMax.
func (r *Reader) KeepShared(kept *atomic.Int64, bytesMax int64) {
	s := &r.split
	if !s.open() || s.kept != nil {
		return
	}
	// A small chunk keeps the whole read that it came with.
	s.bytes = int64(max(len(s.whole.Data), readAhead))
	s.kept = kept
	if kept.Add(s.bytes) > bytesMax {
		r.DropShared()
	}
}

// DropShared gives back the chunk that NextUnshared keeps. The next call reads it again.
func (r *Reader) DropShared() {
	if s := &r.split; s.open() {
		r.lsn = s.whole.Header.LSN
		r.offset = s.from
		r.anchored = false
		r.forgetPlace()
		s.close()
	}
}
