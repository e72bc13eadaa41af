package admin

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"
)

// List is an answer that becomes a JSON array. Its items are made one at a time, as they are written.
type List struct {
	Count int
	At    func(i int) any
}

// listPieceBytes is how much of a large answer is written at a time.
const listPieceBytes = 32 << 10

// listOf returns a slice as a List.
func listOf(body any) (list List, ok bool) {
	v := reflect.ValueOf(body)
	if _, custom := body.(json.Marshaler); custom || v.Kind() != reflect.Slice || v.IsNil() || v.Type().Elem().Kind() == reflect.Uint8 {
		return List{}, false
	}
	return List{v.Len(), func(i int) any { return v.Index(i).Addr().Interface() }}, true
}

// write encodes the list, and passes it on whenever pieceBytes have gathered.
func (l List) write(w io.Writer, pieceBytes int) error {
	piece := bytes.NewBufferString("[")
	enc := newEncoder(piece)
	for i := range l.Count {
		if i > 0 {
			piece.WriteByte(',')
		}
		if err := enc.Encode(l.At(i)); err != nil {
			return err
		}
		piece.Truncate(piece.Len() - len("\n"))
		if piece.Len() < pieceBytes {
			continue
		}
		if _, err := piece.WriteTo(w); err != nil {
			return err
		}
	}
	piece.WriteString("]\n")
	_, err := piece.WriteTo(w)
	return err
}

func newEncoder(w io.Writer) *json.Encoder {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	return enc
}
