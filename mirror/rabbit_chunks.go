package mirror

import (
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire/osiris"
)

// receivedChunk is a chunk from RabbitMQ that no longer aliases the connection's buffer.
type receivedChunk struct {
	*osiris.Chunk
	staged []replication.MirrorChunk // one for each of Parts
	bytes  int                       // of memory, including the unused ends of the buffers
}

// decodeReceived runs in the connection's goroutine, while the bytes are still in the processor's
// cache. It copies the messages straight into the buffers that the replica appends.
func decodeReceived(raw []byte) (receivedChunk, error) {
	c, err := osiris.DecodeDelivered(raw)
	if err != nil {
		return receivedChunk{}, err
	}
	r := receivedChunk{Chunk: c, staged: make([]replication.MirrorChunk, len(c.Parts)), bytes: len(raw)}
	for i, part := range c.Parts {
		staged := &r.staged[i]
		staged.Content = part
		if err := staged.Stage(); err != nil {
			return receivedChunk{}, err
		}
		c.Parts[i].Data = staged.Data
		r.bytes += staged.Memory() - len(part.Data)
	}
	c.Data = nil
	return r, nil
}
