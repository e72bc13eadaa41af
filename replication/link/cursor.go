package link

import (
	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// cursor reads the fields of frames and handshakes.
type cursor struct{ fields.Reader }

// length reads a length in bytes that is at most max.
func (c *cursor) length(max int) int {
	n := c.U32()
	if uint64(n) > uint64(max) {
		c.Fail()
		return 0
	}
	return int(n)
}

// text reads a length of one byte and that many bytes, at least one.
func (c *cursor) text() string {
	text := c.Text()
	c.Require(text != "")
	return text
}

func (c *cursor) tail() chunk.Tail {
	e := chunk.Epoch(c.U64())
	return chunk.Tail{Epoch: e, LSN: chunk.LSN(c.U64())}
}

func (c *cursor) line() protocol.EpochLine {
	return protocol.EpochLine{Epoch: chunk.Epoch(c.U64()), LSN: chunk.LSN(c.U64()), Offset: chunk.Offset(c.U64())}
}

func (c *cursor) start() protocol.LogStart {
	return protocol.LogStart{
		LSN: chunk.LSN(c.U64()), Offset: chunk.Offset(c.U64()), Line: c.line(), Digest: chunk.Digest(c.U64()),
	}
}

const lineBytes, markBytes = 24, 9

// compactedRange reads a protocol.CompactedRange. It
// must be the last field. It checks the counts against the remaining bytes before it allocates.
func (c *cursor) compactedRange() *protocol.CompactedRange {
	lines := uint64(c.U32())
	segments := uint64(c.U32())
	if c.Failed() || lines*lineBytes+segments*markBytes != uint64(len(c.Rest())) {
		c.Fail()
		return nil
	}
	g := &protocol.CompactedRange{}
	if lines > 0 {
		g.Lines = make([]protocol.EpochLine, lines)
	}
	if segments > 0 {
		g.Segments = make([]protocol.SegmentMark, segments)
	}
	for i := range g.Lines {
		g.Lines[i] = c.line()
	}
	for i := range g.Segments {
		g.Segments[i].LSN = chunk.LSN(c.U64())
		unit := c.U8()
		c.Require(unit <= 1)
		g.Segments[i].Unit = unit == 1
	}
	return g
}
