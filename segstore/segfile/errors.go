package segfile

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Package segstore shares these conditions with the packages below it, and documents them.
var (
	ErrClosed        = errors.New("segstore: closed")
	ErrNotContiguous = errors.New("segstore: chunk does not continue the log")
	ErrDamaged       = errors.New("segstore: damaged")
	ErrVersion       = errors.New("segstore: written by a newer version of the format")
)

// DamageError names what can't be read. It is an ErrDamaged.
type DamageError struct {
	File     string // path of the segment's file
	Position int64  // of the first bad byte range in it
	// Segment names the file's place in the log.
	Segment manifest.Name
	// First and Last bound the LSNs that are lost or in doubt. Last is 0 if it is unknown. It is
	// below First if only the bytes after the last chunk are bad.
	First, Last chunk.LSN
	// Offset is the first record that may be lost, Next the one after the last;
	// 0 where it is not known.
	Offset, Next chunk.Offset
	Cause        error
}

func (e *DamageError) Error() string {
	what := fmt.Sprintf("chunks %d to %d", e.First, e.Last)
	switch {
	case e.Last == 0:
		what = fmt.Sprintf("chunks from %d on (offsets from %d on)", e.First, e.Offset)
	case e.First > e.Last:
		what = fmt.Sprintf("what is behind chunk %d", e.Last)
	case e.Next > e.Offset:
		what += fmt.Sprintf(" (offsets %d to %d)", e.Offset, e.Next-1)
	}
	return fmt.Sprintf("segstore: damaged: %s, in %s at byte %d: %v", what, e.File, e.Position, e.Cause)
}

// Unwrap gives ErrDamaged and the cause.
func (e *DamageError) Unwrap() []error { return []error{ErrDamaged, e.Cause} }
