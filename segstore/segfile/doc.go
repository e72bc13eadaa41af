// Package segfile names and reads a stream's files.
//
// It has the names in a data directory, a Walker over the chunks of a segment file, and the
// formats of the two caches, index and checkpoint. It opens no file and knows no running log.
// segstore/FORMAT.md describes the bytes.
//
// Read first: Walker.
package segfile
