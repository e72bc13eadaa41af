package segstore

import "github.com/millrace/millrace/segstore/chunk"

// PreloadBytesMax is the most that Reader.Preload holds. It has room for a full chunk, or for the rest of the
// smaller one in which DataLengthTarget ends.
const PreloadBytesMax = 3<<19 + headPooledMax

// A preloader is a Cursor that can pass Reader.Preload on.
type preloader interface{ Preload(bytes int) (held int) }

// Preload reads and verifies about so many bytes of the next chunks, so that Next need not. It is for a
// client that asks for each batch of messages, and so waits while they are read.
//
// It only fills the read-ahead buffer, whose capacity it returns, and Rest gives that back. So it
// changes nothing of what Next returns. It does nothing, and returns 0, unless the chunks are in a
// file and in the page cache. It leaves every error for Next to find.
func (r *Reader) Preload(bytes int) (held int) {
	if r.cursor != nil {
		if p, ok := r.cursor.(preloader); ok {
			return p.Preload(bytes)
		}
		return 0
	}
	s := r.segment
	if s == nil || s.gone.Load() || s.damage.Load() != nil || r.truncations != r.segments.truncations.Load() {
		return 0
	}
	bytes = min(bytes, chunk.DataLengthTarget)
	if r.block != nil && r.preloadedTo-r.position >= int64(bytes/2) {
		return cap(r.block.Data)
	}
	room := int(min(s.end.Load()-r.position, PreloadBytesMax))
	if room < bytes || r.isCached() || r.mayRead(room) != nil {
		return 0
	}
	r.Rest()
	block := NewChunk(room)
	verified := r.readVerified(block.Data[:room], bytes)
	if verified == 0 {
		block.Release()
		return 0
	}
	block.Data = block.Data[:verified]
	r.block = block
	r.blockAt = r.position
	r.preloadedTo = r.position + int64(verified)
	return cap(block.Data)
}

func (r *Reader) isCached() bool {
	c := r.cache.get(r.lsn)
	if c != nil {
		c.Release()
	}
	return c != nil
}

// readVerified reads n bytes at the Reader's position into b, and the rest of the chunk that they end in. It returns
// how many bytes of intact chunks b begins with.
func (r *Reader) readVerified(b []byte, n int) (verified int) {
	if r.read(b[:n], r.position) != nil {
		return 0
	}
	for verified < n {
		head, data, err := chunk.Peek(b[verified:n])
		end := verified + head + data
		if err != nil || end > len(b) || end > n && r.read(b[n:end], r.position+int64(n)) != nil {
			break
		}
		if _, err := chunk.Verify(r.segment.folder.inc, b[verified:verified+head], b[verified+head:end]); err != nil {
			break
		}
		verified = end
	}
	return verified
}
