package tables

import (
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
)

// A Writer draws the messages of a partition's only producer, and remembers them. Any goroutine may use it.
type Writer struct {
	Keys, ValueBytes int

	mu      sync.Mutex // guards written
	written Written
}

// Next draws the message for the next offset. Low keys are busy, so that others keep an old value.
func (w *Writer) Next() Message {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := Message{Offset: uint64(len(w.written)), Key: fmt.Append(nil, "key ", rand.N(1+rand.N(w.Keys)))}
	if rand.N(4) > 0 {
		m.Value = fmt.Appendf(nil, "%*d", w.ValueBytes, m.Offset)
	}
	w.written = append(w.written, m)
	return m
}

// Written returns all that was drawn. No horizon lies beyond that, so a reader that gets there must have the table.
func (w *Writer) Written() Written {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.written
}

// AppendMessage appends a message that a consumer of the stream protocol has got.
func AppendMessage(messages []Message, offset uint64, encoded []byte) ([]Message, error) {
	return AppendChunk(messages, &chunk.Content{BaseOffset: chunk.Offset(offset), Entries: 1, Records: 1, Data: chunk.AppendSimple(nil, encoded)})
}
