package fields

import (
	"encoding/binary"
	"slices"
	"testing"
)

// FuzzReader: a message is done exactly if it is the encoding of the fields that were read.
func FuzzReader(f *testing.F) {
	whole := []byte("\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x02ab")
	for n := range len(whole) + 2 {
		f.Add(append(slices.Clone(whole), 0)[:n])
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		r, be := NewReader(message), binary.BigEndian
		again := be.AppendUint64(be.AppendUint32(be.AppendUint16([]byte{r.U8()}, r.U16()), r.U32()), r.U64())
		text := r.Text()
		again = append(append(again, byte(len(text))), text...)
		if same := slices.Equal(again, message); r.Done() != same {
			t.Errorf("read %x as %x, and Done is %v", message, again, r.Done())
		}
	})
}

func TestReader_aFailureLasts(t *testing.T) {
	for name, fail := range map[string]func(*Reader){
		"a long field":      func(r *Reader) { r.U64() },
		"a negative length": func(r *Reader) { r.Bytes(-1) },
		"an invalid value":  func(r *Reader) { r.Require(false) },
	} {
		r := NewReader([]byte{1, 2, 3})
		fail(&r)
		r.Require(true)
		if r.More() || r.U8() != 0 || !r.Failed() || r.Done() {
			t.Errorf("after %s the reader is %+v", name, r)
		}
	}
}

func TestReader_appendingToAFieldKeepsTheNext(t *testing.T) {
	r := NewReader([]byte{1, 2})
	if grown := append(r.Bytes(1), 9); r.U8() != 2 {
		t.Errorf("appending gave %v and changed the message", grown)
	}
}
