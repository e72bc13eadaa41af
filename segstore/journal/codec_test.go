package journal

import (
	"bytes"
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// Rot in such records is told from a torn end by its single bit, and by any
// record that was written once they were durable.
func TestJournal_rotInRecordsOfOneSync(t *testing.T) {
	const id = 5
	begin := AppendBegin(nil, Format1, id)
	first := AppendState(bytes.Clone(begin), id, 1, int64(len(begin)), &StreamState{Promise: 3})
	second := AppendState(bytes.Clone(first), id, 2, int64(len(begin)), &StreamState{Promise: 3})
	later := AppendGone(bytes.Clone(second), id, 2, int64(len(second)))
	for _, c := range []struct {
		name    string
		file    []byte
		zeros   int
		flip    byte
		damaged bool
	}{
		{"torn, and one of the same sync behind it", second, 20, 0, false},
		{"torn, and one of a later sync behind it", later, 20, 0, true},
		{"a bit flipped, and one of the same sync behind it", second, 0, 1, true},
		{"two bits flipped, and one of a later sync behind it", later, 0, 3, true},
	} {
		b := bytes.Clone(c.file)
		clear(b[len(begin)+12 : len(begin)+12+c.zeros])
		b[len(begin)+15] ^= c.flip
		_, states, good, err := Decode(b)
		if damaged := errors.Is(err, ErrDamaged); damaged != c.damaged {
			t.Errorf("%s: %v", c.name, err)
		}
		if !c.damaged && (good != len(begin) || len(states) != 0) {
			t.Errorf("%s: %d bytes are good, %v", c.name, good, states)
		}
	}
}

// A record that a border between the file's sectors parts, and whose end holds a
// single set bit, is torn if that end is zero, and no damage: the journal stays.
func TestJournal_tornToOneBit(t *testing.T) {
	const id = 7
	b := AppendBegin(nil, Format1, id)
	states := 0
	for end := 0; end <= 1024; states++ {
		b = AppendState(b, id, chunk.Incarnation(1+states), int64(len(b)), &StreamState{Promise: 3, Registration: 2})
		end = len(b)
	}
	clear(b[1024:])
	_, got, good, err := Decode(b)
	if err != nil || len(got) != states-1 || good >= 1024 {
		t.Errorf("%d of %d states, %d bytes are good, %v", len(got), states, good, err)
	}
	b[700] ^= 4
	if _, _, _, err := Decode(b); !errors.Is(err, ErrDamaged) {
		t.Errorf("rot before it is %v", err)
	}
}
