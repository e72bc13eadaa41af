// Package chunk encodes and decodes the chunk, the unit that is written, replicated and delivered.
//
// The package has a chunk's numbers (Offset, LSN, Epoch), its two headers, the Builder that makes
// one, and the iteration over its entries. It knows no files: segments, indexes and recovery are
// in package segstore.
package chunk
