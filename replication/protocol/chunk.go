package protocol

import "github.com/millrace/millrace/segstore/chunk"

// Chunk describes a chunk's position and size. The protocol never sees its bytes.
type Chunk struct {
	LSN        chunk.LSN
	Epoch      chunk.Epoch
	Offset     chunk.Offset // where the log ends before the chunk
	GapOffsets chunk.Offset // offsets without records between Offset and the first record
	Purge      chunk.Offset // see chunk.Thin
	Records    uint32
	Bytes      uint32 // the full length, which windows and limits count
	Type       chunk.Type
	Flags      chunk.Flags
	// Before and After are the running hash over the log's messages around the chunk.
	Before, After chunk.Digest
}

// ChunkOf describes a chunk by its header.
func ChunkOf(h *chunk.Header) Chunk {
	return Chunk{
		LSN: h.LSN, Epoch: h.Epoch, Offset: h.Start(), GapOffsets: h.Hole, Records: h.Records, Bytes: uint32(h.Length()),
		Type: h.Type, Flags: h.Flags, Before: h.DigestBefore, After: h.DigestAfter(), Purge: h.Thin.Purge,
	}
}

// Next is the offset after the chunk's last record.
func (c *Chunk) Next() chunk.Offset { return c.Offset + c.GapOffsets + chunk.Offset(c.Records) }

// Tail returns the chunk's epoch and LSN.
func (c *Chunk) Tail() chunk.Tail { return chunk.Tail{Epoch: c.Epoch, LSN: c.LSN} }

func (c *Chunk) has(f chunk.Flags) bool { return c.Flags&f == f }

// overlaps reports whether a log that ends at next lies inside the hole of this thinned chunk.
func (c *Chunk) overlaps(next chunk.Offset) bool {
	return c.has(chunk.FlagThinned) && c.Offset < next && next <= c.Offset+c.GapOffsets
}

// CompactedRange stands for chunks that compaction dropped between two that are sent (rule C5 in
// replication/PROTOCOL.md). The LSNs of the compacted range end just below the chunk it comes with.
type CompactedRange struct {
	Lines    []EpochLine   // epochs that begin inside, the chunk's own included
	Segments []SegmentMark // segments that begin inside
}

// SegmentMark is a segment boundary whose first chunk is gone.
type SegmentMark struct {
	LSN  chunk.LSN
	Unit bool // it also begins a retention unit, a run of segments that are deleted together
}
