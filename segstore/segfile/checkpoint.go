package segfile

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Checkpoint saves recovery from reading the active segment from its start. It covers only
// synced chunks. It is a cache: recovery checks it against its last chunk, and ignores a bad
// one.
type Checkpoint struct {
	Summary  manifest.Summary // up to the position Size
	Last     chunk.Timestamp  // of the last chunk
	LastAt   int64            // position of the last chunk
	LastCRC  uint32           // of its head
	Index    Entries
	Tracking []byte
}

const (
	checkpointMagic = 0xD34D4301 // D3 'M' 'C', version 1
	checkpointHead  = 16
	checkpointFixed = 8 + 8 + 4 + 4 + 4
)

var errBadCheckpoint = errors.New("segstore: bad checkpoint")

// EncodeCheckpoint returns a checkpoint file:
//
//	 0        4        8                16
//	+--------+--------+----------------+
//	| magic  | CRC-32C| length of body |
//	+--------+--------+----------------+-----------------------------------+
//	| last timestamp u64 | last position u64 | last head CRC u32           |
//	| bytes of footer u32 | index entries u32 | footer | entries | tracking|
//	+----------------------------------------------------------------------+
//
// The footer is the summary so far, in its own block; entries are those of an index, of version 2 if
// the summary has offset gaps; the stored offsets and sequences take the rest. The CRC starts from the
// incarnation and covers the body.
func EncodeCheckpoint(inc chunk.Incarnation, c *Checkpoint, x Index) []byte {
	be := binary.BigEndian
	footer := manifest.AppendFooter(nil, &c.Summary)
	withGaps := c.Summary.GapOffsets > 0
	b := make([]byte, checkpointHead, checkpointHead+checkpointFixed+len(footer)+entryLength(withGaps)*x.Len()+len(c.Tracking))
	b = be.AppendUint64(b, uint64(c.Last))
	b = be.AppendUint64(b, uint64(c.LastAt))
	b = be.AppendUint32(b, c.LastCRC)
	b = be.AppendUint32(b, uint32(len(footer)))
	b = be.AppendUint32(b, uint32(x.Len()))
	b = append(b, footer...)
	b = appendEntries(b, x, withGaps)
	b = append(b, c.Tracking...)
	be.PutUint32(b[0:], checkpointMagic)
	be.PutUint32(b[4:], chunk.CRC(inc, b[checkpointHead:]))
	be.PutUint64(b[8:], uint64(len(b)-checkpointHead))
	return b
}

// DecodeCheckpoint reads what EncodeCheckpoint wrote.
func DecodeCheckpoint(inc chunk.Incarnation, b []byte) (*Checkpoint, error) {
	be := binary.BigEndian
	if len(b) < checkpointHead+checkpointFixed || be.Uint32(b) != checkpointMagic ||
		be.Uint64(b[8:]) != uint64(len(b)-checkpointHead) || chunk.CRC(inc, b[checkpointHead:]) != be.Uint32(b[4:]) {
		return nil, errBadCheckpoint
	}
	b = b[checkpointHead:]
	c := &Checkpoint{
		Last: chunk.Timestamp(be.Uint64(b)), LastAt: int64(be.Uint64(b[8:])), LastCRC: be.Uint32(b[16:]),
	}
	footer := int(be.Uint32(b[20:]))
	n := int(be.Uint32(b[24:]))
	b = b[checkpointFixed:]
	if len(b) < footer {
		return nil, errBadCheckpoint
	}
	var err error
	if c.Summary, err = manifest.DecodeFooter(inc, b[:footer]); err != nil {
		return nil, fmt.Errorf("%w: %w", errBadCheckpoint, err)
	}
	b = b[footer:]
	withGaps := c.Summary.GapOffsets > 0
	if len(b)/entryLength(withGaps) < n {
		return nil, errBadCheckpoint
	}
	c.Index = readEntries(b[:n*entryLength(withGaps)], withGaps)
	c.Tracking = b[n*entryLength(withGaps):]
	return c, nil
}
