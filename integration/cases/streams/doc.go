// Package streams tests what a real node keeps of a stream: retention, trim, delete and undelete,
// stored offsets, clocks, and the frames that real clients sent.
package streams
