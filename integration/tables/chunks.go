package tables

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

// AppendChunk appends the messages of a stored chunk. It decodes the batches that a Fetch would return with another
// library. Each message of a sub-batch comes without a key and a value.
func AppendChunk(messages []Message, c *chunk.Content) ([]Message, error) {
	entries := c.Walk()
	for entries.Next() {
		var b kafka.Builder
		switch e := entries.Entry(); {
		case e.Packed:
			if err := b.AddUnpacked(&e, packed.UnpackEntry); err != nil {
				return nil, err
			}
		case e.SubBatch:
			for i := range uint64(e.Records) {
				messages = append(messages, Message{Offset: uint64(e.Offset) + i})
			}
			continue
		default:
			b.Add(uint64(e.Offset), int64(c.Timestamp), e.Body)
			b.Finish()
		}
		var batch kmsg.RecordBatch
		if err := batch.ReadFrom(b.Buf); err != nil {
			return nil, err
		}
		for rest := batch.Records; len(rest) > 0; {
			var r kmsg.Record
			if err := r.ReadFrom(rest); err != nil {
				return nil, err
			}
			rest = rest[len(r.AppendTo(nil)):]
			messages = append(messages, Message{Offset: uint64(batch.FirstOffset) + uint64(r.OffsetDelta), Key: r.Key, Value: r.Value})
		}
	}
	return messages, entries.Err()
}
