package tracking

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestOwner_survivesSnapshotsAndCheckpoints(t *testing.T) {
	caps := Caps{Publishers: 2}
	l := newTestLog(t, caps)
	for i, name := range []string{"a", "b", "a", "c"} {
		l.write(chunk.Delta, 0, EncodeOwner(name, Instance(10+i)))
	}
	l.user(nil, SequenceUpdate{Ref: "a", Sequence: 1})
	l.snapshot(0, 10)
	checkpoint, _ := l.state.AppendCheckpoint(nil)
	s, err := DecodeCheckpoint(caps, checkpoint)
	if err != nil {
		t.Fatal(err)
	}
	if got := [...]Instance{s.Owner("a"), s.Owner("b"), s.Owner("c")}; got != [...]Instance{12, NoInstance, 13} {
		t.Errorf("the owners are %v", got)
	}
	if _, err := DecodeCheckpoint(caps, checkpoint[:len(checkpoint)-1]); !errors.Is(err, ErrMalformed) {
		t.Errorf("a truncated checkpoint: %v", err)
	}
}

func TestOwner_bytes(t *testing.T) {
	const part, a, b = "\x00\x00\x00\x01", "\x24\x01a\x01\x07", "\x24\x01b\x01\x07"
	for name, row := range map[string]struct {
		kind    chunk.Type
		payload string
		want    error
	}{
		"delta":              {chunk.Delta, "\x05\x01a\x07", nil},
		"truncated":          {chunk.Delta, "\x05\x01a", ErrMalformed},
		"trailer":            {chunk.User, "\x05\x01a\x07", ErrMalformed},
		"snapshot":           {chunk.Snapshot, part + a + b, nil},
		"twice":              {chunk.Snapshot, part + a + a, ErrMalformed},
		"out of order":       {chunk.Snapshot, part + b + a, ErrMalformed},
		"behind a publisher": {chunk.Snapshot, part + "\x21\x01a\x01\x07" + a, ErrMalformed},
	} {
		var h chunk.Header
		h.LSN = 2
		h.Type = row.kind
		if row.kind == chunk.Snapshot {
			snapshotHeader(&h)
		}
		s := New(Caps{}, 2)
		if err := s.Apply(&h, []byte(row.payload)); !errors.Is(err, row.want) || (s.Owner("a") == 7) != (err == nil) {
			t.Errorf("%s: owner %d, %v", name, s.Owner("a"), err)
		}
	}
}
