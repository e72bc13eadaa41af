// Package vfs is the file system through which Millrace reads and writes its files.
//
// OS is the real one: most methods are one system call, and links are not followed. Watch tells how
// long its operations take, and Reclaimer deletes large files gently. Package vfstest has the
// file systems for tests.
//
// Syncer is the one place that makes segment files durable. Appender and Overwriter add to a log
// without reading from the disk.
//
// Rules that every FS keeps, and that code above may build on:
//
//   - A write is durable after a later Datasync or Sync of the same file
//     returned nil; a created, renamed or removed name is durable after a later
//     SyncDir of its directory. Neither implies the other. SyncTree can stand for both.
//   - A failed sync is terminal: what was written before it may be gone, and a
//     later success proves nothing about it.
//   - A file that was removed or replaced stays readable through its open Files,
//     and writes to it succeed. Found tells that it is gone.
//   - WriteAt beyond the end grows the file; the gap reads as zeros.
//   - Errors work with errors.Is: fs.ErrNotExist, fs.ErrExist, syscall.ENOSPC,
//     syscall.EIO, syscall.EMFILE.
//
// The package does not know segments and does not log. It reads through no memory
// mapping: a read error must be an error, not a signal.
//
// Read FS and File first, then Syncer.
package vfs
