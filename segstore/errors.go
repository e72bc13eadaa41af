package segstore

import (
	"errors"

	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

var (
	// ErrExists reports that a stream of this incarnation has files here already.
	ErrExists = errors.New("segstore: stream exists")
	// ErrMissing reports that no stream of this incarnation has files here.
	ErrMissing = errors.New("segstore: no such stream")
	// ErrClosed reports a log or store that was closed or removed.
	ErrClosed = segfile.ErrClosed
	// ErrNotContiguous reports a chunk that does not continue the log (rule B2 in
	// replication/PROTOCOL.md).
	ErrNotContiguous = segfile.ErrNotContiguous
	// ErrPoisoned means that a sync of the log has failed. Nothing above its durable tail is trusted.
	// The log accepts no chunk until it is reopened, which truncates it there.
	ErrPoisoned = errors.New("segstore: an earlier sync failed")
	// ErrDamaged reports bytes that were durable and can't be read any more, because they are corrupt
	// or missing. The error is a *DamageError.
	ErrDamaged = segfile.ErrDamaged
	// ErrHistory means that a Reader can't get the chunks before the log's start from tiered storage. The
	// log itself is sound.
	ErrHistory = errors.New("the stream's tiered messages can't be read from the bucket")
	// ErrBelowCommit refuses to remove what is committed (B6).
	ErrBelowCommit = errors.New("segstore: would remove committed chunks")
	// ErrNoSnapshot refuses a repair that would lose stored offsets or publisher sequences,
	// because no complete, committed and durable snapshot of them follows its range (E3).
	ErrNoSnapshot = errors.New("segstore: no complete snapshot behind the new log start")
	// ErrGone reports that the data directory, or a file that is being written, is not there
	// under its name any more. The next start would find nothing there, or something else.
	ErrGone = vfs.ErrGone
	// ErrVersion reports files of a format that this program is too old for.
	ErrVersion = segfile.ErrVersion
)

// DamageError names the chunks that can't be read. It matches ErrDamaged.
type DamageError = segfile.DamageError
