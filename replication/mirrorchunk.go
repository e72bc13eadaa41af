package replication

import (
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// MirrorChunk is a chunk of the source, with the sequences of its publishers.
type MirrorChunk struct {
	chunk.Content
	Sequences []tracking.SequenceUpdate // each reference once

	// Stage sets these. The garbage collector takes a buffer that is never appended.
	buffer  *segstore.Chunk
	builder chunk.Builder
}

// Stage checks the entries, and moves Data into the buffer that the replica will append. After that
// only Timestamp, Hole, Filter and Sequences may change. BeginMirror stages the chunks that need it,
// but a caller that must copy Data anyway saves a copy by calling Stage.
//
// Errors: chunk.ErrMalformed, chunk.ErrEntries.
func (c *MirrorChunk) Stage() error {
	if c.buffer != nil {
		return nil
	}
	entries := chunk.Content{BaseOffset: c.BaseOffset, Entries: c.Entries, Records: c.Records, Data: c.Data}
	if err := entries.Check(); err != nil {
		return err
	}
	c.buffer = segstore.NewChunk(len(c.Data))
	c.builder.Reset(c.buffer.Head, c.buffer.Data)
	c.builder.AppendContent(&entries)
	c.Data = c.buffer.Data[:len(c.Data)]
	return nil
}

// Memory returns the size of the buffer that a staged chunk holds, or the length of another's Data.
func (c *MirrorChunk) Memory() int {
	if c.buffer == nil {
		return len(c.Data)
	}
	return cap(c.Data)
}

// finish completes a staged chunk. The caller gets the buffer's one reference.
func (c *MirrorChunk) finish(meta *chunk.Meta) *segstore.Chunk {
	c.buffer.Head, c.buffer.Data, c.buffer.Header = c.builder.Finish(meta)
	return c.buffer
}
