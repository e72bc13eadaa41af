// Package archive reads and writes the files of a backup.
//
// A stream file holds one stream: a Writer writes it, and Scan checks and reads it. A Manifest
// lists the stream files of a backup. A Batch carries the same records between a command and
// a node. FORMAT.md describes the bytes.
//
// The package opens no files and knows no cluster.
package archive
